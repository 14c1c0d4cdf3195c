//! Compares the adapter for etcd with requests that are sent without it.
//!
//! ```console
//! cargo bench --manifest-path benches/Cargo.toml --bench etcd
//! ```
//!
//! Arguments select parts: `put` and `lock`. Needs etcd. The variable `DISK_DIR` selects the
//! directory in which it stores its data, by default the current directory.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::cell::RefCell;

use futures_util::future::{join_all, try_join_all};
use leasehold::{
    Store,
    coordination::{Locks, Node},
    etcd::Etcd,
};
use leasehold_benches::{
    Comparison, Metric, directory_from_env,
    etcd::{EtcdClient, EtcdServer},
    is_selected, print_summary, runtime,
};
use tokio::runtime::Runtime;

/// The number of concurrent clients, each with its own connection.
const CLIENTS: usize = 8;
const VALUE: [u8; 256] = [b'x'; 256];

fn main() {
    let runtime = runtime().unwrap();
    let parent = directory_from_env("DISK_DIR", ".");
    let directory = tempfile::Builder::new().prefix("leasehold-bench-").tempdir_in(parent).unwrap();
    let Some(server) = EtcdServer::start(directory.path()).unwrap() else {
        println!("etcd is not installed; nothing is measured");
        return;
    };
    let clients = runtime.block_on(try_join_all((0..CLIENTS).map(|_| server.connect()))).unwrap();
    let clients = RefCell::new(clients);
    let stores: Vec<Store> = (0..CLIENTS).map(|_| connect(&runtime, &server)).collect();
    let mut all_goals_met = true;
    if is_selected("put") {
        all_goals_met &= put(&runtime, &stores, &clients, 1);
        all_goals_met &= put(&runtime, &stores, &clients, CLIENTS);
    }
    if is_selected("lock") {
        contended_lock(&runtime, &stores, &clients);
    }
    print_summary(all_goals_met);
}

fn connect(runtime: &Runtime, server: &EtcdServer) -> Store {
    let etcd = Etcd::connect([server.address()]).create(true).prefix("bench");
    Store::new(runtime.block_on(async { etcd.await }).unwrap())
}

/// Compares replacing a small value.
fn put(runtime: &Runtime, stores: &[Store], clients: &RefCell<Vec<EtcdClient>>, tasks: usize) -> bool {
    let leasehold = |operations: usize, tasks: usize| {
        let tasks = stores[..tasks].iter().enumerate().map(|(task, store)| async move {
            for _ in 0..operations / tasks {
                store.put(format!("leasehold-{task}"), &VALUE[..]).await.unwrap();
            }
        });
        runtime.block_on(join_all(tasks));
    };
    let transaction = |operations: usize, tasks: usize| {
        let mut clients = clients.borrow_mut();
        let tasks = clients[..tasks].iter_mut().enumerate().map(|(task, client)| async move {
            for _ in 0..operations / tasks {
                client.put_with_slot(&format!("transaction-{task}"), &VALUE).await.unwrap();
            }
        });
        runtime.block_on(join_all(tasks));
    };
    let plain = |operations: usize, tasks: usize| {
        let mut clients = clients.borrow_mut();
        let tasks = clients[..tasks].iter_mut().enumerate().map(|(task, client)| async move {
            for _ in 0..operations / tasks {
                client.put(&format!("put-{task}"), &VALUE).await.unwrap();
            }
        });
        runtime.block_on(join_all(tasks));
    };
    Comparison::new("replace a value of 256 bytes", 800, tasks)
        .contender("leasehold", leasehold)
        .contender("the same transaction", transaction)
        .contender("put", plain)
        .goal("the same transaction", Metric::Rate, 0.85)
        .goal("put", Metric::Rate, 0.6)
        .run()
}

/// Compares acquiring and releasing a lock for which several clients wait.
fn contended_lock(runtime: &Runtime, stores: &[Store], clients: &RefCell<Vec<EtcdClient>>) {
    let locks = stores.iter().enumerate().map(|(number, store)| {
        let node = Node::new(format!("node-{number}")).unwrap();
        runtime.block_on(async { Locks::connect(store.clone(), node).await }).unwrap()
    });
    let locks: Vec<Locks> = locks.collect();
    let leasehold = |fair: bool| {
        let locks = &locks;
        move |operations: usize, _: usize| {
            let tasks = locks.iter().map(|locks| async move {
                for _ in 0..operations / CLIENTS {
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
    let etcd = |operations: usize, _: usize| {
        let mut clients = clients.borrow_mut();
        let tasks = clients.iter_mut().map(|client| async move {
            for _ in 0..operations / CLIENTS {
                let key = client.lock("contended").await.unwrap();
                client.unlock(key).await.unwrap();
            }
        });
        runtime.block_on(join_all(tasks));
    };
    Comparison::new("acquire and release a contended lock", 80, CLIENTS)
        .contender("leasehold, fair", leasehold(true))
        .contender("leasehold", leasehold(false))
        .contender("etcd's own lock", etcd)
        .run();
}
