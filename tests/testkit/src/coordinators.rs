//! Uses each coordinator from several nodes at once.

use std::collections::HashSet;

use futures_util::future::try_join_all;
use leasehold_coordination::{
    Counter, Elections, IdAllocator, Latch, Leases, Locks, Node, Wait, Watch, membership::Members,
};
use leasehold_core::{Change, Result, Store};

const NODES: u32 = 3;

/// Uses all coordinators on an empty `store`. Panics if a call fails or a result is not exact.
pub async fn check(store: &Store) {
    let nodes = try_join_all((0..NODES).map(|number| Box::pin(run_node(store, number)))).await;
    let results = nodes.expect("no call fails");
    let numbers: HashSet<_> = results.iter().flat_map(|numbers| numbers.iter().enumerate()).collect();
    assert_eq!(numbers.len(), results.as_flattened().len(), "a number is not unique: {results:?}");
    let total = Watch::key(store, "total").expect("a valid key").next().await.expect("no call fails");
    let total = total.expect("the key exists").text().await.expect("the value is text");
    assert_eq!(total, NODES.to_string());
}

/// Returns numbers that no other node may get.
async fn run_node(store: &Store, number: u32) -> Result<[u64; 5]> {
    let node = Node::new(format!("node-{number}"))?;
    let member = Members::join(store.clone(), node.clone()).await?;
    let locks = Locks::connect(store.clone(), node.clone()).await?;
    locks.barrier("start", NODES).await?;

    let lease = Leases::connect(store.clone(), node.clone()).await?.acquire("lease").await?;
    let lease_token = lease.token().get();
    lease.fenced(store.clone()).put("fenced", "v").await?;
    lease.release().await?;

    let lock = locks.exclusive("lock").await?;
    let lock_token = lock.token().get();
    lock.release().await?;
    locks.semaphore("semaphore", 2).await?.release().await?;

    let leadership = Elections::connect(store.clone(), node).await?.campaign("leader").await?;
    let term = leadership.term().get();
    leadership.resign().await?;

    let count = Counter::connect(store.clone(), "counter").await?.next().await?.unsigned_abs();
    let id = IdAllocator::connect(store.clone(), "ids").await?.allocate(10).await?.start();
    store.update_json("total", |total: Option<u32>| Change::Put(total.unwrap_or(0) + 1)).await?;

    let latch = Latch::connect(store.clone(), "done", NODES).await?;
    latch.count_down(1).await?;
    assert!(latch.wait(Wait::Forever).await?);
    locks.close().await?;
    member.leave().await?;
    Ok([lease_token, lock_token, term, count, id])
}
