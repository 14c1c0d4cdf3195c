//! The time and the requests of a mirror on slow or silent buckets, in simulated time.

use std::time::Duration;

use futures_util::{
    FutureExt,
    future::join_all,
    stream::{self, StreamExt},
};
use leasehold_conformance::ContentVersions;
use leasehold_core::{
    Body, BoxStream, Bytes, Capabilities, Capability, Clock, Entry, Environment, GetOptions, GetResult, Key,
    ListOptions, Metadata, PutOptions, Result, StorageAdapter, Store, SystemClock, Version, async_trait,
};
use leasehold_layers::{Batch, FaultInjection, Metrics, OperationKind};
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks, TestClock};
use tokio::time::{Instant, sleep};

use super::{memory, mirror, open, text, trashed_texts};
use crate::{Geo, Route};

const LATENCY: Duration = Duration::from_millis(30);
const SECOND: Duration = Duration::from_secs(1);
/// The latency of a store that does not respond.
const SILENT: Duration = Duration::from_secs(3600);

/// Returns a clock that is ahead of the stores, so that all writes seem to be old.
fn environment() -> Environment {
    TestClock::paused().starting_at(SystemClock.wall() + 3600 * SECOND).environment()
}

fn bucket() -> Store {
    Store::new(ContentVersions::new(Memory::new())).with_environment(environment())
}

fn slow(store: &Store, latency: Duration) -> Store {
    store.clone().layer(FaultInjection::new().with_environment(environment()).latency(latency))
}

fn time(work: impl Future) -> impl Future<Output = Duration> {
    let start = Instant::now();
    Box::pin(work).map(move |_| start.elapsed())
}

async fn fill(store: &Store, keys: usize) {
    assert!(store.put_many((0..keys).map(|key| (format!("k/{key}"), "v"))).await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn first_write_of_a_process_takes_nine_round_trips() {
    let (primary, replica, calls) = (bucket(), bucket(), Metrics::new());
    primary.put("k", "0").await.unwrap();
    open(&primary, &replica).await.run().await.unwrap();
    let process = async |values: &[&'static str]| {
        let mirror = open(&slow(&primary, LATENCY), &slow(&replica, LATENCY).layer(calls.clone())).await;
        for value in values {
            mirror.store().put("k", *value).await.unwrap();
        }
        mirror.store().flush().await.unwrap();
    };
    assert_eq!(time(process(&["1"])).await, 9 * LATENCY);
    // As for a short lock, the writes during the check of the primary are copied together.
    assert_eq!(time(process(&["2", "3", "4"])).await, 10 * LATENCY);
    assert_eq!(calls.snapshot().requests(OperationKind::Put), 2);
    assert_eq!(text(&replica, "k").await.unwrap(), "4");
}

/// A store that declares itself a bucket.
struct SinglePuts(Store);

impl Hooks for SinglePuts {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities().without(Capability::AtomicBatch).with_single_puts()
    }
}

#[tokio::test(start_paused = true)]
async fn verify_notices_lost_attributes_of_files() {
    let (primary, stored, calls) = (bucket(), bucket(), Metrics::new());
    // Without times, the lists show no trace of the change below.
    let replica = Store::new(Hooked(WithoutTimes(stored.clone()))).with_environment(environment());
    fill(&primary, 100).await;
    let mirror = open(&primary.layer(calls.clone()), &replica).await;
    mirror.run().await.unwrap();
    stored.put("k/1", "v").await.unwrap();
    let before = calls.snapshot();
    let check = mirror.verify().await.unwrap();
    assert_eq!((check.compared, &*check.keys), (100, &[Key::new("k/1").unwrap()][..]));
    assert!(calls.snapshot().since(&before).total() < 5, "the primary can be a bucket");
}

/// A store that reports no times, and has no atomic batches, like a directory.
struct WithoutTimes(Store);

#[async_trait]
impl Hooks for WithoutTimes {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities().without(Capability::AtomicBatch)
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let mut metadata = self.inner().head(key).await?;
        metadata.iter_mut().for_each(|metadata| metadata.modified = None);
        Ok(metadata)
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let without_time = |mut entry: Entry| {
            entry.metadata.modified = None;
            entry
        };
        self.inner().list(options).map(move |entry| entry.map(without_time)).boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn verify_of_unchanged_keys_needs_only_lists() {
    let (primary, stored, calls) = (bucket(), bucket(), Metrics::new());
    fill(&primary, 2_000).await;
    let replica = Store::new(Hooked(SinglePuts(stored.clone()))).with_environment(environment());
    let mirror = open(&primary.clone().layer(calls.clone()), &replica.layer(calls.clone())).await;
    mirror.run().await.unwrap();
    let before = calls.snapshot();
    let check = mirror.verify().await.unwrap();
    // Two lists, the report of the sync, and its index.
    assert_eq!((check.compared, check.different, calls.snapshot().since(&before).total()), (2_000, 0, 4));

    primary.put("k/1", "new").await.unwrap();
    primary.delete("k/2").await.unwrap();
    stored.put("k/3", "foreign").await.unwrap();
    stored.delete("k/4").await.unwrap();
    assert_eq!(mirror.verify().await.unwrap().different, 4);
}

#[tokio::test(start_paused = true)]
async fn versions_show_a_write_between_two_deletes() {
    let (mirror, key) = (open(&bucket(), &bucket()).await, Key::new("busy").unwrap());
    let mut seen = vec![mirror.versions(&key).await];
    for _ in 0..2 {
        mirror.store().put(&key, "1").await.unwrap();
        mirror.store().flush().await.unwrap();
        mirror.store().delete(&key).await.unwrap();
        mirror.store().flush().await.unwrap();
        let versions = mirror.versions(&key).await;
        assert!(!seen.contains(&versions) && mirror.versions(&key).await == versions, "{seen:?}");
        seen.push(versions);
    }
}

#[tokio::test(start_paused = true)]
async fn silent_stores_delay_a_start_by_one_read_timeout() {
    let [a, b, c] = [(); 3].map(|()| bucket());
    mirror(&a, &[&b, &c]).open().await.unwrap();
    let start = Instant::now();
    let opened = mirror(&a, &[&slow(&b, 10 * SECOND), &slow(&c, SILENT)]).open().await.unwrap();
    assert_eq!(start.elapsed(), 2 * SECOND);
    // A replica that was only slow is used later.
    opened.store().put("k", "v").await.unwrap();
    sleep(600 * SECOND).await;
    assert_eq!(text(&b, "k").await.unwrap(), "v");

    let [eu, us, asia] = [(); 3].map(|()| bucket());
    let open = async |latency| {
        let geo = Geo::at("us").region("eu", slow(&eu, latency)).region("us", us.clone());
        geo.region("asia", slow(&asia, latency)).read_timeout(SECOND).open().await.unwrap()
    };
    // New regions need all stores, however slow they are.
    Box::pin(open(10 * SECOND)).await;
    assert_eq!(time(open(SILENT)).await, SECOND);
}

#[tokio::test(start_paused = true)]
async fn flush_waits_once_for_a_silent_replica() {
    let (faults, silent) = (FaultInjection::new(), bucket());
    let mirror = mirror(&bucket(), &[&bucket(), &silent.clone().layer(faults.clone())]).write_quorum(1);
    let mirror = mirror.open().await.unwrap();
    mirror.run().await.unwrap();
    let gates = [(); 2].map(|()| faults.hold(OperationKind::Head));
    for key in ["a", "b"] {
        mirror.store().put(key, "v").await.unwrap();
        assert_eq!(time(mirror.store().flush()).await, 5 * SECOND);
        assert_eq!(time(mirror.store().flush()).await, Duration::ZERO);
        assert!(!mirror.is_copying());
    }
    gates.iter().for_each(|gate| gate.open());
    sleep(SECOND).await;
    assert_eq!(text(&silent, "b").await.unwrap(), "v");
}

#[tokio::test(start_paused = true)]
async fn large_delete_reaches_a_slow_replica_without_trash() {
    // In tests, a process remembers only 1,000 keys.
    const KEYS: usize = 2_500;
    let (primary, replica) = (bucket(), bucket());
    fill(&primary, KEYS).await;
    open(&primary, &replica).await.run().await.unwrap();
    let mirror = open(&primary, &slow(&replica, 10 * LATENCY)).await;
    assert_eq!(mirror.store().delete_prefix("k/").await.unwrap(), KEYS as u64);
    assert!(time(mirror.store().flush()).await > 10 * SECOND && mirror.is_copying());
    drop(mirror);
    let mirror = open(&primary, &replica).await;
    assert_eq!((mirror.run().await.unwrap().deleted, trashed_texts(&mirror).await.len()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn large_delete_ends_while_puts_fill_the_backlog() {
    let (primary, replica) = (bucket(), bucket());
    fill(&primary, 100).await;
    let mirror = open(&primary, &slow(&replica, 10 * LATENCY)).await;
    let write = async {
        for number in 0..100_000 {
            mirror.store().put(format!("new/{number}"), "v").await.unwrap();
            sleep(SECOND / 1000).await;
        }
    };
    let delete = async {
        sleep(5 * SECOND).await;
        mirror.store().delete_prefix("k/").await.unwrap()
    };
    tokio::select! {
        () = write => panic!("the delete still waits"),
        deleted = delete => assert_eq!(deleted, 100),
    }
}

#[tokio::test(start_paused = true)]
async fn large_delete_waits_once_for_a_silent_replica() {
    let (primary, replica) = (bucket(), bucket());
    fill(&primary, 4_000).await;
    open(&primary, &replica).await;
    let mirror = open(&primary, &slow(&replica, SILENT)).await;
    assert_eq!(time(mirror.store().delete_prefix("k/")).await, 5 * SECOND);
    assert!(primary.list("k/").await.unwrap().is_empty());
}

/// A store that returns the value of the key `large` at one byte per second.
struct SlowBody(Store);

#[async_trait]
impl Hooks for SlowBody {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut result = self.inner().get(key, options).await?;
        if let (GetResult::Found(object), "large") = (&mut result, key.as_str()) {
            let chunks = stream::iter(0..object.metadata.size).then(|_| sleep(SECOND));
            let chunks = chunks.map(|()| Ok(Bytes::from("x")));
            object.body = Body::from_stream(chunks.boxed(), Some(object.metadata.size));
        }
        Ok(result)
    }
}

#[tokio::test(start_paused = true)]
async fn flush_waits_while_a_large_value_is_sent() {
    let (primary, replica) =
        (Store::new(Hooked(SlowBody(memory()))).with_environment(environment()), bucket());
    let mirror = open(&primary, &replica).await;
    mirror.store().put("large", "x".repeat(20)).await.unwrap();
    assert_eq!(time(mirror.store().flush()).await, 20 * SECOND);
    assert_eq!(text(&replica, "large").await.unwrap().len(), 20);
}

/// Returns a route with a database for `db/**`, and `bucket` for the other keys.
async fn route(database: Store, bucket: Store) -> Store {
    Route::new(Store::new(Hooked(SinglePuts(bucket)))).keys("db/**", database).unwrap().open().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn verify_of_a_route_without_files_reads_no_key() {
    let (primary, calls) = (bucket(), Metrics::new());
    fill(&primary.namespace("db").unwrap(), 150).await;
    fill(&primary, 150).await;
    let replica = route(memory(), bucket()).await.with_environment(environment()).layer(calls.clone());
    let mirror = open(&primary, &replica).await;
    mirror.run().await.unwrap();
    let before = calls.snapshot();
    assert_eq!(mirror.verify().await.unwrap().compared, 300);
    assert!(calls.snapshot().since(&before).total() < 20);
}

#[tokio::test(start_paused = true)]
async fn slow_bucket_of_a_route_delays_no_batch_of_its_database() {
    let calls = Metrics::new();
    let route = route(slow(&memory(), LATENCY).layer(calls.clone()), slow(&bucket(), 10 * SECOND)).await;
    let store = route.layer(Metrics::new()).layer(Batch::group_commit().with_environment(environment()));
    let write = async |key: String| {
        let put = time(async { store.put(&key, "v").await.unwrap() }).await;
        put.max(time(async { store.delete(&key).await.unwrap() }).await)
    };
    let before = calls.snapshot();
    let times = join_all((0..100).flat_map(|it| [format!("{it}"), format!("db/{it}")]).map(write)).await;
    assert!(times.iter().skip(1).step_by(2).all(|time| *time <= 2 * LATENCY), "{times:?}");
    assert!(calls.snapshot().since(&before).total() < 10, "the database has no group commit");
}

/// A replica behind a link of 8 Mbit/s, whose adapter reads each value before it sends it.
struct SlowLink(Store);

#[async_trait]
impl Hooks for SlowLink {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let bytes = body.bytes().await?;
        sleep(if key.as_str() == "lost" { SILENT } else { Duration::from_micros(bytes.len() as u64) }).await;
        self.inner().put(key, bytes.into(), options).await
    }
}

#[tokio::test(start_paused = true)]
async fn flush_waits_while_an_upload_can_be_making_progress() {
    let replica = bucket();
    let mirror = open(&bucket(), &Store::new(Hooked(SlowLink(replica.clone())))).await;
    let write = async |key: &str, bytes: usize| {
        mirror.store().put(key, vec![7; bytes]).await.unwrap();
        time(mirror.store().flush()).await
    };
    assert!(write("large", 12_000_000).await < 13 * SECOND);
    assert_eq!(replica.head("large").await.unwrap().unwrap().size, 12_000_000);
    assert!(write("lost", 1 << 20).await < 14 * SECOND);
}

/// A replica that takes a part of a large value each second, for this many seconds, and then hangs.
#[derive(Debug)]
struct Stalling(Store, u32);

#[async_trait]
impl Hooks for Stalling {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let Some(progress) = &options.progress else { return self.inner().put(key, body, options).await };
        for _ in 0..self.1 {
            sleep(SECOND).await;
            progress.report();
        }
        std::future::pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn flush_ends_15_seconds_after_the_last_reported_progress() {
    for seconds in [30, 300] {
        let mirror = open(&bucket(), &Store::new(Hooked(Stalling(bucket(), seconds)))).await;
        mirror.store().put("large", vec![7; 7_000_000]).await.unwrap();
        assert_eq!(time(mirror.store().flush()).await.as_secs(), u64::from(seconds) + 15);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_replica_receives_two_large_values_at_a_time() {
    let (replica, value) = (bucket(), Bytes::from(vec![0; 50 << 20]));
    let mirror = open(&memory(), &slow(&replica, SECOND)).await;
    for key in ["large/1", "large/2", "large/3"] {
        mirror.store().put(key, value.clone()).await.unwrap();
    }
    while replica.list("large/").await.unwrap().is_empty() {
        sleep(LATENCY).await;
    }
    assert_eq!(replica.list("large/").await.unwrap().len(), 2);
    mirror.store().flush().await.unwrap();
    assert_eq!(replica.list("large/").await.unwrap().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn awaited_copy_does_not_wait_behind_large_ones() {
    let (replica, value) = (slow(&bucket(), SECOND), Bytes::from(vec![0; 50 << 20]));
    let mirror = mirror(&memory(), &[&replica]).wait_for_copies().open().await.unwrap();
    mirror.store().put("first", "opens the guard").await.unwrap();
    let put = |key| time(mirror.store().put(key, value.clone()).into_future());
    assert_eq!(join_all(["a", "b", "c"].map(put)).await, [2 * SECOND; 3]);
}

/// A replica that lists no key below `t/` while it has the key `t`.
#[derive(Debug)]
struct Hiding(Store);

#[async_trait]
impl Hooks for Hiding {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let hides = self.0.head("t").now_or_never().unwrap().unwrap().is_some();
        let is_listed = move |entry: &Result<Entry>| !hides || !entry.as_ref().unwrap().key.starts_with("t/");
        self.inner().list(options).filter(move |entry| std::future::ready(is_listed(entry))).boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn sync_removes_a_tombstone_that_hides_copies() {
    let replica = Store::new(Hooked(Hiding(memory())));
    let mirror = open(&memory(), &replica).await;
    for key in ["t", "t/1"] {
        mirror.store().put(key, "v").await.unwrap();
    }
    mirror.store().delete("t").await.unwrap();
    mirror.store().flush().await.unwrap();
    assert!(replica.list("t/").await.unwrap().is_empty());
    mirror.run().await.unwrap();
    assert_eq!(replica.list("t/").await.unwrap().len(), 1);
}
