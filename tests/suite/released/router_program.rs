//! A service for 0.1.3, which counts visits in memory, and saves them when it loses a shard.
//!
//! It stands for the programs of users, so it is never changed. It wrote the sample `0.1.3/routed`.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex},
    time::Duration,
};

use leasehold::{
    Result, Store,
    coordination::{
        Node, Wait,
        membership::NodeMetadata,
        shards::{LeaderCoordinator, LeaseCoordinator, LocalShard, Route, ShardId, ShardRouter},
    },
};

const SHARDS: u32 = 8;

type Counts = BTreeMap<String, u64>;

#[derive(Clone, Copy, Debug)]
pub(super) enum Coordinator {
    Leader,
    Lease,
}

/// The result of a visit.
#[derive(Debug)]
pub(super) enum Reply {
    Count(u64),
    /// The address of the node that owns the key.
    Redirect(String),
}

pub(super) struct Service {
    router: ShardRouter,
    counts: Arc<Mutex<HashMap<ShardId, Counts>>>,
}

impl Service {
    pub(super) async fn start(store: &Store, coordinator: Coordinator, address: &str) -> Result<Self> {
        let (node, metadata) = (Node::new(address)?, NodeMetadata::default().address(address));
        let values = store.namespace("visits")?;
        let router = match coordinator {
            Coordinator::Leader => {
                let join = LeaderCoordinator::join(store.clone(), node, SHARDS);
                ShardRouter::start(join.metadata(metadata).remove_dead_nodes().await?, values)
            }
            Coordinator::Lease => {
                let join = LeaseCoordinator::join(store.clone(), node, SHARDS);
                ShardRouter::start(join.metadata(metadata).await?, values)
            }
        };
        let counts = Arc::new(Mutex::new(HashMap::new()));
        let (gained, lost) = (counts.clone(), counts.clone());
        let router = router
            .on_gain(move |shard: LocalShard| {
                let counts = gained.clone();
                async move {
                    let saved: Option<Counts> = shard.store().get_json(shard.id().to_string()).await.unwrap();
                    assert!(counts.lock().unwrap().insert(shard.id(), saved.unwrap_or_default()).is_none());
                }
            })
            .on_loss(move |shard: LocalShard| {
                let unsaved = lost.lock().unwrap().remove(&shard.id()).unwrap();
                async move { shard.store().put_json(shard.id().to_string(), &unsaved).await.unwrap() }
            })
            .await;
        Ok(Self { router, counts })
    }

    pub(super) async fn visit(&self, key: &str) -> Result<Reply> {
        Ok(match self.router.route(key, Wait::For(Duration::from_mins(2))).await? {
            Route::Local(shard) => {
                let mut counts = self.counts.lock().unwrap();
                let count = counts.get_mut(&shard.id()).unwrap().entry(key.to_owned()).or_default();
                *count += 1;
                Reply::Count(*count)
            }
            Route::Remote(owner) => Reply::Redirect(owner.address().unwrap().to_owned()),
        })
    }

    pub(super) async fn stop(self) -> Result<()> {
        self.router.shutdown().await?;
        assert!(self.counts.lock().unwrap().is_empty());
        Ok(())
    }
}
