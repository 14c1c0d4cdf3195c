//! Compares a cell with a compare-and-swap loop and with SlateDB, and measures its memory.
//!
//! ```console
//! cargo bench --manifest-path benches/commits/Cargo.toml --bench cells [memory|rate|sizes]
//! ```

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use leasehold::{
    Bytes, Store,
    coordination::{
        Cell, Lease, Leases, Node, Wait,
        shards::{LeaderCoordinator, Route, ShardRouter},
    },
    object_store::AsObjectStore,
};
use leasehold_bench_commits::{Bucket, serve_if_asked};
use leasehold_benches::{Comparison, Metric, is_selected, on_tasks, print_summary, runtime, scaled};
use slatedb::object_store::{self, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};
use tokio::runtime::Runtime;

const DELAY: Duration = Duration::from_millis(30);
const CLIENTS: usize = 64;

/// A value whose entries have 100 bytes of JSON each.
type Documents = BTreeMap<String, String>;

/// Runs some comparisons, and returns `true` if their goals are met.
type Part = fn(&Runtime) -> bool;

fn main() {
    serve_if_asked();
    let runtime = runtime().unwrap();
    // The peak of the memory must be that of its own part.
    let parts: [(_, Part); 3] = [("memory", memory), ("rate", rate), ("sizes", sizes)];
    let results: Vec<_> =
        parts.iter().filter(|(name, _)| is_selected(name)).map(|(_, run)| run(&runtime)).collect();
    print_summary(!results.contains(&false));
}

fn rate(runtime: &Runtime) -> bool {
    let bucket = runtime.block_on(Bucket::with_delay(DELAY));
    let (_lease, cell) = runtime.block_on(cell(&bucket.delayed, 1));
    let objects: Arc<dyn ObjectStore> = Arc::new(AsObjectStore::new(bucket.delayed.clone()));
    runtime.block_on(objects.put(&"count".into(), "0".into())).unwrap();
    let (cells, swapped) = ([cell], [objects.clone()]);
    // The loop is so slow that it gets fewer updates.
    let swaps = Comparison::new("updates of one value", CLIENTS * 2, CLIENTS)
        .contender("cell", on_tasks(runtime, &cells, update))
        .contender("compare-and-swap", on_tasks(runtime, &swapped, swap))
        .goal("compare-and-swap", Metric::Rate, 30.0)
        .run();
    // SlateDB flushes at an interval. Its best one depends on the delay and on the machine.
    let databases = [1, 5, 30].map(|millis| {
        let settings =
            slatedb::Settings { flush_interval: Some(Duration::from_millis(millis)), ..Default::default() };
        let builder = slatedb::Db::builder(format!("slatedb-{millis}"), objects.clone());
        (
            format!("SlateDB, {millis} ms"),
            [runtime.block_on(builder.with_settings(settings).build()).unwrap()],
        )
    });
    let put = |database: slatedb::Db, _| async move {
        database.put("count", [7; 100]).await.unwrap().await_durable().await.unwrap();
    };
    let mut comparison = Comparison::new("durable writes of one key", CLIENTS * 30, CLIENTS)
        .contender("cell", on_tasks(runtime, &cells, update));
    for (name, database) in &databases {
        comparison =
            comparison.contender(name, on_tasks(runtime, database, put)).goal(name, Metric::Rate, 1.0);
    }
    comparison.run() && swaps
}

/// Compares cells of each size with the puts that they need.
fn sizes(runtime: &Runtime) -> bool {
    let bucket = runtime.block_on(Bucket::with_delay(DELAY));
    for (entries, tasks) in
        [10, 1000, 10_000].into_iter().flat_map(|entries| [(entries, 1), (entries, CLIENTS)])
    {
        let (_lease, cell) = runtime.block_on(cell(&bucket.delayed, entries));
        let stores = [(bucket.delayed.clone(), Bytes::from(vec![7; entries * 100]))];
        let put =
            |(store, value): (Store, Bytes), _| async move { drop(store.put("plain", value).await.unwrap()) };
        let mut puts = on_tasks(runtime, &stores, put);
        Comparison::new(format!("updates of {} kB", entries / 10), tasks * 8, tasks)
            .contender("cell", on_tasks(runtime, &[cell], update))
            .contender("one put for all clients", |operations, tasks| puts(operations / tasks, 1))
            .run();
    }
    true
}

/// Writes a million cells of 1 kB through a router with the default limit.
fn memory(runtime: &Runtime) -> bool {
    const LIMIT_KIB: f64 = 256.0 * 1024.0;
    runtime.block_on(async {
        let bucket = Bucket::start().await;
        let shards = LeaderCoordinator::join(bucket.direct.clone(), Node::new("node").unwrap(), 256);
        let router =
            ShardRouter::start(shards.await.unwrap(), bucket.direct.namespace("cells").unwrap()).await;
        let write = async |number| {
            let name = format!("tenant-{number}");
            let Ok(Route::Local(shard)) = router.route(&name, Wait::Forever).await else {
                panic!("no owner")
            };
            shard.cell::<Documents>(name).unwrap().update(|it| *it = documents(10)).await.unwrap();
        };
        stream::iter(0..scaled(1_000_000)).for_each_concurrent(CLIENTS, write).await;
    });
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let ratio = peak.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / LIMIT_KIB;
    println!("peak memory of the process after a million cells: {ratio:.2} times the limit");
    ratio <= 1.25
}

fn documents(entries: usize) -> Documents {
    (0..entries).map(|number| (format!("{number:08}"), "x".repeat(86))).collect()
}

async fn cell(store: &Store, entries: usize) -> (Lease, Cell<Documents>) {
    let (leases, name) =
        (Leases::connect(store.clone(), Node::new("node").unwrap()), fastrand::u64(..).to_string());
    let lease = leases.await.unwrap().acquire(&name).await.unwrap();
    let cell = lease.fenced(store.clone()).cell::<Documents>(name).unwrap();
    cell.update(move |it| *it = documents(entries)).await.unwrap();
    (lease, cell)
}

async fn update(cell: Cell<Documents>, _task: usize) {
    cell.update(|it| it.insert("00000000".into(), format!("{:086}", fastrand::u64(..)))).await.unwrap();
}

async fn swap(objects: Arc<dyn ObjectStore>, _task: usize) {
    loop {
        let object = objects.get(&"count".into()).await.unwrap();
        let version = UpdateVersion { e_tag: object.meta.e_tag.clone(), version: None };
        let count: u64 = str::from_utf8(&object.bytes().await.unwrap()).unwrap().parse().unwrap();
        let next = (count + 1).to_string().into();
        match objects.put_opts(&"count".into(), next, PutMode::Update(version).into()).await {
            Err(object_store::Error::Precondition { .. }) => {}
            result => return drop(result.unwrap()),
        }
    }
}
