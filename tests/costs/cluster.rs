//! Workloads of locks, workers and shards.

use std::time::Duration;

use leasehold::{
    Result, Store,
    coordination::{
        Locks, Node, Wait,
        shards::{ShardCoordinator, ShardRouter, owners},
    },
    log::Log,
};
use tokio::{task::JoinSet, time::sleep};

use crate::{
    data::{mirror, single},
    simulated::{Kind, Meter, Server, environment},
    table::Cost,
};

fn node_name(number: usize) -> Node {
    Node::new(format!("node-{number}")).unwrap()
}

pub(crate) async fn lock_on_bucket() -> Cost {
    let (store, meter) = single(Kind::Bucket);
    lock(&store, &meter).await
}

pub(crate) async fn lock_on_mirror() -> Cost {
    let (mirror, meter) = mirror().await;
    lock(mirror.store(), &meter).await
}

/// Measures a process that connects, takes a free lock, and ends. The first one tests the store.
async fn lock(store: &Store, meter: &Meter) -> Cost {
    let process = async |number| {
        let locks = Locks::connect(store.clone(), node_name(number)).await.unwrap();
        locks.exclusive("job").await.unwrap().release().await.unwrap();
        locks.close().await.unwrap();
        store.flush().await.unwrap();
    };
    process(0).await;
    meter.measure(process(1)).await
}

pub(crate) async fn holder() -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let locks = Locks::connect(store, node_name(0)).await.unwrap();
    let lock = locks.exclusive("job").await.unwrap();
    let cost = meter.measure_idle_minute().await;
    assert!(lock.is_valid());
    cost
}

pub(crate) async fn waiter(kind: Kind) -> Cost {
    let (server, meter) = (Server::new("store", kind, &environment()), Meter::default());
    let mut holders = Vec::new();
    for number in 0..10 {
        let locks = Locks::connect(Meter::default().connect(&server), node_name(number)).await.unwrap();
        holders.push((locks.semaphore("pool", 10).await.unwrap(), locks));
    }
    let waiter = Locks::connect(meter.connect(&server), node_name(10)).await.unwrap();
    tokio::select! {
        biased;
        result = waiter.semaphore("pool", 10).into_future() => panic!("the wait has ended: {result:?}"),
        cost = meter.measure_idle_minute() => cost,
    }
}

pub(crate) async fn workers() -> Cost {
    let (store, meter) = single(Kind::Database);
    Log::create(&store, "jobs").partitions(12).await.unwrap();
    let mut workers = JoinSet::new();
    for number in 0..12 {
        let log = Log::open(&store, "jobs").await.unwrap();
        let mut worker = log.join("group", node_name(number)).await.unwrap();
        workers.spawn(async move { drop(worker.next().await) });
    }
    let cost = meter.measure_idle_minute().await;
    assert!(workers.try_join_next().is_none(), "a worker has ended");
    cost
}

/// Measures one of three nodes, each with a router. The node 0 starts first, and so is the leader.
pub(crate) async fn node<C: ShardCoordinator>(
    measured: usize,
    join: impl AsyncFn(Store, Node) -> Result<C>,
) -> Cost {
    let (server, meters) = (Server::new("store", Kind::Bucket, &environment()), <[Meter; 3]>::default());
    let mut routers = Vec::new();
    for (number, meter) in meters.iter().enumerate() {
        let store = meter.connect(&server);
        let coordinator = join(store.clone(), node_name(number)).await.unwrap();
        routers.push(ShardRouter::start(coordinator, store).await);
        sleep(Duration::from_secs(2)).await;
    }
    let cost = meters[measured].measure_idle_minute().await;
    routers[measured].route("key", Wait::Try).await.unwrap();
    assert_eq!(owners(&meters[0].connect(&server)).await.unwrap().per_node().len(), 3);
    cost
}
