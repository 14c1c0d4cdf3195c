//! Records which keys were read, so that values that are still read stay in the hot store.
//!
//! Each process has a Bloom filter for each day, which it stores once an hour. A flush stores only
//! the hashes of the new keys, as a *short record*. A filter can contain a key that was not read.
//! Its value then moves a few days later. Reads that were not stored because a process ended have
//! the opposite effect: the next read of the value is slower. Neither affects what callers read.

use std::{
    collections::BTreeMap,
    fmt, mem,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use fastbloom::AtomicBloomFilter;
use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Body, DeleteOptions, Environment, GetOptions, Key, ListOptions, Prefix, PutOptions, Result,
    StorageAdapter,
};
use parking_lot::Mutex;

/// The number of bits in a filter: 1 MiB. With a million keys, 2 % of all others are in it, too.
const FILTER_BITS: usize = 8 << 20;
/// The number of bits that are set for each key.
const HASHES: u32 = 4;
/// The seed of the hash function, which is part of the format.
const SEED: u128 = 1;
const DAY_SECONDS: u64 = 24 * 60 * 60;
/// The time between two writes of a filter.
const STORE_SECONDS: u64 = 60 * 60;
/// The start of a short record. Hashes of 8 bytes in little-endian order follow, so it never has
/// the size of a filter. Releases before 0.1.2 ignore it, and delete it when its day has passed.
const SHORT_FORMAT: &[u8] = b"reads/2";
/// The largest number of hashes in a short record. With more, a flush stores the filter.
const MAX_HASHES: usize = 16 << 10;
/// The number of short records of a day from which a run replaces them with one filter.
const MAX_SHORT_RECORDS: usize = 256;

/// The keys that this process has read.
pub(super) struct ReadRecord {
    hot: Arc<dyn StorageAdapter>,
    environment: Environment,
    /// The start of the keys of all filters.
    folder: String,
    /// Distinguishes this process from others.
    id: String,
    today: Mutex<Option<Arc<Day>>>,
    /// Set for a job, whose reads do not show that a value is in use.
    pub(super) is_ignored: AtomicBool,
}

struct Day {
    /// The number of days since 1970.
    number: u64,
    filter: AtomicBloomFilter,
    /// The time of the next write, in seconds since 1970.
    next_store: AtomicU64,
    /// The hashes of the keys that are new since the last write, up to one more than the limit.
    unstored: Mutex<Vec<u64>>,
}

impl ReadRecord {
    /// Creates a record that is stored in `hot` under keys that start with `folder`.
    pub(super) fn new(hot: Arc<dyn StorageAdapter>, environment: Environment, folder: String) -> Self {
        let id = environment.random_id();
        Self { hot, environment, folder, id, today: Mutex::new(None), is_ignored: false.into() }
    }

    /// Adds `key` to the filter of this day. Stores the filter once an hour.
    pub(super) async fn add(&self, key: &Key) {
        if self.is_ignored.load(Ordering::Relaxed) {
            return;
        }
        let now = self.seconds();
        let (today, previous) = self.today(now);
        let hash = today.filter.source_hash(key.as_str());
        if !today.filter.insert_hash(hash) {
            let mut unstored = today.unstored.lock();
            if unstored.len() <= MAX_HASHES {
                unstored.push(hash);
            }
        }
        let next = today.next_store.load(Ordering::Relaxed);
        let is_due = now >= next
            && today
                .next_store
                .compare_exchange(next, now + STORE_SECONDS, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok();
        for day in previous.into_iter().chain(is_due.then_some(today)) {
            // The caller has its value already. A lost filter only makes later reads slower.
            day.unstored.lock().clear();
            _ = self.store_filter(day.number, &self.id, &day.filter).await;
        }
    }

    /// Stores the reads since the last write, if there are any. The process may only have the right
    /// to read, so a failure is ignored.
    pub(super) async fn store_new(&self) {
        let Some(day) = self.today.lock().clone() else { return };
        let hashes = mem::take(&mut *day.unstored.lock());
        _ = match hashes.len() {
            0 => return,
            1..=MAX_HASHES => {
                let hashes = hashes.into_iter().flat_map(u64::to_le_bytes);
                let record = SHORT_FORMAT.iter().copied().chain(hashes).collect();
                self.store(day.number, &self.environment.random_id(), record).await
            }
            _ => self.store_filter(day.number, &self.id, &day.filter).await,
        };
    }

    /// Returns the filter of today. Also returns the previous one if the day has just begun.
    fn today(&self, now: u64) -> (Arc<Day>, Option<Arc<Day>>) {
        let mut current = self.today.lock();
        match &*current {
            Some(day) if day.number == now / DAY_SECONDS => (day.clone(), None),
            _ => {
                let next_store = AtomicU64::new(now + STORE_SECONDS);
                let day = Arc::new(Day {
                    number: now / DAY_SECONDS,
                    filter: filter(Vec::new()),
                    next_store,
                    unstored: Mutex::default(),
                });
                let previous = current.replace(day.clone());
                (day, previous)
            }
        }
    }

    async fn store_filter(&self, day: u64, id: &str, filter: &AtomicBloomFilter) -> Result<()> {
        self.store(day, id, filter.iter().flat_map(u64::to_le_bytes).collect()).await
    }

    async fn store(&self, day: u64, id: &str, bytes: Vec<u8>) -> Result<()> {
        let key = Key::new(format!("{}{day}-{id}", self.folder))?;
        self.hot.put(&key, Body::from(bytes), PutOptions::default()).await.map(drop)
    }

    /// Returns a filter with all keys that any process has read within `time`, in whole days.
    /// Deletes older records, and merges many short ones, if `may_delete` is set.
    pub(super) async fn read_within(&self, time: Duration, may_delete: bool) -> Result<AtomicBloomFilter> {
        let now = self.seconds();
        let all = filter(Vec::new());
        if let Some(day) = &*self.today.lock() {
            all.union(&day.filter);
        }
        let mut short = BTreeMap::new();
        let mut stored = self.hot.list(ListOptions::prefix(Prefix::new(self.folder.as_str())?));
        while let Some(entry) = stored.try_next().await? {
            let name = &entry.key[self.folder.len()..];
            let day = name.split('-').next().and_then(|day| day.parse::<u64>().ok()).unwrap_or(0);
            if (day + 1) * DAY_SECONDS + time.as_secs() < now {
                if may_delete {
                    self.hot.delete(&entry.key, DeleteOptions::default()).await?;
                }
            } else if let Some(object) = self.hot.get(&entry.key, GetOptions::default()).await?.found() {
                let bytes = object.bytes().await?;
                if bytes.len() == FILTER_BITS / 8 {
                    all.union(&filter(words(&bytes)));
                } else if let Some(hashes) = bytes.strip_prefix(SHORT_FORMAT) {
                    let (keys, of_day) = short.entry(day).or_insert_with(|| (Vec::new(), filter(Vec::new())));
                    keys.push(entry.key);
                    words(hashes).into_iter().for_each(|hash| _ = of_day.insert_hash(hash));
                }
            }
        }
        for (day, (keys, of_day)) in short {
            all.union(&of_day);
            // The hot store can be full.
            if may_delete
                && keys.len() >= MAX_SHORT_RECORDS
                && self.store_filter(day, &self.environment.random_id(), &of_day).await.is_ok()
            {
                for key in keys {
                    self.hot.delete(&key, DeleteOptions::default()).await?;
                }
            }
        }
        Ok(all)
    }

    fn seconds(&self) -> u64 {
        let now = self.environment.clock.wall().duration_since(SystemTime::UNIX_EPOCH);
        now.unwrap_or_default().as_secs()
    }
}

/// Creates a filter with these bits, or an empty one.
fn filter(mut words: Vec<u64>) -> AtomicBloomFilter {
    words.resize(FILTER_BITS / 64, 0);
    AtomicBloomFilter::from_vec(words).seed(&SEED).hashes(HASHES)
}

fn words(bytes: &[u8]) -> Vec<u64> {
    bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect()
}

impl fmt::Debug for ReadRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReadRecord({})", self.id)
    }
}

#[cfg(test)]
mod tests {
    use leasehold_memory::Memory;
    use leasehold_testkit::with_wall_time;

    use super::*;

    #[tokio::test]
    async fn short_processes_leave_small_records_that_a_run_merges() {
        let hot: Arc<dyn StorageAdapter> = Arc::new(Memory::new());
        let start =
            || ReadRecord::new(hot.clone(), with_wall_time(|| SystemTime::UNIX_EPOCH), "r/".to_owned());
        let stored = async || hot.list(ListOptions::default()).try_collect::<Vec<_>>().await.unwrap();
        for key in 0..MAX_SHORT_RECORDS {
            let process = start();
            process.add(&Key::new(key.to_string()).unwrap()).await;
            process.store_new().await;
            process.store_new().await;
        }
        assert_eq!(Vec::from_iter(stored().await.iter().map(|it| it.metadata.size)), [15; MAX_SHORT_RECORDS]);
        for _ in 0..2 {
            let recent = start().read_within(Duration::ZERO, true).await.unwrap();
            assert!(recent.contains("0") && recent.contains("255") && !recent.contains("256"));
            assert_eq!(stored().await.len(), 1);
        }
    }

    #[tokio::test]
    async fn short_record_matches_the_sample() {
        let hot: Arc<dyn StorageAdapter> = Arc::new(Memory::new());
        let record = ReadRecord::new(hot.clone(), with_wall_time(|| SystemTime::UNIX_EPOCH), "r/".to_owned());
        record.store(0, "7f", b"reads/2\x20\x61\x3b\x4d\xcd\xb4\x4c\x53".to_vec()).await.unwrap();
        assert!(record.read_within(Duration::ZERO, false).await.unwrap().contains("a"));
    }

    #[tokio::test]
    async fn reads_of_all_processes_count_for_their_days() {
        static SECONDS: AtomicU64 = AtomicU64::new(100 * DAY_SECONDS);
        let environment =
            with_wall_time(|| SystemTime::UNIX_EPOCH + Duration::from_secs(SECONDS.load(Ordering::Relaxed)));
        let hot: Arc<dyn StorageAdapter> = Arc::new(Memory::new());
        let [one, two] = [(); 2].map(|()| ReadRecord::new(hot.clone(), environment.clone(), "r/".to_owned()));
        let key = |text: &str| Key::new(text).unwrap();
        let week = Duration::from_secs(7 * DAY_SECONDS);
        one.add(&key("a")).await;
        assert!(one.read_within(week, true).await.unwrap().contains("a"));
        assert!(!two.read_within(week, true).await.unwrap().contains("a"));
        SECONDS.fetch_add(STORE_SECONDS, Ordering::Relaxed);
        one.add(&key("b")).await;
        for (days, is_recent) in [(0, true), (7, true), (1, false)] {
            SECONDS.fetch_add(days * DAY_SECONDS, Ordering::Relaxed);
            let recent = two.read_within(week, true).await.unwrap();
            assert_eq!((recent.contains("a"), recent.contains("b")), (is_recent, is_recent), "{days}");
            assert!(!recent.contains("c"));
        }
        let left = hot.list(ListOptions::default()).try_collect::<Vec<_>>().await.unwrap();
        assert_eq!(left, []);
    }
}
