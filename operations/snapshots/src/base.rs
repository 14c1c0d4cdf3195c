//! The earlier snapshot that a new one builds on, and when its values count as unchanged.

use std::{
    future::ready,
    time::{Duration, SystemTime},
};

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{
    Capability, ErrorKind, HasKey, Key, Metadata, Result, Store, pair_lists, safety::MissingKey,
};
use leasehold_formats::snapshots::index_folder;

use crate::{
    Snapshot, UnfinishedSnapshot,
    checksum::Checksum,
    data::StoredData,
    index::{SavedValue, read_index},
    origin::{is_framed, read_record},
};

/// The age, on the clock of the store, from which another write has another time in lists.
const SETTLED_AGE: Duration = Duration::from_secs(3);
/// The same on the clock of this machine. S3 refuses requests if the clocks differ by more.
const SETTLED_LOCAL_AGE: Duration = Duration::from_secs(15 * 60);

/// The evidence that is enough to take a value of the base for unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trust {
    /// The base may be of another store, so the value is read and its checksum compared.
    Content,
    /// The same version, size and time in the list.
    Stamp,
    /// The same version, because the base is of this store.
    Version,
}

impl Trust {
    pub(crate) async fn between(base: &Snapshot, new: &UnfinishedSnapshot, source: &Store) -> Result<Self> {
        Ok(match (base.source_id(), new.source_id()) {
            (old, new) if old != new => Self::Content,
            // Through other layers, the same version has another content.
            _ if base.encodings().is_none() || base.encodings() != new.encodings() => Self::Content,
            // A migration keeps the identity, but the versions of the new store start again.
            (Some(_), _) if base.source == new.source && continues_versions(source, base).await? => {
                Self::Version
            }
            _ => Self::Stamp,
        })
    }
}

/// Returns `false` if `source` may have given the versions in `base` to other values.
///
/// A store that was set back, and the two stores after a clone, each count from the same state.
async fn continues_versions(source: &Store, base: &Snapshot) -> Result<bool> {
    // A version that is derived from the content cannot return with another value.
    if !source.capabilities().supports(Capability::UniqueVersions) {
        return Ok(true);
    }
    Ok(read_record(source).await?.zip(base.origin.as_ref()).is_some_and(|(own, base)| own.has_saved(base)))
}

/// A value that was saved before, and that need not be saved again if it is unchanged.
pub(crate) struct KnownValue {
    pub(crate) saved: SavedValue,
    pub(crate) trust: Trust,
}

impl HasKey for KnownValue {
    fn key(&self) -> &Key {
        &self.saved.key
    }
}

/// Returns the values of `base`, and those that the `attempts` have saved, if their data exists.
pub(crate) async fn reusable_values(
    repository: &Store,
    base: Option<(&Snapshot, Trust)>,
    attempts: &[(UnfinishedSnapshot, Trust)],
) -> Result<BoxStream<'static, Result<KnownValue>>> {
    if base.is_none() && attempts.is_empty() {
        return Ok(stream::empty().boxed());
    }
    let stored = StoredData::list(repository).await?;
    // Without the rest of a damaged index, the remaining values are read again.
    let read = |snapshot: &Snapshot, trust| {
        let values = read_index(repository, snapshot).take_while(|value| ready(!is_damaged(value)));
        values.map_ok(move |saved| KnownValue { saved, trust })
    };
    let mut known = base.map_or_else(|| stream::empty().boxed(), |(base, trust)| read(base, trust).boxed());
    for (attempt, trust) in attempts {
        let parts = repository.list(index_folder(&attempt.id)).await?.len() as u64;
        let (id, values) = (attempt.id.clone(), read(&Snapshot { parts, ..attempt.to_snapshot() }, *trust));
        // Its other values use the data of its base, which may be damaged or may not be wanted.
        let values = values.try_filter(move |value| ready(value.saved.data.starts_with(&id)));
        known = pair_lists(known, values.boxed()).try_filter_map(|(old, new)| ready(Ok(new.or(old)))).boxed();
    }
    Ok(known.try_filter(move |value| ready(stored.has(&value.saved))).boxed())
}

/// Returns a checksum of the version, the size and the time of an entry in a list of `source`.
pub(crate) fn stamp(source: &Store, listed: &Metadata) -> Option<Checksum> {
    let nanos = listed.modified?.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_nanos();
    let text = format!("{} {} {nanos} {}", listed.version, listed.size, is_framed(source));
    Some(Checksum::of(text.as_bytes()))
}

/// Returns the stamp of a value that was `read`, if every later write must change it.
///
/// A bucket has times in seconds, and versions that ignore attributes. So a second write in the
/// same second can leave the list as it is.
pub(crate) fn settled_stamp(source: &Store, listed: &Metadata, read: &Metadata) -> Option<Checksum> {
    let local_age = || source.environment().clock.wall().duration_since(listed.modified?).ok();
    let is_settled = source.capabilities().supports(Capability::UniqueVersions)
        || match read.age {
            Some(age) => age >= SETTLED_AGE,
            None => local_age().is_some_and(|age| age >= SETTLED_LOCAL_AGE),
        };
    stamp(source, listed).filter(|_| is_settled && read.version == listed.version)
}

/// Returns `true` if a value is damaged, or needs an encryption key that its store lacks.
pub(crate) fn is_unreadable<T>(result: &Result<T>) -> bool {
    is_damaged(result) || result.as_ref().is_err_and(|error| MissingKey::of(error).is_some())
}

pub(crate) fn is_damaged<T>(result: &Result<T>) -> bool {
    result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Corrupt)
}
