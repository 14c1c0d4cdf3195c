//! Measures the cost of a free lease, and of planning the assignment of shards.
//!
//! ```console
//! cargo bench --manifest-path benches/Cargo.toml --bench coordination
//! ```
//!
//! The variable `MEMORY_DIR` selects the parent of the directory that is used, by default
//! `/dev/shm`.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{hint::black_box, path::Path};

use leasehold::{
    Store,
    coordination::{
        Leases, Node, NodeName, Token,
        shards::{Candidate, PlanOptions, ShardId, ShardMap, plan},
    },
    fs::Fs,
    layers::{Metrics, OperationKind},
    memory::Memory,
};
use leasehold_benches::{Comparison, directory_from_env, runtime};
use tokio::runtime::Runtime;

fn main() {
    let runtime = runtime().unwrap();
    let parent = directory_from_env("MEMORY_DIR", "/dev/shm");
    let directory = tempfile::Builder::new().prefix("leasehold-bench-").tempdir_in(parent).unwrap();
    let (memory_metrics, directory_metrics) = (Metrics::new(), Metrics::new());
    let memory_leases = connect(&runtime, Store::new(Memory::new()).layer(memory_metrics.clone()));
    let directory_store = open(&runtime, directory.path()).layer(directory_metrics.clone());
    let directory_leases = connect(&runtime, directory_store);
    println!("requests for the first check of a store: {}", memory_metrics.snapshot().total());
    Comparison::new("acquire and release a free lease", 2_000, 1)
        .contender("directory, not durable", |operations, _| {
            acquire_and_release(&runtime, &directory_leases, operations)
        })
        .contender("memory", |operations, _| acquire_and_release(&runtime, &memory_leases, operations))
        .run();
    println!("  goal: less than 100 µs of CPU time for each operation");
    for (name, leases, metrics) in
        [("memory", &memory_leases, &memory_metrics), ("directory", &directory_leases, &directory_metrics)]
    {
        let before = metrics.snapshot();
        acquire_and_release(&runtime, leases, 1);
        let difference = metrics.snapshot().since(&before);
        let (gets, puts) = (difference.requests(OperationKind::Get), difference.requests(OperationKind::Put));
        println!("  requests for one lease, {name}: {gets} gets, {puts} puts");
    }
    plan_shards();
}

fn open(runtime: &Runtime, path: &Path) -> Store {
    Store::new(runtime.block_on(async { Fs::open(path).create(true).durable(false).await }).unwrap())
}

fn connect(runtime: &Runtime, store: Store) -> Leases {
    runtime.block_on(Leases::connect(store, Node::new("bench").unwrap())).unwrap()
}

fn acquire_and_release(runtime: &Runtime, leases: &Leases, operations: usize) {
    runtime.block_on(async {
        for _ in 0..operations {
            let lease = leases.acquire("free").try_now().await.unwrap().unwrap();
            lease.release().await.unwrap();
        }
    });
}

/// Measures only the computation of a plan. It uses no store and one thread.
fn plan_shards() {
    let nodes = |count: usize| -> Vec<Candidate> {
        (0..count).map(|number| Candidate::new(NodeName::new(format!("node-{number}")).unwrap())).collect()
    };
    let options = PlanOptions::default();
    let unassigned = ShardMap::new(Token::new(1), (0..10_000).map(ShardId::new)).unwrap();
    let assigned = unassigned.apply(&plan(&unassigned, &nodes(100), &options)).unwrap();
    let work = |map: &ShardMap, count: usize| {
        let (map, nodes, options) = (map.clone(), nodes(count), options.clone());
        move |operations: usize, _: usize| {
            for _ in 0..operations {
                black_box(plan(black_box(&map), &nodes, &options));
            }
        }
    };
    Comparison::new("plan 10,000 shards on 100 nodes", 20, 1)
        .contender("first assignment", work(&unassigned, 100))
        .contender("one node joined", work(&assigned, 101))
        .contender("one node left", work(&assigned, 99))
        .contender("no change", work(&assigned, 100))
        .run();
    println!("  goal: less than 50,000 µs of CPU time for each plan");
    println!("  size of the shard map: {} bytes", assigned.encode().len());
}
