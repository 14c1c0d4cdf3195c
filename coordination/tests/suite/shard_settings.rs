//! Nodes must agree about the coordinator and the number of shards, and report permanent errors.

use std::{collections::BTreeSet, time::Duration};

use leasehold_coordination::{
    Node,
    membership::Members,
    shards::{self, LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent, ShardGuard},
};
use leasehold_core::{ErrorKind, Result, Store};
use leasehold_memory::Memory;
use tokio::time::timeout;

/// Whether the cluster has a leader, and its number of shards.
type Settings = (bool, u32);

const CHANGES: [(Settings, Settings); 5] = [
    ((false, 4), (true, 4)),
    ((true, 4), (false, 4)),
    ((false, 4), (false, 8)),
    ((true, 4), (true, 8)),
    ((true, 8), (true, 4)),
];

async fn join(store: &Store, name: &str, settings: Settings, ttl: &str) -> Result<Box<dyn ShardCoordinator>> {
    // The changes are between 4 and 8 shards.
    let present = if settings.1 == 4 { 8 } else { 4 };
    let (store, node, ttl) = (store.clone(), Node::new(name)?, ttl.parse()?);
    Ok(match settings {
        (true, count) => {
            Box::new(LeaderCoordinator::join(store, node, count).reshard_from(present).ttl(ttl).await?)
        }
        (false, count) => {
            Box::new(LeaseCoordinator::join(store, node, count).reshard_from(present).ttl(ttl).await?)
        }
    })
}

async fn next_event(node: &dyn ShardCoordinator) -> ShardEvent {
    timeout(Duration::from_secs(60), node.next_event()).await.unwrap().unwrap()
}

async fn take_all_shards(node: &dyn ShardCoordinator) -> Vec<ShardGuard> {
    let (mut guards, mut shards) = (Vec::new(), BTreeSet::new());
    while shards.len() < node.count() as usize {
        if let ShardEvent::Assigned(guard) = next_event(node).await {
            shards.insert(guard.shard());
            guards.push(guard);
        }
    }
    guards
}

#[tokio::test]
async fn join_with_other_settings_is_refused() {
    let cases = CHANGES.map(async |(first, second)| {
        let store = Store::new(Memory::new());
        let _running = join(&store, "a", first, "6s").await.unwrap();
        let error = join(&store, "b", second, "6s").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().contains("the running node \"a\" uses"), "{error}");
        assert_eq!(Members::observe(store).await.unwrap().list().await.unwrap().members.len(), 1);
    });
    futures_util::future::join_all(cases).await;
}

#[tokio::test]
async fn settings_change_after_all_nodes_have_stopped() {
    let cases = CHANGES.map(async |(first, second)| {
        let store = Store::new(Memory::new());
        let old = join(&store, "a", first, "2s").await.unwrap();
        // The node does not leave, so its record remains.
        drop((take_all_shards(&*old).await, old));
        let new = join(&store, "b", second, "6s").await.unwrap();
        let _guards = take_all_shards(&*new).await;
        let owners = shards::owners(&store).await.unwrap().shards;
        assert_eq!(owners.len(), second.1 as usize);
        assert!(owners.iter().all(|owner| owner.node == "b"), "{owners:?}");
    });
    futures_util::future::join_all(cases).await;
}

#[tokio::test]
async fn permanent_error_in_the_background_is_an_event() {
    for (has_leader, key) in [(false, "_locks/shard-1"), (true, "_cluster/shard-map")] {
        let store = Store::new(Memory::new());
        store.put(leasehold_core::Key::new(key).unwrap(), "damaged").await.unwrap();
        let node = join(&store, "a", (has_leader, 2), "2s").await.unwrap();
        let error = loop {
            if let ShardEvent::Failed(error) = next_event(&*node).await {
                break error;
            }
        };
        assert!(error.to_string().contains(key), "{error}");
    }
}
