//! The shards that two routers of 0.1.3 have left. Each value has the visits of a shard's keys.

use std::{collections::BTreeMap, sync::Mutex};

use leasehold::{
    Store,
    coordination::{
        Node, Wait,
        shards::{LeaderCoordinator, LeaseCoordinator, Route, ShardRouter},
    },
};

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
