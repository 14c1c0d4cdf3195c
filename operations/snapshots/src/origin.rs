//! The history to which a snapshot belongs, and the layers through which it was created.
//!
//! The name of the history is stored in the source. It is not the store id, because a history
//! continues if the values migrate to another store. [`Identity`] shows whether the source is a
//! clone, which must not continue it. Not every clone can be recognised. So each snapshot also
//! raises a number in the source, and leaves a random stamp there. A source that lacks the last
//! ones of the repository starts a new history. So does an adopted source, because nothing shows
//! that its original has stopped.

use futures_util::stream::TryStreamExt;
use leasehold_coordination::SequenceRecord;
use leasehold_core::{
    Bytes, Capability, Change, ErrorKind, Json, Metadata, Result, Store,
    safety::{Encoding, Frame, Identity, InternalFolder, SNAPSHOT_HISTORY},
    versioned,
};
use serde::{Deserialize, Serialize};

use crate::{checksum::Checksum, format::is_default, source::if_readable};

/// The key of the record in the source.
pub(crate) const SOURCE: &str = SNAPSHOT_HISTORY;
const FORMAT: u32 = 1;
const MAX_RECORD_BYTES: u64 = 4096;
/// The number of generations whose stamps a source remembers.
const MAX_STAMPS: usize = 64;
/// The number of repositories whose last stamp it also remembers.
const MAX_REPOSITORIES: usize = 32;

/// The store from which a snapshot comes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// `None` if the record in the source could not be read or written.
    pub(crate) id: Option<String>,
    /// The number of snapshots of the source that were started, in all repositories.
    pub(crate) generation: u64,
    /// A random number. A source that has gone back in time reaches this generation with another.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) stamp: Option<u32>,
    /// Whether the caller has chosen the name, and so promised that no other store has it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_named: bool,
    /// Whether the source was a clone of another store.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_copy: bool,
    /// `None` if a preview has written the snapshot, or the catalog after it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) encodings: Option<Encodings>,
    /// The start of the stored keys of the source, such as `app/`. `None` if it is not known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) key_prefix: Option<String>,
    /// The [last recovery](read_recovery) of a source without an `id`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) recovery: Option<Checksum>,
    /// Whether the source has gone back behind this snapshot, and has received no new `id` then.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_undone: bool,
}

/// The layers through which the values of a snapshot were read and stored.
///
/// They also hold for the data that the snapshot shares with earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Encodings {
    pub(crate) source: Encoding,
    pub(crate) repository: Encoding,
}

impl Encodings {
    /// Returns `true` if a snapshot with these encodings can use the data of one that has `old`.
    pub(crate) fn can_reuse(self, old: Option<Self>) -> bool {
        // Without a record, any part of the data may need a key that is gone.
        old.unwrap_or_default().repository == self.repository
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SourceRecord {
    format: u32,
    pub(crate) id: String,
    generation: u64,
    /// Whether a snapshot was created through a layer that changes values. Previews have only this.
    is_framed: bool,
    /// All layers through which the source was saved.
    #[serde(default, skip_serializing_if = "is_default")]
    encoding: Encoding,
    /// The [adoption](Identity::adoption) of the source at its last snapshot.
    #[serde(default, skip_serializing_if = "is_default")]
    adoption: Option<String>,
    /// The stamps of this generation and of those before it. Previews drop them.
    #[serde(default, skip_serializing_if = "is_default")]
    stamps: Vec<u32>,
    /// The generation and the stamp of the last snapshot in each repository. Previews drop them.
    #[serde(default, skip_serializing_if = "is_default")]
    last_stamps: Vec<(u64, u32)>,
    /// Whether this history began because the source lacked a snapshot of the previous one.
    #[serde(default, skip_serializing_if = "is_default")]
    went_back: bool,
}

impl SourceRecord {
    /// Returns `false` if the source never had the generation of `origin`, or with another stamp.
    fn has_passed(&self, origin: &Origin) -> bool {
        let Some(age) = self.generation.checked_sub(origin.generation) else { return false };
        let own = usize::try_from(age).ok().and_then(|age| self.stamps.get(age));
        own.zip(origin.stamp).is_none_or(|(own, stamp)| *own == stamp)
    }

    /// Works like [`has_passed`](Self::has_passed) for the `last` snapshot in a repository, whose
    /// stamp is also known after many snapshots in other repositories.
    fn continues(&self, last: &Origin) -> bool {
        let is_older_than_stamps = self.stamps.len() == MAX_STAMPS
            && self.generation.saturating_sub(last.generation) >= MAX_STAMPS as u64;
        match last.stamp.filter(|_| is_older_than_stamps) {
            _ if last.is_undone => false,
            Some(stamp) => self.last_stamps.contains(&(last.generation, stamp)),
            None => self.has_passed(last),
        }
    }

    /// Returns the record with which the history starts, if the source has a new `adoption`.
    ///
    /// Its id is not random, so that an image from before its first snapshot finds the later ones.
    fn after(self, adoption: Option<&str>) -> Self {
        // The new store of a migration has the record, but not the adoption.
        match adoption.filter(|_| adoption != self.adoption.as_deref()) {
            Some(new) => Self { id: Checksum::of((self.id + new).as_bytes()).to_string(), ..Self::default() },
            None => self,
        }
    }

    /// Starts the next generation, for the repository whose last snapshot is `last`.
    fn raise(&mut self, stamp: u32, last: Option<&Origin>) {
        self.generation = self.generation.saturating_add(1);
        self.stamps.insert(0, stamp);
        self.stamps.truncate(MAX_STAMPS);
        self.last_stamps.retain(|(generation, _)| last.is_none_or(|last| last.generation != *generation));
        self.last_stamps.insert(0, (self.generation, stamp));
        self.last_stamps.truncate(MAX_REPOSITORIES);
    }
}

/// The layers through which a store is known to be used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecordedLayers {
    pub(crate) encoding: Encoding,
    /// The frame around the record itself, which shows that the reader lacks this layer.
    pub(crate) frame: Option<Frame>,
}

impl RecordedLayers {
    pub(crate) async fn read(store: &Store) -> Result<Self> {
        let Some(object) = if_readable(store.get(SOURCE).await)?.flatten() else {
            return Ok(Self::default());
        };
        let stored = if_readable(object.bytes().await)?.unwrap_or_default();
        let frame = Frame::of(&stored);
        let encoding = match frame {
            Some(frame) => Encoding::of(store).with(frame),
            None => {
                Json::<SourceRecord>::from_bytes(&stored).map_or(Encoding::PLAIN, |record| record.encoding)
            }
        };
        Ok(Self { encoding, frame })
    }
}

/// Returns `true` if a layer such as `Compress` changes the values of `source`.
///
/// The same store has other values without the layer, but the same name and the same versions.
pub(crate) fn is_framed(source: &Store) -> bool {
    !source.capabilities().supports(Capability::ExactListSizes)
}

impl Origin {
    /// Raises the generation of `source`, and returns its identity.
    ///
    /// `seen` returns the last origin with an identity in the repository. The catalog must have
    /// been read before this call, or a concurrent snapshot would look like an old copy.
    pub(crate) async fn advance<'a>(
        source: &Store,
        seen: impl Fn(&str) -> Option<&'a Self> + Sync,
    ) -> Result<Self> {
        let identity = if_readable(Identity::read(source).await)?;
        let is_copy = identity.as_ref().is_some_and(Identity::is_copy);
        let adoption = identity.as_ref().and_then(Identity::adoption).map(str::to_owned);
        delete_if_written_below_layers(source).await?;
        let mut origin = Self { is_copy, ..Self::default() };
        let advanced = source.try_update(SOURCE, |stored| -> Result<Change> {
            let stored = stored.map(|stored| parse(&stored)).transpose()?;
            if is_copy && stored.is_some() {
                return Ok(Change::Keep);
            }
            let layers = stored.as_ref().map_or(Encoding::PLAIN, |stored| stored.encoding);
            let was_framed = stored.as_ref().is_some_and(|stored| stored.is_framed);
            let same = stored.map(|stored| stored.after(adoption.as_deref()));
            // The later snapshots of an older store are the only trace of its later writes.
            let went_back =
                same.as_ref().is_some_and(|it| seen(&it.id).is_some_and(|last| !it.continues(last)));
            let new =
                || SourceRecord { id: source.environment().random_id(), went_back, ..Default::default() };
            let mut record = SourceRecord {
                format: FORMAT,
                is_framed: was_framed || is_framed(source),
                encoding: layers.union(Encoding::of(source)).without_keys(),
                adoption: adoption.clone(),
                ..same.filter(|_| !went_back).unwrap_or_else(new)
            };
            let stamp = source.environment().random.next_u64() as u32;
            record.raise(stamp, seen(&record.id));
            (origin.id, origin.generation, origin.stamp) =
                (Some(record.id.clone()), record.generation, Some(stamp));
            Json(record).to_bytes().map(Change::Put)
        });
        advanced.await?;
        source.flush().await?;
        if is_copy {
            origin.id = read_id_of_copy(source).await?;
        }
        Ok(origin)
    }

    /// Deletes an identity that was just created through layers that can read no value.
    ///
    /// It may have a wrong encryption key. With the right one, it could never be read or replaced.
    pub(crate) async fn withdraw_if_new(&self, source: &Store) {
        // That record has replaced a readable one, and is the only evidence of the lost writes.
        let went_back = async || read_record(source).await.is_ok_and(|it| it.is_some_and(|it| it.went_back));
        if self.generation == 1 && !went_back().await && source.delete(SOURCE).await.is_ok() {
            // The caller reports the unreadable values, which is the more important error.
            let _ = source.flush().await;
        }
    }
}

/// Deletes the record of a snapshot that lacked a layer of `source`, such as `Encrypt`.
///
/// `source` could never use it. A value that it can read shows that the layer and its key are
/// right.
async fn delete_if_written_below_layers(source: &Store) -> Result<()> {
    if !Encoding::of(source).changes_records() || !is_framed(source) {
        return Ok(());
    }
    let read = async |key: &str, length: u64| match source.get(key).range(0..length).await? {
        Some(object) => object.bytes().await.map(Some),
        None => Ok(None),
    };
    // `Verify` accepts values without checksums, so the history continues through it.
    if !read(SOURCE, MAX_RECORD_BYTES).await.is_err_and(|error| error.kind() == ErrorKind::Corrupt) {
        return Ok(());
    }
    let mut entries = source.list("").stream();
    while let Some(entry) = entries.try_next().await? {
        if InternalFolder::of(&entry.key).is_none() && read(&entry.key, 1).await?.is_some() {
            return source.delete(SOURCE).await;
        }
    }
    Ok(())
}

/// Returns `true` if `source` has created a snapshot with `origin`. A clone has its own identity.
pub(crate) async fn has_created(source: &Store, origin: &Origin) -> Result<bool> {
    if if_readable(Identity::read(source).await)?.is_some_and(|identity| identity.is_copy()) {
        return Ok(origin.id.is_some() && read_id_of_copy(source).await? == origin.id);
    }
    // A later generation is the work of another store with the same identity.
    let is_own = |own: SourceRecord| own.has_passed(origin) && origin.id == Some(own.id);
    Ok(read_record(source).await?.is_some_and(is_own))
}

/// Returns `true` if `source` lacks the last origin that was `seen`, or has lacked an earlier one,
/// and still passes for the original.
pub(crate) async fn is_behind<'a>(source: &Store, seen: impl Fn(&str) -> Option<&'a Origin>) -> Result<bool> {
    let Some(record) = read_record(source).await? else { return Ok(false) };
    let identity = if_readable(Identity::read(source).await)?;
    let record = record.after(identity.as_ref().and_then(Identity::adoption));
    Ok((record.went_back || seen(&record.id).is_some_and(|last| !record.continues(last)))
        && !Identity::is_clone(source).await?)
}

/// Returns `true` if `source` was adopted after its last snapshot.
pub(crate) async fn is_newly_adopted(source: &Store) -> Result<bool> {
    let identity = if_readable(Identity::read(source).await)?;
    let Some(adoption) = identity.as_ref().and_then(Identity::adoption) else { return Ok(false) };
    Ok(read_record(source).await?.is_some_and(|record| record.adoption.as_deref() != Some(adoption)))
}

/// Returns a checksum that changes whenever `source` is restored, recovered, adopted or detached.
///
/// It distinguishes a read-only store from the stores that descend from it.
pub(crate) async fn read_recovery(source: &Store) -> Result<Checksum> {
    let identity = if_readable(Identity::read(source).await)?;
    let adoption = identity.as_ref().and_then(Identity::adoption).unwrap_or_default();
    let floor = match if_readable(source.get(SequenceRecord::unknown_in("").key()).await)?.flatten() {
        Some(floor) => if_readable(floor.bytes().await)?.unwrap_or_default(),
        None => Bytes::new(),
    };
    Ok(Checksum::of(&[adoption.as_bytes(), &floor].concat()))
}

/// The record of a clone stays as it is, for an adoption. Only its version is the clone's own.
async fn read_id_of_copy(source: &Store) -> Result<Option<String>> {
    let stamp = |record: Metadata| format!("{} {:?}", record.version, record.modified);
    let stamp = source.head(SOURCE).await?.map(stamp).zip(read_id(source).await?);
    Ok(stamp.map(|(stamp, id)| format!("{}-copy", Checksum::of((stamp + &id).as_bytes()))))
}

/// Returns the identity of `source`, or `None` if it has none that these layers can read.
pub(crate) async fn read_id(source: &Store) -> Result<Option<String>> {
    Ok(read_record(source).await?.map(|record| record.id))
}

pub(crate) async fn read_record(source: &Store) -> Result<Option<SourceRecord>> {
    let read = async {
        let Some(stored) = source.get(SOURCE).await? else { return Ok(None) };
        parse(&stored.bytes().await?).map(Some)
    };
    if_readable(read.await).map(Option::flatten)
}

fn parse(stored: &[u8]) -> Result<SourceRecord> {
    versioned::decode(SOURCE, stored, FORMAT)
}

#[cfg(test)]
mod tests {
    use leasehold_memory::Memory;

    use super::*;

    #[tokio::test]
    async fn source_record_format_matches_the_sample() {
        let source = Store::new(Memory::new());
        let sample = |fields: String| format!(r#"{{"format":1,"id":"7f",{fields}}}"#);
        source.put(SOURCE, sample(r#""generation":3,"is_framed":false"#.into())).await.unwrap();
        let last = Origin { generation: 3, ..Origin::default() };
        let Origin { id, stamp, .. } = Origin::advance(&source, |_| Some(&last)).await.unwrap();
        assert_eq!(id.unwrap(), "7f");
        let stored = source.get(SOURCE).await.unwrap().unwrap().text().await.unwrap();
        let stamps = format!(r#""stamps":[{0}],"last_stamps":[[4,{0}]]"#, stamp.unwrap());
        assert_eq!(stored, sample(format!(r#""generation":4,"is_framed":false,{stamps}"#)));
    }
}
