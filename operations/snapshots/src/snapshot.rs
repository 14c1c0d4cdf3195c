//! [`Snapshot`]: what the catalog knows about one snapshot.

use std::{collections::BTreeSet, fmt, time::SystemTime};

use leasehold_core::{
    Result, Store,
    safety::{Encoding, Frame, KeyId},
};
use serde::{Deserialize, Serialize};

use crate::{
    checksum::Checksum,
    format::{self, is_default},
    frames::may_repeat,
    origin::{Encodings, Lineage, Origin},
};

/// A snapshot whose creation has ended.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Snapshot {
    /// The unique name of the snapshot: 16 hexadecimal digits.
    pub id: String,
    /// The name of the store of which this is a snapshot. Several stores can have the same name.
    pub source: String,
    /// The time at which the snapshot was started, on the clock of the machine that created it.
    #[serde(with = "format::seconds")]
    pub started: SystemTime,
    /// The number of values. A log counts as one, and the records of Leasehold as none.
    pub values: u64,
    /// The size of all values in bytes.
    pub bytes: u64,
    /// The size of the values in bytes that were new or had changed since the snapshot before.
    pub new_bytes: u64,
    /// The number of parts of the index.
    pub(crate) parts: u64,
    /// The number of snapshots that this one builds on.
    pub(crate) increments: u32,
    /// `None` for a snapshot of format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
    /// The values that the snapshot should have, and lacks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub missing: Missing,
    /// The number of names in the store that are not valid keys, and were left out on request.
    #[serde(default, skip_serializing_if = "is_default")]
    pub omitted: u64,
    /// Whether all values are from [one moment](Store::at_one_moment), with whole transactions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_point_in_time: bool,
    /// The frames of the values that were saved as a layer has stored them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) frames: BTreeSet<Frame>,
}

impl Snapshot {
    /// Returns `true` if nothing is known to be [`missing`](Self::missing).
    pub fn is_complete(&self) -> bool {
        is_default(&self.missing)
    }

    /// Returns the random identity of the store of which this is a snapshot.
    ///
    /// Returns `None` for a replica, a read-only store without one, and a snapshot of format 1.
    pub fn source_id(&self) -> Option<&str> {
        self.origin.as_ref()?.id.as_deref()
    }

    /// Returns 16 hexadecimal digits that are equal for all snapshots that one store has saved.
    ///
    /// A rename, a migration and a restore into the store continue its series. A clone, a new
    /// store and a detached one each start their own. If the store could not record a series, as
    /// a read-only one, the [name](Self::source) decides.
    pub fn series(&self) -> String {
        let id = self.source_id().unwrap_or_default();
        let key = match (self.lineage(), self.recovery()) {
            (Some(lineage), _) => format!("{id} {}", lineage.id),
            // Earlier releases gave the snapshots of a read-only clone no identity.
            (None, Some(recovery)) => format!("{recovery} {} {}", self.is_of_a_copy(), self.source),
            (None, None) => format!("{id} {} {}", self.is_of_a_copy(), self.source),
        };
        Checksum::of(key.as_bytes()).to_string()
    }

    /// Returns `true` if the store was a clone of another one.
    pub fn is_of_a_copy(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| origin.is_clone)
    }

    /// Returns the layers, such as `compress`, whose stored form some values have in the snapshot.
    ///
    /// The snapshot was created without these layers, and must be restored without them.
    pub fn undecoded_layers(&self) -> BTreeSet<String> {
        self.frames.iter().map(Frame::to_string).collect()
    }

    /// Returns `true` if `store` has one of the [undecoded layers](Self::undecoded_layers).
    ///
    /// A restore into it is refused, because it would encode values twice.
    pub fn lacks_layers_of(&self, store: &Store) -> bool {
        let saved = self.source_encoding().unwrap_or_default();
        self.frames.iter().any(|frame| may_repeat(Encoding::of(store), saved, *frame))
    }

    /// Returns the ids of the keys of values that were saved without being decrypted.
    ///
    /// Returns `None` for a snapshot that has not recorded them, as those of previews. The keys of
    /// the repository are not included.
    pub fn encryption_keys(&self) -> Option<Vec<String>> {
        self.encodings()?;
        Some(self.frames.iter().filter_map(|frame| frame.key()).map(String::from).collect())
    }

    /// Returns `true` if the snapshot has values, and neither the store nor the repository has
    /// encrypted them.
    pub fn is_plain_text(&self) -> bool {
        let is_encrypted = self.encodings().is_some_and(|saved| saved.repository.encrypts())
            || self.frames.iter().any(|frame| frame.changes_records());
        !is_encrypted && (self.values > 0 || self.source_encoding().is_some_and(Encoding::encrypts))
    }

    /// Returns `true` if all data of the snapshot was stored with the current key of `repository`.
    ///
    /// Returns `false` if the layers have changed since, or were not recorded.
    pub fn has_current_encoding(&self, repository: &Store) -> bool {
        self.encodings().is_some_and(|saved| saved.repository == Encoding::of(repository))
    }

    /// Returns the layers through which the source was read, if they were recorded.
    pub(crate) fn source_encoding(&self) -> Option<Encoding> {
        Some(self.encodings()?.source)
    }

    pub(crate) fn encodings(&self) -> Option<Encodings> {
        self.origin.as_ref()?.encodings
    }

    /// Returns `true` if the store has gone back behind this snapshot without a new identity.
    #[doc(hidden)]
    pub fn is_undone(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| origin.is_undone)
    }

    pub(crate) fn lineage(&self) -> Option<Lineage> {
        self.origin.as_ref()?.lineage()
    }

    pub(crate) fn generation(&self) -> u64 {
        self.origin.as_ref().map_or(0, |origin| origin.generation)
    }

    pub(crate) fn recovery(&self) -> Option<Checksum> {
        self.origin.as_ref()?.recovery
    }

    /// Returns `true` if a repair has added this snapshot without the last part of its index.
    pub(crate) fn lacks_its_end(&self) -> bool {
        self.missing.is_truncated && self.origin.is_none()
    }

    /// Returns `true` if `store` has another identity than the source of this snapshot.
    ///
    /// Returns `false` if one of them has none, as a store of which no snapshot was created.
    ///
    /// # Errors
    /// The errors of [`Store::get`].
    pub async fn is_of_another_store(&self, store: &Store) -> Result<bool> {
        let id = crate::origin::read_id(store).await?;
        Ok(id.zip(self.source_id()).is_some_and(|(id, saved)| id != saved))
    }

    /// Returns `true` if `store` has the identity of the source of this snapshot.
    ///
    /// Returns `false` if one of them has none, or if the layers of `store` cannot read it. A clone
    /// has the identity of its original, until it is detached.
    ///
    /// # Errors
    /// The errors of [`Store::get`].
    pub async fn is_of(&self, store: &Store) -> Result<bool> {
        let Some(saved) = self.source_id() else { return Ok(false) };
        Ok(crate::origin::read_id(store).await?.is_some_and(|id| id == saved))
    }
}

/// The values that a snapshot lacks. As text, it is a phrase such as `2 unreadable values`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Missing {
    /// The number of values that could not be read, because they are damaged, have another
    /// encryption key, or need a layer that the source lacked.
    pub unreadable: u64,
    /// The key of the first of these values.
    pub first_unreadable: Option<String>,
    /// The number of files, directories or objects in the store whose names are not valid keys.
    pub foreign: u64,
    /// The number of values whose data in the repository was found to be lost or damaged.
    pub damaged: u64,
    /// Whether an unknown number of values may be missing.
    ///
    /// The index was found without its end, or keys have left the store while it was saved.
    pub is_truncated: bool,
    /// The id of the key that encrypts the snapshot, if this handle of the repository lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_key: Option<String>,
    /// The error that has left the snapshot without an identity, so that no restore would find it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [
            (self.unreadable, "unreadable value"),
            (self.foreign, "foreign name"),
            (self.damaged, "damaged value"),
        ];
        let phrase = |(count, what)| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
        let mut phrases: Vec<String> =
            counts.into_iter().filter(|(count, _)| *count > 0).map(phrase).collect();
        phrases.extend(self.is_truncated.then(|| "an unknown number of values".to_owned()));
        phrases.extend(self.encryption_key.iter().map(|id| format!("the encryption key {id:?}")));
        phrases.extend(self.identity.as_ref().map(|_| "the identity of its store".to_owned()));
        f.write_str(&if phrases.is_empty() { "nothing".to_owned() } else { phrases.join(" and ") })
    }
}

/// A snapshot that is being created, or whose creation was interrupted.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UnfinishedSnapshot {
    /// The unique name of the snapshot: 16 hexadecimal digits.
    pub id: String,
    /// The name of the store of which this is a snapshot.
    pub source: String,
    /// The time at which the snapshot was started, on the clock of the machine that created it.
    #[serde(with = "format::seconds")]
    pub started: SystemTime,
    /// The snapshot whose data this one uses for unchanged values. It cannot be deleted until then.
    pub(crate) base: Option<String>,
    /// `None` until the source has responded, and for a snapshot of format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
}

impl UnfinishedSnapshot {
    /// Returns `true` if the process that creates this snapshot encrypts it with `key`.
    #[doc(hidden)]
    pub fn is_written_with(&self, key: KeyId) -> bool {
        self.encodings().is_some_and(|it| it.repository.encrypts_with(key))
    }

    /// Returns `true` if that process is known to decrypt the values of the store.
    #[doc(hidden)]
    pub fn decrypts_source(&self) -> bool {
        self.encodings().is_some_and(|it| it.source.encrypts())
    }

    pub(crate) fn source_id(&self) -> Option<&str> {
        self.origin.as_ref()?.id.as_deref()
    }

    pub(crate) fn encodings(&self) -> Option<Encodings> {
        self.origin.as_ref()?.encodings
    }

    /// Returns the finished snapshot without any values.
    pub(crate) fn to_snapshot(&self) -> Snapshot {
        Snapshot {
            id: self.id.clone(),
            source: self.source.clone(),
            started: self.started,
            values: 0,
            bytes: 0,
            new_bytes: 0,
            parts: 0,
            increments: 0,
            origin: self.origin.clone(),
            missing: Missing::default(),
            omitted: 0,
            is_point_in_time: false,
            frames: BTreeSet::new(),
        }
    }
}
