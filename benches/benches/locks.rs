//! Compares locks and compare-and-swap on a durable directory with etcd.
//!
//! ```console
//! cargo bench --manifest-path benches/Cargo.toml --bench locks
//! ```
//!
//! If etcd is not installed, only Leasehold is measured. The variable `DISK_DIR` selects the
//! directory in which both store their data, by default the current directory.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{cell::RefCell, path::Path};

use futures_util::future::{join_all, try_join_all};
use leasehold::{
    Bytes, Change, Key, Store,
    coordination::{Counter, Locks, Node},
    fs::Fs,
    layers::{Metrics, OperationKind},
};
use leasehold_benches::{
    Comparison, Metric, directory_from_env,
    etcd::{EtcdClient, EtcdServer},
    on_tasks, runtime,
};
use tokio::runtime::Runtime;

/// The number of concurrent clients of a contended key.
const CLIENTS: usize = 8;

/// The number of tasks that share a client. With etcd, each needs its own session.
const TASKS: usize = 32;

/// The clients of etcd, or `None` if it is not installed.
type EtcdClients = RefCell<Option<Vec<EtcdClient>>>;

fn main() {
    let runtime = runtime().unwrap();
    let parent = directory_from_env("DISK_DIR", ".");
    let directory = tempfile::Builder::new().prefix("leasehold-bench-").tempdir_in(parent).unwrap();
    let etcd = EtcdServer::start(&directory.path().join("etcd")).unwrap();
    let etcd_clients = etcd.as_ref().map(|etcd| {
        runtime.block_on(async { try_join_all((0..TASKS).map(|_| etcd.connect())).await.unwrap() })
    });
    if etcd_clients.is_none() {
        println!("etcd is not installed; only Leasehold is measured");
    }
    let etcd_clients = RefCell::new(etcd_clients);
    let metrics = Metrics::new();
    let store = open(&runtime, &directory.path().join("leasehold")).layer(metrics.clone());
    let locks: Vec<Locks> = (0..CLIENTS).map(|number| connect(&runtime, &store, number)).collect();

    free_lock(&runtime, &locks[0], &etcd_clients);
    print_requests(&runtime, &locks[0], &metrics);
    contended_lock(&runtime, &locks, &etcd_clients);
    contended_lock(&runtime, &vec![locks[0].clone(); TASKS], &etcd_clients);
    contended_counter(&runtime, &store, &etcd_clients);
    increments(&runtime, &store);
}

fn open(runtime: &Runtime, path: &Path) -> Store {
    Store::new(runtime.block_on(Fs::open(path).create(true).into_future()).unwrap())
}

fn connect(runtime: &Runtime, store: &Store, number: usize) -> Locks {
    let node = Node::new(format!("node-{number}")).unwrap();
    runtime.block_on(Locks::connect(store.clone(), node).into_future()).unwrap()
}

/// Compares acquiring and releasing a lock that no other client uses.
fn free_lock(runtime: &Runtime, locks: &Locks, etcd_clients: &EtcdClients) {
    let leasehold = |operations: usize, _: usize| {
        runtime.block_on(async {
            for _ in 0..operations {
                let lock = locks.exclusive("free").try_now().await.unwrap().unwrap();
                lock.release().await.unwrap();
            }
        });
    };
    let etcd = |operations: usize, _: usize| {
        let mut clients = etcd_clients.borrow_mut();
        let client = &mut clients.as_mut().unwrap()[0];
        runtime.block_on(async {
            for _ in 0..operations {
                let key = client.lock("free").await.unwrap();
                client.unlock(key).await.unwrap();
            }
        });
    };
    let comparison =
        Comparison::new("acquire and release a free lock", 200, 1).contender("leasehold", leasehold);
    run_with_etcd(comparison, etcd_clients, etcd, 1.0);
}

/// Prints the number of requests for acquiring and releasing a free lock.
fn print_requests(runtime: &Runtime, locks: &Locks, metrics: &Metrics) {
    let before = metrics.snapshot();
    runtime.block_on(async {
        locks.exclusive("free").await.unwrap().release().await.unwrap();
    });
    let difference = metrics.snapshot().since(&before);
    let (gets, puts) = (difference.requests(OperationKind::Get), difference.requests(OperationKind::Put));
    println!("  requests for one lock: {gets} gets, {puts} puts");
}

/// Compares acquiring and releasing a lock for which several clients wait.
fn contended_lock(runtime: &Runtime, locks: &[Locks], etcd_clients: &EtcdClients) {
    let leasehold = |fair: bool| {
        move |operations: usize, tasks: usize| {
            let tasks = locks.iter().map(|locks| async move {
                for _ in 0..operations / tasks {
                    let mut request = locks.exclusive("contended");
                    if fair {
                        request = request.fair();
                    }
                    request.await.unwrap().release().await.unwrap();
                }
            });
            runtime.block_on(join_all(tasks));
        }
    };
    let etcd = |operations: usize, tasks: usize| {
        let mut clients = etcd_clients.borrow_mut();
        let tasks = clients.as_mut().unwrap()[..tasks].iter_mut().map(|client| async move {
            for _ in 0..operations / tasks {
                let key = client.lock("contended").await.unwrap();
                client.unlock(key).await.unwrap();
            }
        });
        runtime.block_on(join_all(tasks));
    };
    let comparison = Comparison::new("acquire and release a contended lock", 384, locks.len())
        .contender("leasehold, fair", leasehold(true))
        .contender("leasehold", leasehold(false));
    let has_etcd = etcd_clients.borrow().is_some();
    let comparison = if has_etcd { comparison.goal("etcd", Metric::CpuTime, 2.0) } else { comparison };
    run_with_etcd(comparison, etcd_clients, etcd, if locks.len() == CLIENTS { 6.0 } else { 2.0 });
}

/// Compares incrementing a number that several clients change.
fn contended_counter(runtime: &Runtime, store: &Store, etcd_clients: &EtcdClients) {
    let update = |operations: usize, tasks: usize| {
        let tasks = (0..tasks).map(|_| async {
            for _ in 0..operations / CLIENTS {
                let add_one = |value: Option<Bytes>| {
                    let text = value.map(|value| String::from_utf8(value.into()).unwrap());
                    let number = text.map_or(0, |text| text.parse::<u64>().unwrap());
                    Change::Put((number + 1).to_string().into())
                };
                store.update("contended", add_one).await.unwrap();
            }
        });
        runtime.block_on(join_all(tasks));
    };
    let counter = |operations: usize, tasks: usize| {
        let tasks = (0..tasks).map(|_| async {
            let counter = Counter::connect(store.clone(), "contended").await.unwrap();
            for _ in 0..operations / CLIENTS {
                counter.next().await.unwrap();
            }
        });
        runtime.block_on(join_all(tasks));
    };
    let etcd = |operations: usize, _: usize| {
        let mut clients = etcd_clients.borrow_mut();
        let tasks = clients.as_mut().unwrap()[..CLIENTS].iter_mut().map(|client| async move {
            for _ in 0..operations / CLIENTS {
                client.increment("contended").await.unwrap();
            }
        });
        runtime.block_on(join_all(tasks));
    };
    let comparison = Comparison::new("increment a contended number", 800, CLIENTS)
        .contender("leasehold, Store::update", update)
        .contender("leasehold, Counter", counter);
    run_with_etcd(comparison, etcd_clients, etcd, 1.0);
}

/// Compares the increments of one key with those of the adapter, which share no writes.
fn increments(runtime: &Runtime, store: &Store) {
    let stores = [(store.clone(), Key::new("visits").unwrap())];
    let shared = async |(store, key): (Store, Key), _| _ = store.increment(key, 1).await.unwrap();
    let alone = async |(store, key): (Store, Key), _| _ = store.adapter().increment(&key, 1).await.unwrap();
    Comparison::new("increment one key", 1_280, 64)
        .contender("leasehold", on_tasks(runtime, &stores, shared))
        .contender("a write for each", on_tasks(runtime, &stores, alone))
        .goal("a write for each", Metric::Rate, 8.0)
        .run();
}

/// Runs the comparison, with etcd if it is installed.
///
/// The goal is a rate of at least `goal` times the rate of etcd.
fn run_with_etcd<'a>(
    comparison: Comparison<'a>,
    etcd_clients: &EtcdClients,
    etcd: impl FnMut(usize, usize) + 'a,
    goal: f64,
) {
    if etcd_clients.borrow().is_some() {
        comparison.contender("etcd", etcd).goal("etcd", Metric::Rate, goal).run();
    } else {
        comparison.run();
    }
}
