use std::{sync::Arc, time::Duration};

use futures_util::StreamExt;
use leasehold_core::{
    Bytes, Environment, ErrorKind, GetResult, Key, ListOptions, StorageAdapter as _, Store,
};
use leasehold_memory::Memory;
use leasehold_testkit::{SameNumber, TestClock};

use crate::{Cache, FaultInjection, Metrics, OperationKind, ReadOnly, cache::tests::AGE};

const MEMORY_BYTES: u64 = 64 << 10;
const DISK_BYTES: u64 = 16 << 20;
const PART_BYTES: u64 = 1000;

/// A store and a disk that several caches can share.
struct DiskSetup {
    /// The store below the caches.
    home: Store,
    /// The disk, as the caches see it.
    disk: Store,
    faults: FaultInjection,
    metrics: Metrics,
    clock: Arc<TestClock>,
}

impl DiskSetup {
    fn new() -> Self {
        Self {
            home: Store::new(Memory::new()),
            disk: Store::new(Memory::new()),
            faults: FaultInjection::new(),
            metrics: Metrics::new(),
            clock: Arc::new(TestClock::manual()),
        }
    }

    /// Opens the store through a new cache, like another process.
    fn open(&self, cache: Cache) -> CachedStore {
        self.open_with_disk(cache, self.disk.clone(), DISK_BYTES)
    }

    fn open_with_disk(&self, cache: Cache, disk: Store, bytes: u64) -> CachedStore {
        // All caches of a test have the same identity, as if their store were durable.
        let environment = Environment { clock: self.clock.clone(), random: Arc::new(SameNumber(7)) };
        let cache = cache.on_disk(disk, bytes).part_bytes(PART_BYTES).with_environment(environment);
        let store = self.home.clone().layer(self.faults.clone()).layer(self.metrics.clone());
        CachedStore { store: store.layer(cache.clone()), cache }
    }

    /// Returns the numbers of `head` and `get` requests and the bytes of the bodies since the last
    /// call.
    fn requests(&self, since: &mut crate::MetricsSnapshot) -> (u64, u64, u64) {
        let now = self.metrics.snapshot();
        let new = now.since(since);
        *since = now;
        (new.requests(OperationKind::Head), new.requests(OperationKind::Get), new.bytes_out)
    }

    async fn stored_parts(&self) -> Vec<(Key, u64)> {
        let entries = self.disk.adapter().list(ListOptions::default());
        entries.map(|entry| entry.map(|entry| (entry.key, entry.metadata.size)).unwrap()).collect().await
    }
}

struct CachedStore {
    store: Store,
    cache: Cache,
}

impl CachedStore {
    async fn read(&self, key: &str) -> Option<Bytes> {
        let object = self.store.get(key).await.unwrap()?;
        let bytes = object.bytes().await.unwrap();
        self.cache.wait_for_disk().await;
        Some(bytes)
    }

    async fn read_range(&self, key: &str, range: std::ops::Range<u64>) -> Bytes {
        let object = self.store.get(key).range(range).await.unwrap().unwrap();
        let bytes = object.bytes().await.unwrap();
        self.cache.wait_for_disk().await;
        bytes
    }
}

/// Returns a cache that keeps no value in memory.
fn revalidate() -> Cache {
    Cache::revalidate(MEMORY_BYTES).max_value_bytes(0)
}

/// Returns a cache that keeps no value in memory.
fn bounded_staleness() -> Cache {
    Cache::bounded_staleness(MEMORY_BYTES, AGE).max_value_bytes(0)
}

/// Returns `size` bytes that differ between seeds and between parts.
fn value(seed: u8, size: usize) -> Vec<u8> {
    (0..size).map(|n| seed.wrapping_add((n / 7) as u8)).collect()
}

#[tokio::test]
async fn value_on_disk_costs_one_head_if_revalidated() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    let content = value(1, 3500);
    test.home.put("k", content.clone()).await.unwrap();
    let mut seen = test.metrics.snapshot();
    for expected in [(0, 1, 3500), (0, 1, 3500), (1, 0, 0), (1, 0, 0)] {
        assert_eq!(cached.read("k").await.unwrap(), content);
        assert_eq!(test.requests(&mut seen), expected);
    }
    let stats = cached.cache.stats();
    assert_eq!((stats.hits, stats.misses, stats.disk_writes, stats.disk_reads), (2, 2, 4, 8));
    test.home.put("k", "new").await.unwrap();
    assert_eq!(cached.read("k").await.unwrap(), "new");
    test.home.delete("k").await.unwrap();
    assert_eq!(cached.read("k").await, None);
}

#[tokio::test]
async fn value_on_disk_needs_no_request_until_max_age() {
    let test = DiskSetup::new();
    let cached = test.open(bounded_staleness());
    test.home.put("k", value(1, 3500)).await.unwrap();
    cached.read("k").await;
    cached.read("k").await;
    test.home.put("k", value(2, 2500)).await.unwrap();
    let mut seen = test.metrics.snapshot();
    test.clock.advance(AGE.saturating_sub(Duration::from_nanos(1)));
    assert_eq!(cached.read("k").await.unwrap(), value(1, 3500));
    assert_eq!(cached.store.head("k").await.unwrap().unwrap().size, 3500);
    assert_eq!(test.requests(&mut seen), (0, 0, 0));
    test.clock.advance(Duration::from_nanos(1));
    assert_eq!(cached.read("k").await.unwrap(), value(2, 2500));
}

/// The content that comes from the disk is cached in memory. Its age must still count from the
/// request to the store, and not from the time at which the disk was read or written.
#[tokio::test]
async fn read_from_disk_does_not_extend_age() {
    let test = DiskSetup::new();
    let cached = test.open(Cache::bounded_staleness(MEMORY_BYTES, AGE));
    test.home.put("k", "old").await.unwrap();
    // Reading a range caches only the metadata.
    cached.read_range("k", 0..1).await;
    test.clock.advance(AGE / 2);
    let other = test.open(revalidate());
    other.read("k").await;
    other.read("k").await;
    test.home.put("k", "new").await.unwrap();
    assert_eq!(cached.read("k").await.unwrap(), "old");
    assert_eq!(cached.cache.stats().disk_reads, 1);
    test.clock.advance(AGE / 2);
    assert_eq!(cached.read("k").await.unwrap(), "new");
}

#[tokio::test]
async fn own_write_is_visible_at_once() {
    let test = DiskSetup::new();
    let cached = test.open(bounded_staleness());
    for seed in 0..5 {
        cached.store.put("k", value(seed, 3500)).await.unwrap();
        for _ in 0..3 {
            assert_eq!(cached.read("k").await.unwrap(), value(seed, 3500));
        }
    }
}

#[tokio::test]
async fn next_process_uses_parts_after_one_head() {
    for mode in [revalidate, bounded_staleness] {
        let test = DiskSetup::new();
        test.home.put("k", value(1, 3500)).await.unwrap();
        let first = test.open(mode());
        first.read("k").await;
        first.read("k").await;
        let mut seen = test.metrics.snapshot();
        let second = test.open(mode());
        assert_eq!(second.read("k").await.unwrap(), value(1, 3500));
        assert_eq!(test.requests(&mut seen), (1, 0, 0));
    }
}

/// The versions of a store that is not durable can start again, so its parts must not be found.
#[tokio::test]
async fn restarted_memory_store_does_not_use_old_parts() {
    let disk = Store::new(Memory::new());
    for content in ["old", "new"] {
        let cache = revalidate().max_value_bytes(0).on_disk(disk.clone(), DISK_BYTES);
        let home = Store::new(Memory::new());
        home.put("k", content).await.unwrap();
        let cached = CachedStore { store: home.layer(cache.clone()), cache };
        for _ in 0..3 {
            assert_eq!(cached.read("k").await.unwrap(), content);
        }
        assert_eq!(cached.cache.stats().disk_reads, 1);
    }
}

#[tokio::test]
async fn value_is_saved_on_second_read_within_an_hour() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    test.home.put("k", "v").await.unwrap();
    for _ in 0..3 {
        cached.read("k").await;
        test.clock.advance(Duration::from_secs(3600));
    }
    test.home.put("k", "w").await.unwrap();
    cached.read("k").await;
    assert_eq!(test.stored_parts().await, []);
    cached.read("k").await;
    assert_eq!(test.stored_parts().await.len(), 1);
}

#[tokio::test]
async fn range_that_is_read_again_is_saved() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    let content = value(1, 9500);
    test.home.put("k", content.clone()).await.unwrap();
    let mut seen = test.metrics.snapshot();
    // The second read needs the size of the value, and reads the parts 2 and 3 completely.
    for expected in [(0, 1, 600), (1, 1, 2000), (1, 0, 0)] {
        assert_eq!(cached.read_range("k", 2700..3300).await, content[2700..3300]);
        assert_eq!(test.requests(&mut seen), expected);
    }
    // The first read from another part only requests what is missing.
    assert_eq!(cached.read_range("k", 3500..4500).await, content[3500..4500]);
    assert_eq!(test.requests(&mut seen), (1, 1, 500));
    // The whole value: one request for the parts before, and one for those after.
    assert_eq!(cached.read("k").await.unwrap(), content);
    assert_eq!(test.requests(&mut seen), (1, 2, 7500));
}

#[tokio::test]
async fn suffix_that_is_read_again_is_saved() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    test.home.put("k", value(1, 9500)).await.unwrap();
    let mut seen = test.metrics.snapshot();
    for expected in [(0, 1, 8), (1, 1, 500), (1, 0, 0)] {
        let object =
            cached.store.get("k").range(leasehold_core::ByteRange::Suffix(8)).await.unwrap().unwrap();
        assert_eq!(object.range, 9492..9500);
        assert_eq!(object.bytes().await.unwrap(), value(1, 9500)[9492..]);
        cached.cache.wait_for_disk().await;
        assert_eq!(test.requests(&mut seen), expected);
    }
}

/// The value is overwritten after the cache has asked for its version, and before it reads the
/// missing parts.
#[tokio::test]
async fn value_overwritten_between_requests_is_read_again() {
    for mode in [revalidate, bounded_staleness] {
        let test = DiskSetup::new();
        let cached = test.open(mode());
        test.home.put("k", value(1, 3500)).await.unwrap();
        cached.read_range("k", 1000..2000).await;
        cached.read_range("k", 1000..2000).await;
        let gate = test.faults.hold(OperationKind::Get);
        let (read, ()) = tokio::join!(cached.read("k"), async {
            gate.arrived().await;
            test.home.put("k", value(9, 3500)).await.unwrap();
            gate.open();
        });
        assert_eq!(read.unwrap(), value(9, 3500));
    }
}

#[tokio::test]
async fn value_overwritten_while_streamed_is_never_mixed() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    test.home.put("k", value(1, 3500)).await.unwrap();
    cached.read("k").await;
    cached.read("k").await;
    let mut chunks = cached.store.get("k").await.unwrap().unwrap().body.into_stream();
    assert_eq!(chunks.next().await.unwrap().unwrap(), value(1, 3500)[..1000]);
    // The parts remain on the disk, so the read could continue without the store.
    test.home.put("k", value(9, 3500)).await.unwrap();
    assert_eq!(chunks.next().await.unwrap().unwrap(), value(1, 3500)[1000..2000]);
    for (part, _) in test.stored_parts().await {
        test.disk.delete(part).await.unwrap();
    }
    assert_eq!(chunks.next().await.unwrap().unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test]
async fn parts_deleted_while_streamed_are_read_from_store() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    test.home.put("k", value(1, 3500)).await.unwrap();
    cached.read("k").await;
    cached.read("k").await;
    let object = cached.store.get("k").await.unwrap().unwrap();
    for (part, _) in test.stored_parts().await {
        test.disk.delete(part).await.unwrap();
    }
    assert_eq!(object.bytes().await.unwrap(), value(1, 3500));
}

#[tokio::test]
async fn damaged_part_is_read_from_store_and_replaced() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    test.home.put("k", value(1, 3500)).await.unwrap();
    cached.read("k").await;
    cached.read("k").await;
    let damages: [fn(&mut Vec<u8>); 4] = [
        |part| part.truncate(part.len() / 2),
        |part| part.clear(),
        |part| part[200] ^= 1,
        |part| *part = b"another file".to_vec(),
    ];
    for (count, damage) in damages.into_iter().enumerate() {
        let (name, _) = test.stored_parts().await[count].clone();
        let mut part = test.disk.get(&name).await.unwrap().unwrap().bytes().await.unwrap().to_vec();
        damage(&mut part);
        test.disk.put(&name, part).await.unwrap();
        let errors = cached.cache.stats().disk_errors;
        for _ in 0..2 {
            assert_eq!(cached.read("k").await.unwrap(), value(1, 3500));
            assert_eq!(cached.cache.stats().disk_errors, errors + 1);
        }
    }
}

#[tokio::test]
async fn disk_that_fails_only_costs_hits() {
    let test = DiskSetup::new();
    test.home.put("k", value(1, 3500)).await.unwrap();
    let read_only = test.disk.clone().layer(ReadOnly);
    let full = Store::new(
        Memory::new().limits(leasehold_core::Limits { max_value_bytes: 10, ..Default::default() }),
    );
    let lost = Store::new(Memory::new()).layer(FaultInjection::new().lose_request(1.0));
    for disk in [read_only, full, lost] {
        let cached = test.open_with_disk(revalidate(), disk, DISK_BYTES);
        for _ in 0..4 {
            assert_eq!(cached.read("k").await.unwrap(), value(1, 3500));
        }
        let stats = cached.cache.stats();
        assert!(stats.disk_errors > 0 && stats.disk_writes == 0 && stats.hits == 0, "{stats:?}");
    }
}

#[tokio::test]
async fn part_is_written_once_by_concurrent_reads() {
    let test = DiskSetup::new();
    let processes = [(); 2].map(|()| test.open(revalidate()));
    test.home.put("k", value(1, 3500)).await.unwrap();
    for process in &processes {
        process.read("k").await;
    }
    let reads = (0..10).map(|n| processes[n % 2].read("k"));
    for content in futures_util::future::join_all(reads).await {
        assert_eq!(content.unwrap(), value(1, 3500));
    }
    let writes = processes.iter().map(|process| process.cache.stats().disk_writes);
    assert_eq!(writes.sum::<u64>(), 4);
}

/// Returns the space that the parts need, with whole blocks and a directory for each key.
async fn disk_usage(test: &DiskSetup) -> u64 {
    test.stored_parts().await.iter().map(|(_, size)| super::part_index::disk_usage(*size)).sum()
}

#[tokio::test]
async fn total_size_is_limited_for_several_processes() {
    let test = DiskSetup::new();
    let limit = 1 << 20;
    let caches = [(); 3].map(|()| test.open_with_disk(revalidate(), test.disk.clone(), limit));
    test.disk.put("notes.txt", "not a part").await.unwrap();
    for n in 0..1200 {
        let key = format!("k{n}");
        test.home.put(&key, value(n as u8, 900)).await.unwrap();
        // Each process reads other keys, so none of them knows all parts.
        let cached = &caches[(n / 100) % 3];
        cached.read(&key).await;
        cached.read(&key).await;
        if n % 100 == 99 {
            let size = disk_usage(&test).await;
            assert!(size <= limit + 3 * limit / 16, "{size} bytes after {n} values");
        }
    }
    assert!(disk_usage(&test).await > limit / 2);
    assert!(caches.iter().all(|cached| cached.cache.stats().disk_evictions > 0));
    assert!(test.disk.get("notes.txt").await.unwrap().is_some());
}

#[tokio::test]
async fn cache_shrinks_on_a_full_disk_and_grows_when_it_has_space() {
    let test = DiskSetup { disk: Store::new(Memory::new().capacity_bytes(200_000)), ..DiskSetup::new() };
    test.disk.put("other", vec![0; 100_000]).await.unwrap();
    let cached = test.open(revalidate());
    let read_new_values = async |numbers: std::ops::Range<u32>| {
        for key in numbers.map(|n| format!("k{n}")) {
            test.home.put(&key, value(1, 900)).await.unwrap();
            cached.read(&key).await;
            cached.read(&key).await;
        }
        test.stored_parts().await.len()
    };
    let parts = read_new_values(0..300).await;
    let stats = cached.cache.stats();
    assert_eq!((stats.disk_errors, stats.disk_writes), (1, 299));
    test.disk.put("small", vec![0; 15_000]).await.unwrap();

    // The disk is still too small after one second, so the next attempt waits for two.
    for (numbers, errors) in [(300..400, 2), (400..500, 2)] {
        test.clock.advance(Duration::from_secs(1));
        read_new_values(numbers).await;
        assert_eq!(cached.cache.stats().disk_errors, errors);
    }
    test.disk.delete("other").await.unwrap();
    test.clock.advance(Duration::from_secs(1));
    assert!(read_new_values(500..600).await >= parts + 50);
}

#[tokio::test]
async fn disk_without_deletes_does_not_grow_over_limit() {
    let test = DiskSetup::new();
    let limit = 200 << 10;
    let no_deletes = FaultInjection::new().lose_request(1.0).only([OperationKind::Delete]);
    let cached = test.open_with_disk(revalidate(), test.disk.clone().layer(no_deletes), limit);
    for n in 0..200 {
        let key = format!("k{n}");
        test.home.put(&key, value(n as u8, 900)).await.unwrap();
        cached.read(&key).await;
        cached.read(&key).await;
        test.clock.advance(Duration::from_secs(61));
    }
    assert!(disk_usage(&test).await <= limit + 2 * 8192);
}

#[tokio::test]
async fn outdated_part_is_deleted_after_one_head() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    test.home.put("k", "old").await.unwrap();
    cached.read("k").await;
    cached.read("k").await;
    test.home.put("k", "new").await.unwrap();
    let mut seen = test.metrics.snapshot();
    cached.read("k").await;
    assert_eq!(test.requests(&mut seen), (1, 1, 3));
    test.home.put("k", "newer").await.unwrap();
    cached.read("k").await;
    assert_eq!(test.requests(&mut seen), (0, 1, 5));
}

#[tokio::test]
async fn conditional_get_of_value_on_disk_is_not_modified() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    let version = test.home.put("k", "v").await.unwrap();
    for _ in 0..3 {
        cached.read("k").await;
        let result = cached.store.get("k").if_none_match(version.clone()).await.unwrap();
        assert!(matches!(result, GetResult::NotModified), "{result:?}");
    }
}

#[tokio::test]
async fn batch_of_gets_uses_disk() {
    let test = DiskSetup::new();
    let cached = test.open(revalidate());
    test.home.put("k", value(1, 3500)).await.unwrap();
    cached.read("k").await;
    cached.read("k").await;
    let mut seen = test.metrics.snapshot();
    let found = cached.store.get_many(["k", "none"]).await;
    let sizes: Vec<_> =
        found.into_iter().map(|found| found.unwrap().map(|object| object.metadata.size)).collect();
    assert_eq!(sizes, [Some(3500), None]);
    assert_eq!(test.requests(&mut seen), (1, 1, 0));
}

/// Two processes read and write random ranges of a few keys, while parts are damaged, deleted and
/// evicted. Each read must return the current value.
#[tokio::test]
async fn random_reads_through_two_processes_are_current() {
    let mut random = fastrand::Rng::with_seed(leasehold_testkit::effort::seed());
    let test = DiskSetup::new();
    let processes = [(); 2].map(|()| test.open_with_disk(revalidate(), test.disk.clone(), 150 << 10));
    let mut values = vec![Vec::new(); 6];
    for (n, value) in values.iter().enumerate() {
        test.home.put(n.to_string(), value.clone()).await.unwrap();
    }
    for _ in 0..4000 {
        let (n, process) = (random.usize(..values.len()), &processes[random.usize(..2)]);
        let (key, size) = (n.to_string(), values[n].len() as u64);
        match random.u32(..100) {
            0..4 => {
                values[n] = value(random.u8(..), random.usize(..6000));
                let writer = if random.bool() { &process.store } else { &test.home };
                writer.put(key, values[n].clone()).await.unwrap();
            }
            4..8 => {
                let parts = test.stored_parts().await;
                let Some((name, _)) = random.choice(&parts) else { continue };
                let mut part = test.disk.get(name).await.unwrap().unwrap().bytes().await.unwrap().to_vec();
                match random.u32(..3) {
                    _ if part.is_empty() => {}
                    0 => test.disk.delete(name).await.unwrap(),
                    1 => {
                        drop(test.disk.put(name, part[..random.usize(..part.len())].to_vec()).await.unwrap())
                    }
                    _ => {
                        let position = random.usize(..part.len());
                        part[position] = part[position].wrapping_add(random.u8(1..));
                        test.disk.put(name, part).await.unwrap();
                    }
                }
            }
            8..40 => assert_eq!(process.read(&key).await.unwrap(), values[n]),
            _ => {
                let start = random.u64(..=size);
                let end = random.u64(start..=size + 10);
                let expected = &values[n][start as usize..end.min(size) as usize];
                assert_eq!(process.read_range(&key, start..end).await, expected, "{start}..{end} of {size}");
            }
        }
    }
    let stats = processes[0].cache.stats();
    assert!(stats.disk_reads > 100 && stats.disk_evictions > 0 && stats.disk_errors > 0, "{stats:?}");
}

#[tokio::test]
async fn separate_processes_fill_the_disk() {
    let setup = DiskSetup::new();
    setup.home.put("k", vec![7; 2_500]).await.unwrap();
    for (parts, hits) in [(0, 0), (3, 0), (0, 1)] {
        let process = setup.open(Cache::revalidate(MEMORY_BYTES));
        process.read("k").await.unwrap();
        process.store.flush().await.unwrap();
        assert_eq!((process.cache.stats().disk_writes, process.cache.stats().hits), (parts, hits));
    }
}

#[tokio::test]
async fn short_range_saves_no_part_below_the_minimum() {
    let setup = DiskSetup::new();
    setup.home.put("k", vec![7; 2_500]).await.unwrap();
    let process = setup.open(Cache::revalidate(MEMORY_BYTES).min_range_bytes(500));
    for _ in 0..3 {
        process.store.get("k").range(0..100).await.unwrap().unwrap().bytes().await.unwrap();
    }
    assert_eq!(setup.metrics.snapshot().bytes_out, 300);
}

#[tokio::test]
async fn concurrent_readers_share_a_value_that_is_too_large_for_the_memory() {
    let setup = DiskSetup::new();
    setup.home.put("k", vec![7; 10_000]).await.unwrap();
    let process = setup.open(Cache::bounded_staleness(MEMORY_BYTES, AGE));
    let gate = setup.faults.hold(OperationKind::Get);
    let open = async {
        gate.arrived().await;
        gate.open();
    };
    let (values, ()) = tokio::join!(futures_util::future::join_all((0..30).map(|_| process.read("k"))), open);
    assert!(values.iter().all(|value| value.as_ref().is_some_and(|value| value.len() == 10_000)));
    assert_eq!(setup.metrics.snapshot().bytes_out, 10_000);
}
