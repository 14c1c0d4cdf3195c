//! Workloads of locks, workers and shards.

use std::time::Duration;

use futures_util::{StreamExt, future::join_all, stream};
use leasehold::{
    Result, Store,
    coordination::{
        Leases, Locks, Node, Wait,
        shards::{LeaderCoordinator, ShardCoordinator, ShardRouter, owners},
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

pub(crate) async fn hot_cell() -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let lease = Leases::connect(store.clone(), node_name(0)).await.unwrap().acquire("count").await.unwrap();
    let cell = lease.fenced(store).cell::<u64>("count").unwrap();
    let client = async |()| {
        for _ in 0..50 {
            cell.update(|count| *count += 1).await.unwrap();
        }
    };
    let cost = meter.measure(async { drop(join_all([(); 64].map(client)).await) }).await;
    assert_eq!(cell.read(|count| *count).await.unwrap(), 64 * 50);
    cost
}

/// Measures the requests for data, while each of three nodes is replaced.
pub(crate) async fn restart_with_cells() -> Cost {
    const CELLS: u64 = 4096;
    let (server, meter) = (Server::new("store", Kind::Bucket, &environment()), Meter::default());
    let start = async |number| {
        let shards = LeaderCoordinator::join(Meter::default().connect(&server), node_name(number), 256);
        ShardRouter::start(shards.await.unwrap(), meter.connect(&server).namespace("cells").unwrap()).await
    };
    let visit_all = async |routers: &[ShardRouter], writes: bool| {
        sleep(Duration::from_secs(60)).await;
        let visit = async |number: u64| {
            let name = number.to_string();
            let shard = routers.iter().find_map(|router| router.local(&name).unwrap()).unwrap();
            let cell = shard.cell::<u64>(name).unwrap();
            match writes {
                true => cell.update(move |value| *value = number).await.unwrap(),
                false => assert_eq!(cell.read(|value| *value).await.unwrap(), number),
            }
        };
        stream::iter(0..CELLS).for_each_concurrent(64, visit).await;
    };
    let mut routers = join_all((0..3).map(start)).await;
    visit_all(&routers, true).await;
    let store = Meter::default().connect(&server);
    let versions = async || {
        Vec::from_iter(store.list("cells/").await.unwrap().into_iter().map(|it| it.metadata.version))
    };
    let before = versions().await;
    let restart = async {
        for number in 3..6 {
            routers.remove(0).shutdown().await.unwrap();
            routers.push(start(number).await);
            visit_all(&routers, false).await;
        }
    };
    let cost = meter.measure(restart).await;
    assert!(before.len() as u64 == CELLS && before == versions().await, "a value was written");
    cost
}
