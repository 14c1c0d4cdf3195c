//! The records with which a [`Gate`](super::Gate) keeps values for a grace period.

use std::time::{Duration, SystemTime};

use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use leasehold_formats::jobs::{DEFERRED, TRASH};
use serde::{Deserialize, Serialize};

use super::{
    generation::{FORMAT, parse},
    store_id::Records,
};
use crate::{Entry, Json, Key, Object, Result, Store, Version};

/// The end of the key that has the content of a value in the trash. Its note has the same key
/// without it.
const CONTENT: &str = ".value";
/// The part of the id of a value that was kept only because its store was contested.
const FIRST: &str = "-first-";

/// A note below `_leasehold/kept/NAME/` or `_leasehold/deferred/NAME/`.
#[derive(Serialize, Deserialize)]
struct Note {
    format: u32,
    key: String,
    /// The start of the grace period, in seconds since 1970.
    since: u64,
}

/// A value that was deleted or overwritten without proof, and can still be read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TrashedValue {
    /// The key that the value had.
    pub key: Key,
    /// The time at which it was deleted or overwritten.
    pub since: SystemTime,
    /// The name of this value among all kept ones. A key can have several.
    pub id: String,
}

impl TrashedValue {
    /// Returns `true` if a caller has replaced the value, and only a contest has kept it.
    pub fn is_superseded(&self) -> bool {
        self.id.contains(FIRST)
    }
}

/// A value that seems to be unused, and stays in its place until its grace period has ended.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Deferred {
    /// The key of the value.
    pub key: Key,
    /// The time at which a scan first found it unused.
    pub since: SystemTime,
    pub(super) note: Key,
}

/// The trash: the values that a deletion guard keeps in its target. Reading them does not need the
/// deciding store.
#[derive(Clone, Debug)]
#[doc(alias = "trash")]
pub struct Trash {
    store: Store,
    trashed: String,
    deferred: String,
}

impl Trash {
    /// Finds the values that the deletion guard `name` keeps in `target`.
    ///
    /// # Errors
    /// The errors of [`StoreId::read`](super::StoreId::read).
    pub async fn open(target: &Store, name: &str) -> Result<Self> {
        Ok(Self::new(&Records::find(target).await?, name))
    }

    pub(super) fn new(target: &Records, name: &str) -> Self {
        let prefix = |kind| format!("{}{kind}{name}/", target.folder);
        Self { store: target.store.clone(), trashed: prefix(TRASH), deferred: prefix(DEFERRED) }
    }

    /// Lists the values in the trash, the oldest first.
    pub fn list(&self) -> BoxStream<'static, Result<TrashedValue>> {
        let start = self.trashed.len();
        let trashed =
            move |(note, key, since): (Key, _, _)| TrashedValue { key, since, id: note[start..].to_owned() };
        self.notes(&self.trashed).map_ok(trashed).boxed()
    }

    /// Reads a value in the trash with its attributes. Returns `None` if its grace period has just
    /// ended.
    ///
    /// # Errors
    /// The errors of [`Store::get`].
    pub async fn get(&self, trashed: &TrashedValue) -> Result<Option<Object>> {
        self.store.get(format!("{}{}{CONTENT}", self.trashed, trashed.id)).await
    }

    /// Lists the values whose deletion was deferred, in no particular order.
    pub fn deferred(&self) -> BoxStream<'static, Result<Deferred>> {
        self.notes(&self.deferred).map_ok(|(note, key, since)| Deferred { key, since, note }).boxed()
    }

    /// Lists the notes of the [deferred](Self::deferred) values, without a read for each.
    ///
    /// A note is written when its grace period starts.
    pub fn deferral_notes(&self) -> BoxStream<'static, Result<Entry>> {
        self.store.list(&self.deferred).stream()
    }

    /// Returns the key of the note that `key` has if its deletion is deferred.
    pub fn deferral_note(&self, key: &Key) -> String {
        format!("{}{:032x}", self.deferred, fnv1a(key.as_bytes()))
    }

    /// Reads the note of a deferred value. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`Corrupt`](crate::ErrorKind::Corrupt) for a damaged note, or the store's error.
    pub async fn read_deferred(&self, note: &str) -> Result<Option<Deferred>> {
        let note = read_note(&self.store, Key::from_stored(note)?).await?;
        Ok(note.map(|(note, key, since)| Deferred { key, since, note }))
    }

    /// Returns the size of the trash in bytes.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn bytes(&self) -> Result<u64> {
        let add = async |sum, entry: Entry| {
            Ok(sum + if entry.key.ends_with(CONTENT) { entry.metadata.size } else { 0 })
        };
        self.store.list(&self.trashed).stream().try_fold(0, add).await
    }

    /// Stores a copy of the value of `key`, and waits until it is durable.
    ///
    /// With the start of a `contest`, it stores only the first value of that key.
    pub(super) async fn keep(&self, key: &Key, object: Object, contest: Option<SystemTime>) -> Result<()> {
        let since = self.start_for(object.metadata.modified);
        let name = match contest {
            Some(start) => self.name_of_first(key, start),
            None => format!("{}{since:012}-{}", self.trashed, &self.store.environment().random_id()[..16]),
        };
        let unless_trashed = |written: Result<Version>| match written {
            Err(error) if contest.is_none() || !error.is_conflict() => Err(error),
            _ => Ok(()),
        };
        // A conditional write is not delayed, so its failure cannot reach another task's flush.
        let content = self.store.put(format!("{name}{CONTENT}"), object.body).if_absent();
        unless_trashed(content.attributes(object.metadata.attributes).await)?;
        let note = Note { format: FORMAT, key: key.as_str().to_owned(), since };
        unless_trashed(self.store.put(name, Json(note)).if_absent().await)?;
        self.store.flush().await
    }

    /// Returns `true` if the contest that began at `start` has kept a value of `key`.
    pub(super) async fn has_first(&self, key: &Key, start: SystemTime) -> Result<bool> {
        Ok(self.store.head(self.name_of_first(key, start)).await?.is_some())
    }

    fn name_of_first(&self, key: &Key, start: SystemTime) -> String {
        format!("{}{:012}{FIRST}{:032x}", self.trashed, seconds(start), fnv1a(key.as_bytes()))
    }

    /// Starts the grace period of `key`, unless it has started already.
    pub(super) async fn defer(&self, key: &Key) -> Result<()> {
        // Ignore a failed read, or the grace period of a damaged value would never start.
        let since = self.start_for(self.store.head(key).await.ok().flatten().and_then(|it| it.modified));
        let note = Note { format: FORMAT, key: key.as_str().to_owned(), since };
        match self.store.put(self.deferral_note(key), Json(note)).if_absent().await {
            Err(error) if !error.is_conflict() => Err(error),
            _ => Ok(()),
        }
    }

    /// Deletes the values in the trash whose grace period has ended. Returns their number.
    pub(super) async fn expire(&self, grace: Duration, dry_run: bool) -> Result<u64> {
        let (mut entries, mut expired) = (self.store.list(&self.trashed).stream(), 0);
        // The time is in the name, so this also finds content whose note was never written.
        while let Some(entry) = entries.try_next().await? {
            let seconds =
                entry.key[self.trashed.len()..].split_once('-').and_then(|(time, _)| time.parse().ok());
            let Some(seconds) = seconds else { continue };
            if !self.has_ended(&entry.key, time(seconds), grace).await? {
                // This name has the time at which the contest began. Stopping here would miss the
                // expired values that follow it.
                if entry.key.contains(FIRST) {
                    continue;
                }
                break;
            }
            if !dry_run {
                self.store.delete(&entry.key).await?;
            }
            expired += u64::from(entry.key.ends_with(CONTENT));
        }
        Ok(expired)
    }

    /// Returns `true` if `record`, which was written at `since`, is older than `grace`.
    ///
    /// If the store has a clock, it must agree. So one wrong clock does not shorten the period.
    pub(super) async fn has_ended(&self, record: &Key, since: SystemTime, grace: Duration) -> Result<bool> {
        if self.store.environment().clock.wall().duration_since(since).unwrap_or_default() < grace {
            return Ok(false);
        }
        Ok(self.store.head(record).await?.is_some_and(|stored| stored.age.is_none_or(|age| age >= grace)))
    }

    /// Reads the notes below `prefix`. Returns the key of each, and the key and the time in it.
    fn notes(&self, prefix: &str) -> BoxStream<'static, Result<(Key, Key, SystemTime)>> {
        let store = self.store.clone();
        let read = move |entry: Entry| {
            let store = store.clone();
            async move { if entry.key.ends_with(CONTENT) { Ok(None) } else { read_note(&store, entry.key).await } }
        };
        self.store.list(prefix).stream().try_filter_map(read).boxed()
    }

    /// Returns the start of a grace period, which is not before the write of its value.
    ///
    /// The clock of a restored machine can be behind, which would shorten the period.
    fn start_for(&self, written: Option<SystemTime>) -> u64 {
        seconds(self.store.environment().clock.wall()).max(written.map_or(0, seconds))
    }
}

/// Returns the `name` of a note with the key and the time in it, or `None` if it does not exist.
async fn read_note(store: &Store, name: Key) -> Result<Option<(Key, Key, SystemTime)>> {
    let Some(object) = store.get(&name).await? else { return Ok(None) };
    let note: Note = parse(&object.bytes().await?, &name)?;
    Ok(Some((name, Key::from_stored(note.key)?, time(note.since))))
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn time(seconds: u64) -> SystemTime {
    // The limit is in the year 36,812. It prevents an overflow on all systems.
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.min(1 << 40))
}

/// Returns the 128-bit FNV-1a hash. A collision of two notes only delays a deletion.
pub(super) fn fnv1a(bytes: &[u8]) -> u128 {
    const OFFSET_BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0100_0000_0000_0000_0000_013b;
    bytes.iter().fold(OFFSET_BASIS, |hash, byte| (hash ^ u128::from(*byte)).wrapping_mul(PRIME))
}
