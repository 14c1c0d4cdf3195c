//! Compares logs with raw requests, SlateDB and okaywal.
//!
//! ```console
//! cargo bench --manifest-path benches/commits/Cargo.toml --bench log [latency|rate|bytes|directory|length]
//! ```

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use leasehold::{
    Bytes, Store,
    coordination::Token,
    fs::Fs,
    log::{Log, Message, Position, Writer},
    object_store::AsObjectStore,
};
use leasehold_bench_commits::{Bucket, serve_if_asked};
use leasehold_benches::{
    Comparison, Metric, is_selected, on_tasks, on_threads, print_summary, runtime, scaled,
};
use tokio::runtime::Runtime;

static VALUE: [u8; 1024] = [7; 1024];
/// The number of messages that fill a slot.
const FULL_SLOT: usize = 940;

/// Runs some comparisons, and returns `true` if their goals are met.
type Part = fn(&Runtime) -> bool;

fn main() {
    serve_if_asked();
    let runtime = runtime().unwrap();
    let parts: [(_, Part); 5] = [
        ("length", length),
        ("latency", latency),
        ("rate", rate),
        ("bytes", bytes),
        ("directory", directory),
    ];
    let results: Vec<_> =
        parts.iter().filter(|(name, _)| is_selected(name)).map(|(_, run)| run(&runtime)).collect();
    print_summary(!results.contains(&false));
}

fn latency(runtime: &Runtime) -> bool {
    let bucket = runtime.block_on(Bucket::start());
    let stores = [bucket.delayed.clone()];
    let put_and_get = |store: Store, _| async move {
        put(store.clone(), Bytes::from_static(&VALUE)).await;
        store.get("root").await.unwrap();
    };
    let exclusive = Comparison::new("append 1 KiB, exclusive", 40, 1)
        .contender("log", on_tasks(runtime, &[runtime.block_on(exclusive(&stores[0]))], append))
        .contender("put", on_tasks(runtime, &stores, |store, _| put(store, Bytes::from_static(&VALUE))))
        .goal("put", Metric::Rate, 1.0 / 1.15)
        .run();
    let shared = Comparison::new("append 1 KiB, shared", 20, 1)
        .contender("log", on_tasks(runtime, &runtime.block_on(shared(&stores[0], 1)), append))
        .contender("put and get", on_tasks(runtime, &stores, put_and_get))
        .goal("put and get", Metric::Rate, 1.0 / 1.15)
        .run();
    exclusive && shared
}

fn rate(runtime: &Runtime) -> bool {
    let bucket = runtime.block_on(Bucket::start());
    let store = &bucket.delayed;
    // SlateDB flushes at an interval. Its best one depends on the delay and on the machine.
    let databases = [1, 5, 25].map(|millis| {
        let settings =
            slatedb::Settings { flush_interval: Some(Duration::from_millis(millis)), ..Default::default() };
        let builder =
            slatedb::Db::builder(format!("slatedb-{millis}"), Arc::new(AsObjectStore::new(store.clone())));
        (
            format!("SlateDB, {millis} ms"),
            [runtime.block_on(builder.with_settings(settings).build()).unwrap()],
        )
    });
    let put = |database: slatedb::Db, _| async move {
        let write = database.put(fastrand::u64(..).to_be_bytes(), VALUE).await.unwrap();
        write.await_durable().await.unwrap();
    };
    let (exclusive, shared) = runtime.block_on(async { ([exclusive(store).await], shared(store, 4).await) });
    let mut comparison = Comparison::new("durable writes of 1 KiB", 256 * 10, 256)
        .contender("exclusive log", on_tasks(runtime, &exclusive, append))
        .contender("shared log, 4 writers", on_tasks(runtime, &shared, append));
    for (name, database) in &databases {
        comparison =
            comparison.contender(name, on_tasks(runtime, database, put)).goal(name, Metric::Rate, 1.0);
    }
    comparison.run()
}

fn bytes(runtime: &Runtime) -> bool {
    // A writer starts to compact after 256 slots.
    let results = [
        write_slots(runtime, "full slots", 240, 0.8),
        write_slots(runtime, "full slots, with compaction", 264, 0.3),
        read(runtime),
    ];
    !results.contains(&false)
}

fn write_slots(runtime: &Runtime, name: &str, slots: usize, goal: f64) -> bool {
    let bucket = runtime.block_on(Bucket::start());
    let (store, value) = (&bucket.delayed, Bytes::from(VALUE.repeat(FULL_SLOT)));
    let mut prepared = Vec::from_iter((0..8).map(|_| runtime.block_on(exclusive(store))));
    let appends = |slots, tasks| {
        runtime.block_on(async {
            let writer = if let Some(writer) = prepared.pop() { writer } else { exclusive(store).await };
            let append = async |_| _ = writer.append_all(messages(FULL_SLOT)).await.unwrap();
            stream::iter(0..slots).for_each_concurrent(2 * tasks, append).await;
            // This waits for the compaction.
            Arc::into_inner(writer).unwrap().close().await;
        });
    };
    let puts = |slots, tasks| {
        runtime.block_on(
            stream::iter(0..slots).for_each_concurrent(tasks, |_| put(store.clone(), value.clone())),
        );
    };
    Comparison::new(name, slots, 8)
        .contender("log", appends)
        .contender("puts", puts)
        .goal("puts", Metric::Rate, goal)
        .run()
}

fn read(runtime: &Runtime) -> bool {
    let slots = scaled(256);
    let bucket = runtime.block_on(Bucket::start());
    let (log, keys) = runtime.block_on(async {
        let (log, store) = (Log::create(&bucket.direct, "read").await.unwrap(), &bucket.delayed);
        fill(&log, slots * FULL_SLOT, VALUE.len()).await;
        log.compact().await.unwrap();
        let segments = store.list("_cluster/logs/read/0/0/segments/").await.unwrap();
        (Log::open(store, "read").await.unwrap(), segments)
    });
    let get_all = || async {
        for entry in &keys {
            bucket.delayed.get(&entry.key).await.unwrap().unwrap().bytes().await.unwrap();
        }
    };
    Comparison::new("read segments", slots, 1)
        .contender("log", |_, _| assert_eq!(runtime.block_on(count(&log)), slots * FULL_SLOT))
        .contender("gets", |_, _| runtime.block_on(get_all()))
        .goal("gets", Metric::Rate, 0.7)
        .run()
}

fn directory(runtime: &Runtime) -> bool {
    let directories = [(); 2].map(|()| tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
    let writer = runtime.block_on(async {
        exclusive(&Store::new(Fs::open(directories[0].path()).create(true).await.unwrap())).await
    });
    let wal = okaywal::WriteAheadLog::recover(directories[1].path(), okaywal::LogVoid).unwrap();
    let commit = |_| {
        let mut entry = wal.begin_entry().unwrap();
        entry.write_chunk(&VALUE).unwrap();
        entry.commit().unwrap();
    };
    Comparison::new("durable writes of 1 KiB to a directory", 256 * 100, 256)
        .contender("log", on_tasks(runtime, &[writer], append))
        .contender("okaywal", |operations, threads| on_threads(operations, threads, commit))
        .goal("okaywal", Metric::Rate, 0.15)
        .run()
}

/// Prints the memory that writing and reading a long log needs, and compares seeks.
fn length(runtime: &Runtime) -> bool {
    let bucket = runtime.block_on(Bucket::start());
    let [short, long] = [100_000, 10_000_000].map(scaled).map(|length| {
        runtime.block_on(async {
            let log = Log::create(&bucket.direct, &length.to_string()).await.unwrap();
            fill(&log, length, 16).await;
            log.compact().await.unwrap();
            assert_eq!(count(&log).await, length);
        });
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("unknown");
        println!("peak memory after {length} messages: {}", peak.trim());
        [(bucket.delayed.clone(), length as u64)]
    });
    let seek = |(store, length): (Store, u64), _| async move {
        let log = Log::open(&store, &length.to_string()).await.unwrap();
        log.read(Position::new(0, 0, fastrand::u64(..length))).next().await.unwrap().unwrap();
    };
    Comparison::new("open and seek", 4, 1)
        .contender("10,000,000 messages", on_tasks(runtime, &long, seek))
        .contender("100,000 messages", on_tasks(runtime, &short, seek))
        .run()
}

async fn exclusive(store: &Store) -> Arc<Writer> {
    let log = Log::create(store, &random_name()).exclusive().await.unwrap();
    Arc::new(log.take_over(0, Token::new(1)).await.unwrap())
}

async fn shared(store: &Store, writers: usize) -> Vec<Arc<Writer>> {
    let log = Log::create(store, &random_name()).await.unwrap();
    (0..writers).map(|_| Arc::new(log.writer())).collect()
}

async fn append(writer: Arc<Writer>, _task: usize) {
    writer.append(Message::new(&VALUE[..])).await.unwrap();
}

async fn put(store: Store, value: Bytes) {
    store.put(random_name(), value).if_absent().await.unwrap();
}

/// Appends `count` messages of `bytes` bytes each.
async fn fill(log: &Log, count: usize, bytes: usize) {
    let writer = log.writer();
    for start in (0..count).step_by(FULL_SLOT) {
        let messages = (start..count).take(FULL_SLOT).map(|_| Message::new(&VALUE[..bytes]));
        writer.append_all(messages).await.unwrap();
    }
    writer.close().await;
}

async fn count(log: &Log) -> usize {
    let (mut reader, mut count) = (log.read_all(), 0);
    while reader.next().await.unwrap().is_some() {
        count += 1;
    }
    count
}

fn messages(count: usize) -> impl Iterator<Item = Message> {
    (0..count).map(|_| Message::new(&VALUE[..]))
}

fn random_name() -> String {
    format!("{:016x}", fastrand::u64(..))
}
