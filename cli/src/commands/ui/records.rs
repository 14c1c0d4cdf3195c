//! [`RecordCache`]: a layer that reads a record again only if a list shows that it has changed.

mod listing;
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{StreamExt, future::join_all, stream};
use leasehold::{
    BoxStream, ByteRange, Bytes, Clock, Entry, GetOptions, GetResult, Key, ListOptions, Metadata, Middleware,
    Object, Result, StorageAdapter, Store, SystemClock, Version, async_trait, coordination::records,
    log::backup::LOGS,
};
use tokio::time::timeout;

use self::listing::Listing;

/// The folders that each update lists. The other internal folders have nothing for the status page.
///
/// Each has the number of keys at which its list ends. Beside names, there are sessions of locks
/// and values of leaders.
static FOLDERS: LazyLock<[(String, usize); 5]> = LazyLock::new(|| {
    let [locks, elections, members] = records::folders();
    let [logs, shard_data] = [LOGS, records::SHARD_DATA].map(str::to_owned);
    let names = MAX_NAMES + MAX_KEYS;
    [(locks, names), (elections, names), (logs, MAX_KEYS), (members, MAX_KEYS), (shard_data, MAX_KEYS)]
});
/// The largest number of locks, of elections and of logs that the page reads.
pub(super) const MAX_NAMES: usize = 50_000;
/// The number of other keys that are listed in a folder. It is three requests on a bucket.
const MAX_KEYS: usize = 3_000;
/// The size of the largest value that is kept, in bytes.
const MAX_VALUE_BYTES: usize = 64 << 10;
/// The number of updates for which a record is kept without a read. An update can fail halfway.
const MAX_UNUSED_UPDATES: u64 = 4;

/// The records of a store as they were at the start of an update, or later. Clones share them.
///
/// Each record has an [age](Metadata::age). If the store reports none, it is the time for which the
/// page has seen the version.
#[derive(Clone, Default)]
pub(super) struct RecordCache(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    listings: Vec<Listing>,
    records: HashMap<Key, Record>,
    /// The number of the current update.
    update: u64,
    /// The start of the current update. All times count from the boot, so they include a suspend.
    started: Duration,
    /// The start of the last update that has listed all folders.
    last_listed: Option<Duration>,
    /// Whether the page was closed before the current update.
    follows_pause: bool,
}

struct Record {
    /// `None` if the key did not exist.
    value: Option<(Metadata, Bytes)>,
    /// The part of the value that was read, such as the index of a segment.
    range: ByteRange,
    /// The time at which the record had the age in its metadata, or was first seen.
    seen: Duration,
    /// Whether the record can be much older than its age.
    has_unknown_age: bool,
    /// The last update that has read the record.
    used: u64,
}

impl RecordCache {
    /// Starts an update, and returns `store` with this layer.
    ///
    /// More than `max_pause` since the last update means that the page was closed. `limit` is the
    /// time limit for the lists.
    pub(super) async fn update(&self, store: &Store, max_pause: Duration, limit: Duration) -> Store {
        let started = SystemClock.boottime();
        let lists =
            FOLDERS.iter().map(|(folder, max_keys)| timeout(limit, Listing::read(store, folder, *max_keys)));
        let listings = Vec::from_iter(join_all(lists).await.into_iter().map(|listing| listing.ok()?.ok()));
        let mut state = self.state();
        let update = state.update + 1;
        state.records.retain(|_, record| update - record.used <= MAX_UNUSED_UPDATES);
        // The sections report the failure. The store that returns can be another one with the same
        // versions.
        for ((folder, _), _) in FOLDERS.iter().zip(&listings).filter(|(_, listing)| listing.is_none()) {
            state.records.retain(|key, _| !key.starts_with(folder));
        }
        state.follows_pause = state.last_listed.is_none_or(|last| started.saturating_sub(last) > max_pause);
        state.last_listed = listings.iter().all(Option::is_some).then_some(started);
        (state.listings, state.update, state.started) =
            (listings.into_iter().flatten().collect(), update, started);
        store.clone().layer(self.clone().into_layer())
    }

    /// Returns `true` if the record was written at an unknown time while the page was closed.
    pub(super) fn has_unknown_age(&self, key: &str) -> bool {
        self.state().records.get(key).is_some_and(|record| record.has_unknown_age)
    }

    /// Returns `true` if the last update has listed all folders, and found no key.
    pub(super) fn is_empty(&self) -> bool {
        let state = self.state();
        state.last_listed.is_some() && state.listings.iter().all(Listing::is_empty)
    }

    /// Reports that this update has left records unread. Their ages are unknown in the next one.
    pub(super) fn set_incomplete(&self) {
        self.state().last_listed = None;
    }

    /// Lets the next read of `key` go to the store.
    pub(super) fn forget(&self, key: &str) {
        self.state().records.remove(key);
    }

    async fn read(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        range: ByteRange,
    ) -> Result<Option<(Metadata, Bytes)>> {
        // Otherwise no time limit could end a reader that retries its reads.
        tokio::task::coop::consume_budget().await;
        if let Some(value) = self.state().unchanged(key, range) {
            return Ok(value);
        }
        let value = match inner.get(key, GetOptions::default().range(range)).await?.found() {
            Some(object) => Some((object.metadata.clone(), object.bytes().await?)),
            None => None,
        };
        Ok(self.state().insert(key, range, value))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the result of the last read of `key`, if a list confirms it.
    ///
    /// A list alone does not show that a key is missing: a later record can refer to a new key.
    fn unchanged(&mut self, key: &Key, range: ByteRange) -> Option<Option<(Metadata, Bytes)>> {
        let listed = self.listings.iter().find_map(|listing| listing.version(key))?;
        let record =
            self.records.get_mut(key).filter(|record| record.version() == listed && record.range == range)?;
        record.used = self.update;
        Some(record.value_at(self.started))
    }

    /// Keeps the result of a read, and returns it with an age.
    fn insert(
        &mut self,
        key: &Key,
        range: ByteRange,
        value: Option<(Metadata, Bytes)>,
    ) -> Option<(Metadata, Bytes)> {
        let lacks_age = value.as_ref().is_some_and(|(metadata, _)| metadata.age.is_none());
        let has_unknown_age = lacks_age && self.follows_pause;
        let mut record =
            Record { value, range, seen: SystemClock.boottime(), has_unknown_age, used: self.update };
        if let Some(old) = self.records.remove(key)
            && lacks_age
            && old.version() == record.version()
        {
            (record.seen, record.has_unknown_age) = (old.seen, old.has_unknown_age);
        }
        let value = record.value_at(self.started);
        if value.as_ref().is_none_or(|(_, bytes)| bytes.len() <= MAX_VALUE_BYTES) {
            self.records.insert(key.clone(), record);
        }
        value
    }
}

impl Record {
    fn version(&self) -> Option<&Version> {
        self.value.as_ref().map(|(metadata, _)| &metadata.version)
    }

    fn value_at(&self, time: Duration) -> Option<(Metadata, Bytes)> {
        let (metadata, bytes) = self.value.clone()?;
        let age = metadata.age.unwrap_or_default() + time.saturating_sub(self.seen);
        Some((metadata.age(Some(age)), bytes))
    }
}

#[async_trait]
impl Middleware for RecordCache {
    async fn head(&self, inner: &dyn StorageAdapter, key: &Key) -> Result<Option<Metadata>> {
        Ok(self.read(inner, key, ByteRange::Full).await?.map(|(metadata, _)| metadata))
    }

    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        Ok(match self.read(inner, key, options.range).await? {
            None => GetResult::NotFound,
            Some((metadata, _)) if options.if_none_match.as_ref() == Some(&metadata.version) => {
                GetResult::NotModified
            }
            Some((metadata, bytes)) => {
                let range = options.range.resolve(metadata.size)?;
                GetResult::Found(Object::new(metadata, range, bytes.into()))
            }
        })
    }

    fn list(&self, inner: &dyn StorageAdapter, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let listed = self.state().listings.iter().find_map(|listing| listing.entries(&options));
        match listed {
            Some(entries) => stream::iter(entries).map(Ok).boxed(),
            None => inner.list(options),
        }
    }
}
