//! Decides which keys are saved, and how each is restored.

use leasehold_coordination::SequenceRecord;
use leasehold_core::{
    Error, Key, Result, Store,
    safety::{Frame, InternalFolder, Origin, SNAPSHOT_HISTORY},
};
use leasehold_formats::{Record, atomic, namespace_of, record::Backup};
use leasehold_log::backup::LogKey;

use crate::source::if_readable;

/// The start of each record of a lock.
const LOCK_START: &[u8] = b"{\"format\":";

/// What a key is for a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    /// A value that is saved and restored as it is.
    Value,
    /// A key in a folder of an application that is named `_locks`, or else a lock in a namespace.
    /// It is saved unless it [is a lock](is_lock).
    ValueOrLock,
    /// The state of ids or of a counter. A restore makes it skip numbers.
    Sequence(SequenceRecord),
    /// The identity of a cluster with shard data. It sorts before the locations.
    ClusterId,
    /// The location of the data of a shard. A restore never replaces it.
    Location,
    /// The numbers of shards that a cluster has had. A restore only adds to them.
    ShardCounts,
    /// A segment of a log. It is saved like a value, and restored only with its log.
    LogSegment,
    /// The settings of a log. The snapshot has the archive of the log under this key.
    LogArchive,
    /// State that belongs to one store, or of which an old copy must never return, such as a lock.
    Excluded,
}

impl KeyKind {
    pub(crate) fn of(key: &str) -> Self {
        let Some((outer, record)) = Record::of(key) else { return Self::Value };
        if outer.is_empty() && record.rules().backup == Backup::OfNamespace {
            return Self::Excluded;
        }
        match LogKey::parse(key) {
            Some((_, LogKey::Settings)) => return Self::LogArchive,
            Some((_, LogKey::Segment(_))) => return Self::LogSegment,
            Some((_, LogKey::Other)) => return Self::Excluded,
            None => {}
        }
        let is_state = |(_, it): &(_, Record)| matches!(it.rules().backup, Backup::Merged | Backup::LeftOut);
        match Record::all(key).find(is_state) {
            None => Self::Value,
            Some((_, Record::ClusterId)) => Self::ClusterId,
            Some((_, Record::ShardCounts)) => Self::ShardCounts,
            Some((_, Record::ShardLocation)) => Self::Location,
            Some((namespace, Record::Lock)) if !outer.is_empty() && namespace == outer => Self::ValueOrLock,
            Some(_) => SequenceRecord::at(key).map_or(Self::Excluded, Self::Sequence),
        }
    }

    /// Returns `true` if a saved key of this kind is restored as it is.
    pub(crate) fn is_value(&self) -> bool {
        matches!(self, Self::Value | Self::ValueOrLock)
    }
}

/// Returns `true` for the floor of ids or the numbers of shards, as `Encrypt` or `Verify` has
/// stored them.
///
/// A job without the layer copies them if they are missing. Each recovery writes a floor, also in a
/// store without ids, and the adoption after a restore raises it.
pub(crate) fn is_opaque_record(key: &str, frame: Option<Frame>) -> bool {
    let is_floor = || SequenceRecord::at(key).is_some_and(|it| it.is_unknown());
    frame.is_some_and(Frame::changes_records) && (is_floor() || KeyKind::of(key) == KeyKind::ShardCounts)
}

/// Returns `true` if `key` has a lock in a namespace, or may have one that `store` cannot decode.
pub(crate) async fn is_lock(store: &Store, key: &Key) -> Result<bool> {
    if KeyKind::of(key) != KeyKind::ValueOrLock {
        return Ok(false);
    }
    let read = async {
        let Some(object) = store.get(key).range(0..Frame::START_BYTES).await? else { return Ok(false) };
        let start = object.bytes().await?;
        // A crash can truncate a lock record, which must not be saved as a value.
        Ok(start.starts_with(LOCK_START) || LOCK_START.starts_with(&start) || Frame::of(&start).is_some())
    };
    Ok(if_readable(read.await)? != Some(false))
}

/// Returns `true` for a saved key that jobs write for the identity or the role of a namespace.
pub(crate) fn is_record_of_namespace(key: &str) -> bool {
    InternalFolder::of(key) == Some(InternalFolder::Leasehold) || key.ends_with(SNAPSHOT_HISTORY)
}

/// Returns `true` for a record that only distinguishes a namespace from its clones.
///
/// A job without the layers of the store writes it, too, and no restored value needs it.
pub(crate) fn is_identity_of_namespace(key: &str) -> bool {
    Origin::folder_of(key).is_some()
        || key.strip_suffix(SNAPSHOT_HISTORY).is_some_and(|start| start.ends_with('/'))
}

/// Refuses the marker of the layer `Atomic`, whose values are useless without its commit records.
pub(crate) fn check_not_below_atomic(key: &str) -> Result<()> {
    let namespace = namespace_of(key, atomic::MARKER);
    let Some(namespace) = namespace.filter(|_| !InternalFolder::Conformance.contains(key)) else {
        return Ok(());
    };
    let place = namespace.strip_suffix('/').map(|name| format!(" over the namespace {name:?}"));
    Err(Error::invalid_input(format!(
        "the store is used through the layer Atomic{}; create the snapshot through that layer",
        place.unwrap_or_default()
    )))
}
