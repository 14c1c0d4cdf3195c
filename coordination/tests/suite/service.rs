//! Starts the routers of a sharded service, on paused time.

use std::sync::Arc;

use leasehold_coordination::{
    Node, TokioClock, Wait,
    membership::NodeMetadata,
    shards::{
        LeaderCoordinator, LeaseCoordinator, LocalShard, Route, ShardId, ShardRouter, StartShardRouter,
    },
};
use leasehold_core::{Result, Store};
use leasehold_layers::FaultInjection;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::cluster::{Bucket, Kind, SECOND};

pub(crate) struct Service {
    kind: Kind,
    shards: u32,
    pub(crate) bucket: Bucket,
    clock: TokioClock,
    /// The calls of the hooks, such as `a gains`.
    pub(crate) calls: Arc<Mutex<Vec<String>>>,
}

impl Service {
    pub(crate) fn new(kind: Kind, shards: u32, bucket: Bucket) -> Self {
        Self { kind, shards, bucket, clock: TokioClock::new(), calls: Arc::default() }
    }

    pub(crate) fn store(&self) -> Store {
        self.bucket.connect(&self.clock).0
    }

    /// Lets a node join, and returns its router without hooks.
    pub(crate) async fn join(&self, name: &str) -> (StartShardRouter, FaultInjection) {
        self.try_join(name, self.shards, self.shards).await.unwrap()
    }

    /// Works like `join` with another number of shards, which may replace `present`.
    pub(crate) async fn try_join(
        &self,
        name: &str,
        shards: u32,
        present: u32,
    ) -> Result<(StartShardRouter, FaultInjection)> {
        let (store, network) = self.bucket.connect(&self.clock);
        let (node, metadata) =
            (Node::new(name).unwrap(), NodeMetadata::default().address(format!("{name}:80")));
        let start = match self.kind {
            Kind::Lease => {
                let join = LeaseCoordinator::join(store.clone(), node, shards).metadata(metadata);
                ShardRouter::start(join.reshard_from(present).remove_dead_nodes().await?, store)
            }
            Kind::Leader => {
                let join = LeaderCoordinator::join(store.clone(), node, shards).metadata(metadata);
                ShardRouter::start(join.reshard_from(present).remove_dead_nodes().await?, store)
            }
        };
        Ok((start, network))
    }

    /// Starts a node whose `save` takes a second, and then writes the key `saved/SHARD`.
    pub(crate) async fn start(&self, name: &'static str) -> (ShardRouter, FaultInjection) {
        let (start, network) = self.join(name).await;
        let (gains, losses) = (self.calls.clone(), self.calls.clone());
        let start = start.load(move |_| {
            gains.lock().push(format!("{name} gains"));
            async { Ok(()) }
        });
        let start = start.save(move |shard| {
            let losses = losses.clone();
            async move {
                sleep(SECOND).await;
                let saved = shard.store().put(format!("saved/{}", shard.id()), name).await;
                losses.lock().push(format!("{name} {}", if saved.is_ok() { "saves" } else { "loses" }));
                saved
            }
        });
        (start.await, network)
    }
}

pub(crate) async fn local<S>(router: &ShardRouter<S>) -> LocalShard<S> {
    match router.route("key", Wait::For(120 * SECOND)).await.unwrap() {
        Route::Local(shard) => shard,
        route => panic!("{route:?}"),
    }
}

/// Returns a key of each shard, in the order of the shards.
pub(crate) fn keys(shards: u32) -> Vec<String> {
    let mut keys = vec![String::new(); shards as usize];
    for key in (0..shards * 30).map(|number| number.to_string()) {
        let shard = ShardId::of(&key, shards).get();
        keys[shard as usize] = key;
    }
    assert!(!keys.contains(&String::new()));
    keys
}

/// Checks that each key has one local route, to which all other routers point.
pub(crate) async fn assert_agree<S>(routers: &[&ShardRouter<S>]) {
    for key in (0..1000).map(|number| number.to_string()) {
        let (mut local, mut remote) = (Vec::new(), Vec::new());
        for router in routers {
            match router.route(&key, Wait::Try).await.unwrap() {
                Route::Local(_) => local.push(format!("{}:80", router.coordinator().node().name())),
                Route::Remote(owner) => remote.push(owner.address().unwrap().to_owned()),
            }
        }
        assert!(local.len() == 1 && remote.iter().all(|it| *it == local[0]), "{key}: {local:?}, {remote:?}");
    }
}
