//! The shards that routers have left. Each value of 0.1.3 has the visits of a shard's keys.

use std::{
    collections::BTreeMap,
    sync::Mutex,
    time::{Duration, UNIX_EPOCH},
};

use leasehold::{
    Key, Store, SystemClock,
    coordination::{
        Cell, Node, Wait,
        shards::{LeaderCoordinator, LeaseCoordinator, Route, ShardCoordinator, ShardId, ShardRouter},
    },
    memory::Memory,
    snapshots::SnapshotRepository,
};

use leasehold_testkit::TestClock;

use super::sample::{Sample, TIMEOUT};

const SHARDS: u32 = 8;

type Counts = Mutex<BTreeMap<String, u64>>;

async fn start(store: &Store, has_leader: bool, name: &str) -> ShardRouter<Counts> {
    let (node, visits) = (Node::new(name).unwrap(), store.namespace("visits").unwrap());
    let start = match has_leader {
        true => {
            ShardRouter::start(LeaderCoordinator::join(store.clone(), node, SHARDS).await.unwrap(), visits)
        }
        false => {
            ShardRouter::start(LeaseCoordinator::join(store.clone(), node, SHARDS).await.unwrap(), visits)
        }
    };
    start
        .load(async |shard| Ok(shard.store().get_json::<Counts>(shard.id().to_string()).await?.unwrap()))
        .save(async |shard| shard.store().put_json(shard.id().to_string(), shard.state()).await)
        .await
}

#[tokio::test]
async fn routers_continue_the_counts_of_their_shards() {
    let sample = Sample::unpack("0.1.3/routed");
    for (name, has_leader) in [("led", true), ("leased", false)] {
        let store = sample.directory(name).await;
        for visits in [3, 4] {
            let router = start(&store, has_leader, &format!("node-{visits}")).await;
            for key in (0..32).map(|number| format!("user-{number}")) {
                let Route::Local(shard) = router.route(&key, Wait::For(TIMEOUT)).await.unwrap() else {
                    panic!("{name}: {key} belongs to a node that has left");
                };
                assert_eq!(shard.state().lock().unwrap().insert(key, visits + 1), Some(visits), "{name}");
            }
            router.shutdown().await.unwrap();
        }
    }
}

#[tokio::test]
async fn cell_passes_to_its_new_shard_after_a_restore() {
    let [source, repository, restored] = [(); 3].map(|()| Store::new(Memory::new()));
    let former = ShardId::of("ada", 8);
    assert_ne!(former, ShardId::of("ada", 16));
    for namespace in ["", "service/"] {
        let counts = include_str!("../../samples/0.2.0/shard-counts.json");
        source.put(format!("{namespace}_cluster/shard-counts"), counts).await.unwrap();
        let cell =
            format!("leasehold-fenced/1 lease=shard-{former} token=9 sequence=1 op=a recent= state=value\n3");
        source.put(format!("{namespace}ada"), cell).await.unwrap();
    }
    let repository = SnapshotRepository::new(repository).unwrap();
    let snapshot = repository.create(&source).await.unwrap();
    assert_eq!(snapshot.values, 2, "a store without its cells must look empty");
    // One cluster has started before the restore, and keeps its number.
    let started = LeaderCoordinator::join(restored.clone(), Node::new("early").unwrap(), 32).await.unwrap();
    started.leave().await.unwrap();
    assert_eq!(repository.restore(&snapshot, &restored).await.unwrap().refused.count(), 0);
    for (store, count) in [(restored.clone(), 32), (restored.namespace("service").unwrap(), 16)] {
        let join = |count| LeaderCoordinator::join(store.clone(), Node::new("a").unwrap(), count);
        assert!(join(8).await.unwrap_err().message().contains(&format!("has {count} shards")));
        let router = ShardRouter::start(join(count).await.unwrap(), store).await;
        let Ok(Route::Local(shard)) = router.route("ada", Wait::For(TIMEOUT)).await else {
            panic!("no owner")
        };
        assert_eq!(shard.cell::<u64>("ada").unwrap().update(|visits| *visits).await.unwrap(), 3);
    }
}

#[tokio::test]
async fn stored_hint_wakes_its_cell_after_a_restore() {
    // The sample has swept at this time, so only the hint can find the cell.
    let clock =
        TestClock::following(SystemClock).starting_at(UNIX_EPOCH + Duration::from_secs(1_800_000_000));
    let [source, repository, store] = [(); 3].map(|()| Store::new(Memory::new()).with_clock(clock.clone()));
    let (hint, sweep) = include_str!("../../samples/0.3.0/alarm.txt").trim().split_once('\n').unwrap();
    for (store, (key, json)) in
        [(&source, hint.split_once(' ').unwrap()), (&store, sweep.split_once(' ').unwrap())]
    {
        store.put(Key::new(key).unwrap(), json).await.unwrap();
    }
    let cell = "leasehold-fenced/1 lease=shard-0 token=9 sequence=1 op=a recent= state=value\n7";
    source.put("carts/123456789", cell).await.unwrap();
    let repository = SnapshotRepository::new(repository).unwrap();
    repository.restore(&repository.create(&source).await.unwrap(), &store).await.unwrap();
    let (woken, mut names) = tokio::sync::mpsc::unbounded_channel();
    let shards = LeaderCoordinator::join(store.clone(), Node::new("a").unwrap(), 1).await.unwrap();
    let due = |seconds: &u64| Some(UNIX_EPOCH + Duration::from_secs(*seconds));
    let wake = move |_, cell: Cell<u64>| {
        woken.send(cell.name().clone()).unwrap();
        async move { cell.delete().await }
    };
    let router = ShardRouter::start(shards, store).alarm("carts", due, wake).await;
    assert_eq!(tokio::time::timeout(TIMEOUT, names.recv()).await.unwrap().unwrap().as_str(), "123456789");
    router.shutdown().await.unwrap();
}
