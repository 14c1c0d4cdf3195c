//! Workloads of many callers in one process, and of tables of locks.

use futures_util::future::join_all;
use leasehold::{
    Change, Error,
    coordination::{Leases, Locks, Node},
    layers::Atomic,
};

use crate::{data::single, simulated::Kind, table::Cost};

fn node() -> Node {
    Node::new("node").unwrap()
}

/// Lets 32 tasks each take and release a permit five times.
pub(crate) async fn permits(permits: u32) -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let locks = Locks::connect(store, node()).await.unwrap();
    let task = |_| {
        let locks = locks.clone();
        tokio::spawn(async move {
            for _ in 0..5 {
                locks.semaphore("pool", permits).await.unwrap().release().await.unwrap();
            }
        })
    };
    meter.measure(async { assert!(join_all((0..32).map(task)).await.iter().all(Result::is_ok)) }).await
}

/// Python's `update` makes this call.
pub(crate) async fn fenced_updates() -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let lease = Leases::connect(store.clone(), node()).await.unwrap().acquire("count").await.unwrap();
    let fenced = lease.fenced(store);
    let update = async |_| {
        let change = async |_| Ok::<_, Error>(Change::Put("new".into()));
        fenced.try_update_async("key", change).await.unwrap();
    };
    meter.measure(async { drop(join_all((0..64).map(update)).await) }).await
}

pub(crate) async fn transactions() -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let store = store.layer(Atomic::new());
    store.put("count", "0").await.unwrap();
    let task = async |_| {
        for _ in 0..5 {
            let add = async |tx: leasehold::Transaction| {
                let count: u64 = tx.get_json("count").await?.unwrap();
                tx.put_json("count", &(count + 1))
            };
            store.transaction(add).await.unwrap();
        }
    };
    let cost = meter.measure(async { drop(join_all((0..64).map(task)).await) }).await;
    assert_eq!(store.get_json("count").await.unwrap(), Some(320));
    cost
}

/// Lets three processes, each with 21 tasks, take and release different names.
pub(crate) async fn names_in_table() -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let connect = async |_| Locks::connect(store.clone(), node()).await.unwrap().table("orders");
    let processes = join_all((0..3).map(connect)).await;
    let task = async |number: usize| {
        for name in (number..3000).step_by(63) {
            processes[number % 3].exclusive(format!("order-{name}")).await.unwrap().release().await.unwrap();
        }
    };
    let cost = meter.measure(async { drop(join_all((0..63).map(task)).await) }).await;
    assert!(store.list("_locks/.tables/").await.unwrap().len() <= 1024);
    cost
}
