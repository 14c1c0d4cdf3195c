//! The store from which a snapshot comes, and the layers through which it was created.
//!
//! The source has a record with its identity and its series. The identity is not the store id,
//! because it stays if the values migrate to another store. A clone has that record, too. It keeps
//! the identity, and starts another series.

use std::time::SystemTime;

use futures_util::stream::TryStreamExt;
use leasehold_coordination::SequenceRecord;
use leasehold_core::{
    Bytes, Capability, Change, ErrorKind, Json, Result, Store,
    safety::{Encoding, Frame, Identity, InternalFolder, LayerRecord, SNAPSHOT_HISTORY},
    versioned,
};
use serde::{Deserialize, Serialize};

use crate::{base::is_damaged, checksum::Checksum, format::is_default, source::if_readable};

/// The key of the record in the source.
pub(crate) const SOURCE: &str = SNAPSHOT_HISTORY;
const FORMAT: u32 = 1;
const MAX_RECORD_BYTES: u64 = 4096;
/// The number of snapshots whose stamps a source remembers.
const MAX_STAMPS: usize = 64;

/// The store from which a snapshot comes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// `None` if the source has no record that could be read.
    pub(crate) id: Option<String>,
    /// A number that is above those of all earlier snapshots with this identity.
    pub(crate) generation: u64,
    /// A random number, which the source remembers. `None` if its record could not be written.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) stamp: Option<u32>,
    /// Whether the caller has chosen the name. Only release 0.1.4 and earlier ones read it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_named: bool,
    /// Whether the source was a clone of another store.
    #[serde(rename = "is_copy", default, skip_serializing_if = "is_default")]
    pub(crate) is_clone: bool,
    /// Whether a clone had saved the snapshot before this one. Only releases up to 0.1.4 use it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) follows_clone: bool,
    /// `None` if release 0.1.2 or an earlier one has written the snapshot, or the catalog after it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) instance: Option<Instance>,
    /// `None` if release 0.1.4 or an earlier one has written the snapshot, or the catalog after it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) series: Option<Lineage>,
    /// `None` if a preview has written the snapshot, or the catalog after it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) encodings: Option<Encodings>,
    /// The [last recovery](read_recovery) of a source whose record could not be written.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) recovery: Option<Checksum>,
    /// The [place](named_place) of such a source.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) place: Option<Checksum>,
    /// The record of the layers of a source whose values were saved as they are stored.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) layers: LayerRecord,
    /// Whether release 0.1.1 has seen the source go back behind this snapshot.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_undone: bool,
}

/// One of the series with the same identity. The default is that of the first store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Lineage {
    /// 0 for the first store, and a random number for a clone.
    pub(crate) id: u32,
    /// The series of the store from which the clone was copied.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) parent: Option<u32>,
    /// The time of the last adoption of the store, in microseconds since 1970.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) adopted: Option<u64>,
}

impl Lineage {
    /// Returns the series of a store that has not recorded one.
    fn unrecorded(is_clone: bool, instance: Option<Instance>) -> Option<Self> {
        match is_clone {
            true => instance.map(|instance| Self { id: instance.id, parent: Some(0), adopted: None }),
            false => Some(Self::default()),
        }
    }
}

/// A store at one place. A clone is another instance, and so is a store after its migration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Instance {
    /// The stamp of its first snapshot.
    pub(crate) id: u32,
    /// The generation of that snapshot, which may be pruned.
    pub(crate) since: u64,
    /// The id of the instance from which it was copied.
    pub(crate) parent: Option<u32>,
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
        // Data with unknown layers may need a retired key. A snapshot that reused it could not be
        // restored with the current one.
        old.unwrap_or_default().repository == self.repository
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SourceRecord {
    format: u32,
    pub(crate) id: String,
    pub(crate) generation: u64,
    /// Whether a snapshot was created through a layer that changes values. Previews have only this.
    is_framed: bool,
    /// All layers through which the source was saved.
    #[serde(default, skip_serializing_if = "is_default")]
    encoding: Encoding,
    /// The stamps of the last snapshots of this very store, the newest first. Previews drop them.
    #[serde(default, skip_serializing_if = "is_default")]
    stamps: Vec<u32>,
    /// The store that has saved last. In a new clone, that is the store that it was copied from.
    #[serde(default, skip_serializing_if = "is_default")]
    saver: Option<Saver>,
    /// The series of that store. Release 0.1.4 and earlier ones drop it.
    #[serde(default, skip_serializing_if = "is_default")]
    series: Option<Lineage>,
}

/// An instance, with the facts by which it recognises itself.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Saver {
    instance: Instance,
    /// The checksum of [`Identity::place`].
    place: Checksum,
    is_clone: bool,
}

impl SourceRecord {
    /// Returns the series of `source`, or `None` if it is a clone that has not started its own.
    pub(crate) fn lineage_of(&self, source: &Store, is_clone: bool) -> Option<Lineage> {
        (!is_clone || self.instance_of(source, is_clone).is_some()).then(|| self.last_lineage())
    }

    fn last_lineage(&self) -> Lineage {
        let unrecorded = |saver: Saver| Lineage::unrecorded(saver.is_clone, Some(saver.instance));
        self.series.or_else(|| self.saver.and_then(unrecorded)).unwrap_or_default()
    }

    /// Returns the instance that `source` is, or `None` if it has not saved at its place.
    fn instance_of(&self, source: &Store, is_clone: bool) -> Option<Instance> {
        let is_same = |saver: &Saver| saver.place == place(source) && (saver.is_clone || !is_clone);
        self.saver.filter(is_same).map(|saver| saver.instance)
    }

    /// Makes `source` the store that has saved last. A new clone starts the series `random`.
    fn claim(&mut self, source: &Store, is_clone: bool, random: u32) -> &mut Lineage {
        let new = Lineage { id: random, parent: Some(self.last_lineage().id), adopted: None };
        let lineage = self.lineage_of(source, is_clone).unwrap_or(new);
        let new =
            Instance { id: random, since: self.generation, parent: self.saver.map(|it| it.instance.id) };
        let instance = self.instance_of(source, is_clone).unwrap_or(new);
        self.saver = Some(Saver { instance, place: place(source), is_clone });
        self.series.insert(lineage)
    }

    /// Returns `true` if a store at another place has saved `origin`, which this one lacks.
    pub(crate) fn has_diverged_from(&self, origin: &Origin) -> bool {
        !self.has_saved(origin)
            && origin.instance.zip(self.saver).is_some_and(|(other, own)| other != own.instance)
    }

    /// Returns `true` if this store has been in the state that the snapshot with `origin` has saved.
    pub(crate) fn has_saved(&self, origin: &Origin) -> bool {
        origin.stamp.is_some_and(|stamp| self.stamps.contains(&stamp))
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
    /// Returns the series, or `None` if only the name distinguishes the source from other stores.
    pub(crate) fn lineage(&self) -> Option<Lineage> {
        // Earlier releases have written the record of each source whose identity they saved.
        let is_written = self.id.is_some() && self.recovery.is_none();
        self.series.or_else(|| Lineage::unrecorded(self.is_clone, self.instance).filter(|_| is_written))
    }

    /// Raises the generation of `source`, and returns its identity.
    ///
    /// `seen` returns the last origin with an identity in the repository.
    pub(crate) async fn advance<'a>(
        source: &Store,
        seen: impl Fn(&str) -> Option<&'a Self> + Sync,
    ) -> Result<Self> {
        let is_clone = if_readable(Identity::is_clone(source).await)? == Some(true);
        delete_if_written_below_layers(source).await?;
        let mut origin = Self { is_clone, ..Self::default() };
        let advanced = source.try_update(SOURCE, |stored| -> Result<Change> {
            // A damaged record is replaced, or the store would never get a complete snapshot again.
            let stored = stored.filter(|stored| Frame::of(stored).is_some() || !is_damaged(&parse(stored)));
            let mut record = match stored {
                Some(stored) => parse(&stored)?,
                None => SourceRecord {
                    format: FORMAT,
                    id: source.environment().random_id(),
                    ..Default::default()
                },
            };
            record.generation = next_generation(&record, seen(&record.id));
            record.is_framed |= is_framed(source);
            record.encoding = record.encoding.union(Encoding::of(source)).without_keys();
            let stamp = random_stamp(source);
            record.stamps.insert(0, stamp);
            record.stamps.truncate(MAX_STAMPS);
            origin.series = Some(*record.claim(source, is_clone, stamp));
            (origin.id, origin.generation, origin.stamp) =
                (Some(record.id.clone()), record.generation, Some(stamp));
            origin.instance = record.instance_of(source, is_clone);
            Json(record).to_bytes().map(Change::Put)
        });
        advanced.await?;
        source.flush().await.map(|()| origin)
    }

    /// Works like [`advance`](Self::advance) for a `source` whose record cannot be written.
    pub(crate) async fn read<'a>(
        source: &Store,
        seen: impl Fn(&str) -> Option<&'a Self> + Sync,
    ) -> Result<Self> {
        let anonymous = Self::anonymous(source).await?;
        let Some(record) = read_record(source).await? else { return Ok(anonymous) };
        let instance = record.instance_of(source, anonymous.is_clone);
        Ok(Self {
            generation: next_generation(&record, seen(&record.id)),
            instance,
            // At another place, it can be a dump of the store that has written the record.
            series: instance.map(|_| record.last_lineage()),
            id: Some(record.id),
            ..anonymous
        })
    }

    /// Returns the origin of a `source` without an identity.
    pub(crate) async fn anonymous(source: &Store) -> Result<Self> {
        let is_clone = if_readable(Identity::is_clone(source).await)? == Some(true);
        Ok(Self { is_clone, recovery: Some(read_recovery(source).await?), ..Self::default() })
    }

    /// Deletes an identity that was just created through layers that can read no value.
    ///
    /// It may have a wrong encryption key. With the right one, it could never be read or replaced.
    pub(crate) async fn withdraw_if_new(&self, source: &Store) {
        if self.generation == 1 && source.delete(SOURCE).await.is_ok() {
            // The caller reports the unreadable values, which is the more important error.
            let _ = source.flush().await;
        }
    }
}

/// Records the time of an adoption in `source`, and gives a clone its own series.
pub(crate) async fn record_adoption(source: &Store) -> Result<()> {
    if read_record(source).await?.is_none() {
        return Ok(());
    }
    let is_clone = Identity::is_clone(source).await?;
    let now = source.environment().clock.wall().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let recorded = source.try_update(SOURCE, |stored| -> Result<Change> {
        let Some(mut record) = stored.as_deref().map(parse).transpose()? else { return Ok(Change::Keep) };
        record.generation = next_generation(&record, None);
        record.claim(source, is_clone, random_stamp(source)).adopted = now.as_micros().try_into().ok();
        Json(record).to_bytes().map(Change::Put)
    });
    recorded.await?;
    source.flush().await
}

/// Without the `last` snapshot, a store that was set back would sort new ones before old ones.
fn next_generation(record: &SourceRecord, last: Option<&Origin>) -> u64 {
    record.generation.max(last.map_or(0, |last| last.generation)).saturating_add(1)
}

/// Returns a random number other than 0, which is the id of the first series.
fn random_stamp(source: &Store) -> u32 {
    (source.environment().random.next_u64() as u32).max(1)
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
    // `Verify` accepts values without checksums, so the series continues through it.
    if !read(SOURCE, MAX_RECORD_BYTES).await.is_err_and(|error| error.kind() == ErrorKind::Corrupt) {
        return Ok(());
    }
    let mut entries = source.list("").all().stream();
    while let Some(entry) = entries.try_next().await? {
        if InternalFolder::of(&entry.key).is_none() && read(&entry.key, 1).await?.is_some() {
            return source.delete(SOURCE).await;
        }
    }
    Ok(())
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

/// Returns a checksum of the inode of `source`, or else of its default `name`.
///
/// Unlike its URL, that name distinguishes the local servers of several machines.
pub(crate) fn named_place(source: &Store, name: &str) -> Checksum {
    let place = Identity::place(source);
    Checksum::of(if place == source.to_string() { name } else { &place }.as_bytes())
}

fn place(source: &Store) -> Checksum {
    Checksum::of(Identity::place(source).as_bytes())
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
        let (stamp, place) = (stamp.unwrap(), place(&source));
        let instance = format!(r#""instance":{{"id":{stamp},"since":4,"parent":null}}"#);
        let saver =
            format!(r#""saver":{{{instance},"place":"{place}","is_clone":false}},"series":{{"id":0}}"#);
        assert_eq!(stored, sample(format!(r#""generation":4,"is_framed":false,"stamps":[{stamp}],{saver}"#)));
    }
}
