//! The index of a snapshot: its values in the order of their keys, and where their data is.
//!
//! It consists of numbered parts. The data of a value is stored before the part that refers to it,
//! so each part is complete. An interrupted snapshot continues after the last part.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{
    Attributes, Error, ErrorKind, HasKey, Json, Key, Metadata, Result, Store, Version, safety::Frame,
    versioned,
};
use leasehold_formats::snapshots::{PartSeal, index_folder};
use leasehold_log::backup::is_empty_archive;
use serde::{Deserialize, Serialize};

use crate::{
    Missing, Snapshot,
    catalog::Catalog,
    checksum::Checksum,
    format,
    groups::IS_TINY,
    key_kind::{KeyKind, is_record_of_namespace},
};

/// The size in bytes at which a part is written.
const MAX_PART_BYTES: usize = if IS_TINY { 1 } else { 1 << 20 };
/// The number of bytes that contain the first line of a part of format 1.
const MAX_HEADER_BYTES: u64 = 8 << 10;
/// The limit of the size and the offset of a value. No store has such objects.
const MAX_DATA_BYTES: u64 = 1 << 50;
/// The time after which a part is written even if it is small. An interrupted snapshot repeats the
/// work since then.
const MAX_PART_AGE: Duration = Duration::from_secs(10);
/// The number of different frames that a snapshot names. Each key has another one.
const MAX_FRAMES: usize = 256;

/// A value in a snapshot. A mirror reads it as an [`Extent`](leasehold_formats::snapshots::Extent).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedValue {
    #[serde(with = "format::key")]
    pub(crate) key: Key,
    /// The version in the source. It shows whether the value has changed since.
    pub(crate) version: Version,
    pub(crate) size: u64,
    #[serde(default, skip_serializing_if = "Attributes::is_empty")]
    pub(crate) attributes: Attributes,
    pub(crate) crc64: Checksum,
    /// The data object with the content: the id of a snapshot, a slash, and the name of the object.
    /// Empty if the value is empty.
    pub(crate) data: String,
    /// The position of the content in the data object, in bytes.
    pub(crate) offset: u64,
    /// See [`settled_stamp`](crate::base::settled_stamp).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stamp: Option<Checksum>,
    /// The frame that the content has. Previews have not recorded it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) frame: Option<Frame>,
    /// The [time of the write](write_time). Previews have not recorded it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) modified: Option<u64>,
}

/// Returns the time of a value in microseconds since 1970, on the clock of its store.
pub(crate) fn write_time(listed: &Metadata) -> Option<u64> {
    listed.modified?.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_micros().try_into().ok()
}

/// Removes the attributes with which stores remember something about a value. An ended migration
/// leaves some, and they have no meaning in another store.
pub(crate) fn without_reserved(mut attributes: Attributes) -> Attributes {
    attributes.retain(|name| !name.starts_with(Attributes::RESERVED_PREFIX));
    attributes
}

impl HasKey for SavedValue {
    fn key(&self) -> &Key {
        &self.key
    }
}

/// The numbers and sizes of values in a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) values: u64,
    pub(crate) bytes: u64,
    pub(crate) new_bytes: u64,
}

impl Totals {
    pub(crate) fn add_to(self, snapshot: &mut Snapshot) {
        (snapshot.values, snapshot.bytes, snapshot.new_bytes) = (self.values, self.bytes, self.new_bytes);
    }
}

/// The values that could not be read. The snapshot does not contain them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DamagedValues {
    pub(crate) count: u64,
    #[serde(with = "format::key")]
    pub(crate) first: Key,
    #[serde(with = "format::key")]
    last: Key,
}

impl DamagedValues {
    pub(crate) fn add_to(&self, missing: &mut Missing) {
        (missing.unreadable, missing.first_unreadable) = (self.count, Some(self.first.to_string()));
    }
}

/// The first line of a part. A line of JSON for each value follows.
#[derive(Serialize, Deserialize)]
pub(crate) struct PartHeader {
    #[serde(flatten)]
    seal: PartSeal,
    /// The totals of this part and all earlier ones.
    #[serde(flatten)]
    pub(crate) totals: Totals,
    /// The damaged values up to here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    damaged: Option<DamagedValues>,
    /// The frames of the values up to here.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    frames: BTreeSet<Frame>,
    /// The last key up to here, if it is not in this part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    after: Option<String>,
    /// The entry of the catalog, in the last part. A lost catalog is rebuilt from these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot: Option<Snapshot>,
}

pub(crate) fn part_key(snapshot: &str, part: u64) -> String {
    format!("{}{part:08}", index_folder(snapshot))
}

/// Reads a part. Returns its header and the values.
pub(crate) async fn read_part(
    store: &Store,
    snapshot: &str,
    part: u64,
) -> Result<(PartHeader, Vec<SavedValue>)> {
    let key = part_key(snapshot, part);
    let damaged = || {
        let message = format!("the index of snapshot {snapshot} is damaged; use another snapshot");
        Error::new(ErrorKind::Corrupt, message).with_context("get", &Key::new(&key).expect("a valid key"))
    };
    let object = store.get(&key).await?.ok_or_else(damaged)?;
    let part = object.bytes().await?;
    let mut lines = PartSeal::open(&part).map_err(versioned::unknown)?.ok_or_else(damaged)?;
    let header = Json::from_bytes(lines.next().unwrap_or_default())?;
    let values: Vec<SavedValue> = lines.map(Json::from_bytes).collect::<Result<_>>()?;
    if values.iter().any(|value| value.offset.max(value.size) > MAX_DATA_BYTES) {
        return Err(damaged());
    }
    Ok((header, values))
}

/// Returns the unreadable values that the index of a snapshot names, if it can be read.
pub(crate) async fn read_damaged(store: &Store, snapshot: &Snapshot) -> Result<Option<DamagedValues>> {
    let Some(last) = snapshot.parts.checked_sub(1) else { return Ok(None) };
    let read = async {
        let start = store.get(part_key(&snapshot.id, last)).range(0..MAX_HEADER_BYTES).await?;
        let Some(start) = start else { return Ok(None) };
        let start = start.bytes().await?;
        let header = start.split(|byte| *byte == b'\n').next().unwrap_or_default();
        Json::<PartHeader>::from_bytes(header).map(|header| header.damaged)
    };
    match read.await {
        Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::InvalidInput) => Ok(None),
        result => result,
    }
}

/// Returns the values of a snapshot in the order of their keys.
pub(crate) fn read_index(store: &Store, snapshot: &Snapshot) -> BoxStream<'static, Result<SavedValue>> {
    let (store, id) = (store.clone(), snapshot.id.clone());
    stream::iter(0..snapshot.parts)
        .then(move |part| {
            let (store, id) = (store.clone(), id.clone());
            async move {
                let (_, values) = read_part(&store, &id, part).await?;
                Ok::<_, Error>(stream::iter(values).map(Ok))
            }
        })
        .try_flatten()
        .boxed()
}

/// Writes the index of a new snapshot.
#[derive(Debug)]
pub(crate) struct IndexWriter {
    store: Store,
    snapshot: String,
    /// The ids of the earlier attempts, whose data counts as new.
    pub(crate) attempts: Vec<String>,
    /// The number of values that were added since the index was opened.
    pub(crate) added: u64,
    next_part: u64,
    totals: Totals,
    damaged: Option<DamagedValues>,
    frames: BTreeSet<Frame>,
    last_key: Option<Key>,
    /// The lines of the next part.
    lines: Vec<u8>,
    last_write: Duration,
}

/// Returns the error for the job of a snapshot that another process has deleted.
pub(crate) fn deleted_while_created(id: &str) -> Error {
    Error::conflict(format!("snapshot {id} was deleted while it was created; create another one"))
}

impl IndexWriter {
    /// Continues after the last part that is stored.
    pub(crate) async fn open(store: &Store, snapshot: &str) -> Result<Self> {
        let parts = store.list(index_folder(snapshot)).await?;
        let next_part = parts.len() as u64;
        let (totals, damaged, frames, last_key) = match next_part {
            0 => Default::default(),
            _ => {
                let (header, mut values) = read_part(store, snapshot, next_part - 1).await?;
                let last_damaged = header.damaged.as_ref().map(|damaged| damaged.last.clone());
                let after = header.after.map(Key::from_stored).transpose()?;
                (
                    header.totals,
                    header.damaged,
                    header.frames,
                    values.pop().map(|value| value.key).max(last_damaged).max(after),
                )
            }
        };
        Ok(Self {
            store: store.clone(),
            snapshot: snapshot.to_owned(),
            attempts: Vec::new(),
            added: 0,
            next_part,
            totals,
            damaged,
            frames,
            last_key,
            lines: Vec::new(),
            last_write: store.environment().clock.monotonic(),
        })
    }

    /// Returns the last key in the index.
    pub(crate) fn last_key(&self) -> Option<&Key> {
        self.last_key.as_ref()
    }

    /// Adds values whose data is stored, and the keys of damaged ones.
    pub(crate) async fn add(&mut self, values: Vec<Result<SavedValue, Key>>) -> Result<()> {
        for value in values {
            let value = match value {
                Ok(value) => value,
                Err(key) => {
                    let (count, first) = match self.damaged.take() {
                        Some(damaged) => (damaged.count + 1, damaged.first),
                        None => (1, key.clone()),
                    };
                    self.damaged = Some(DamagedValues { count, first, last: key });
                    continue;
                }
            };
            self.lines.extend_from_slice(&Json(&value).to_bytes()?);
            self.lines.push(b'\n');
            self.last_key = Some(value.key.clone());
            self.added += 1;
            if self.frames.len() < MAX_FRAMES {
                self.frames.extend(value.frame);
            }
            match KeyKind::of(&value.key) {
                // If these records counted, a store that has lost all values would not look empty.
                KeyKind::Value if is_record_of_namespace(&value.key) => continue,
                KeyKind::LogArchive if is_empty_archive(value.size) => continue,
                KeyKind::Value | KeyKind::ValueOrLock | KeyKind::LogArchive => self.totals.values += 1,
                KeyKind::LogSegment => {}
                _ => continue,
            }
            self.totals.bytes += value.size;
            if self.attempts.iter().chain([&self.snapshot]).any(|id| value.data.starts_with(id)) {
                self.totals.new_bytes += value.size;
            }
        }
        let age = self.store.environment().clock.monotonic().saturating_sub(self.last_write);
        if self.lines.len() >= MAX_PART_BYTES || age >= MAX_PART_AGE { self.flush().await } else { Ok(()) }
    }

    /// Writes the values that were added since the last part.
    pub(crate) async fn flush(&mut self) -> Result<()> {
        if self.lines.is_empty() {
            return Ok(());
        }
        // Stop if a prune has removed this snapshot. An index that the catalog does not list would
        // be reported as a lost catalog.
        let abandon =
            |catalog: &mut Catalog| Ok(*catalog != Catalog::default() && catalog.abandon(&self.snapshot));
        if Catalog::change(&self.store, abandon).await?.deleted.contains(&self.snapshot) {
            return Err(deleted_while_created(&self.snapshot));
        }
        self.write_part(None).await
    }

    /// Writes the last part. Returns `snapshot` with what the index contains.
    pub(crate) async fn finish(mut self, mut snapshot: Snapshot) -> Result<Snapshot> {
        self.totals.add_to(&mut snapshot);
        if let Some(damaged) = &self.damaged {
            damaged.add_to(&mut snapshot.missing);
        }
        (snapshot.parts, snapshot.frames) = (self.next_part + 1, self.frames.clone());
        self.write_part(Some(snapshot.clone())).await?;
        Ok(snapshot)
    }

    async fn write_part(&mut self, snapshot: Option<Snapshot>) -> Result<()> {
        let header = PartHeader {
            seal: PartSeal::new(&self.lines),
            totals: self.totals,
            damaged: self.damaged.clone(),
            frames: self.frames.clone(),
            after: self.last_key.as_ref().filter(|_| self.lines.is_empty()).map(Key::to_string),
            snapshot,
        };
        let part = [&*Json(header).to_bytes()?, b"\n", &self.lines].concat();
        let key = part_key(&self.snapshot, self.next_part);
        // Two processes may continue the same snapshot. The slower one stops here.
        self.store.put(key, part).if_absent().await.map_err(|error| match error.is_conflict() {
            true => Error::conflict(format!("another process continues snapshot {}", self.snapshot)),
            false => error,
        })?;
        self.next_part += 1;
        self.lines.clear();
        self.last_write = self.store.environment().clock.monotonic();
        Ok(())
    }
}
