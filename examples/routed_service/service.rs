//! The service: any node accepts a request, and the owner of its key counts it.

use std::{collections::HashMap, time::Duration};

use leasehold::{
    ErrorKind, Store,
    coordination::{
        Wait,
        shards::{LocalShard, Route, ShardCoordinator, ShardRouter},
    },
};
use tokio::sync::Mutex;

use crate::network::{Listener, Request, Result, forward, terminated};

/// The counts of one shard. They are stored as one value, under the number of the shard.
type Counts = Mutex<HashMap<String, i64>>;

/// Serves requests until the process is terminated, or removed from the cluster.
pub(crate) async fn run(shards: impl ShardCoordinator, store: Store, listener: Listener) -> Result<()> {
    let router = ShardRouter::start(shards, store).load(load).await;
    let terminated = terminated()?;
    let stop = async {
        tokio::select! {
            () = terminated => {}
            () = router.stopped() => return Err("this node was removed or replaced; start it again".into()),
        }
        listener.drain_clients().await; // their requests still need the router
        Ok(router.shutdown().await?)
    };
    listener.serve_until(stop, |request| count(&router, request)).await
}

async fn load(shard: LocalShard) -> leasehold::Result<Counts> {
    Ok(Mutex::new(shard.store().get_json(shard.id().to_string()).await?.unwrap_or_default()))
}

/// Adds one to the count of a key. Returns `None` if this node has not executed the request.
async fn count(router: &ShardRouter<Counts>, Request { key, is_forwarded }: Request) -> Result<Option<i64>> {
    loop {
        // The node that has forwarded a request routes it again, so that it never runs in a circle.
        let wait = if is_forwarded { Wait::Try } else { Wait::For(Duration::from_secs(30)) };
        match router.route(&key, wait).await {
            Ok(Route::Local(shard)) => return Ok(Some(increment(&shard, key).await?)),
            Ok(Route::Remote(owner)) if !is_forwarded => match forward(owner.address(), &key).await? {
                Some(count) => return Ok(Some(count)),
                None => tokio::time::sleep(Duration::from_millis(100)).await,
            },
            Err(error) if error.kind() != ErrorKind::Unavailable => return Err(error.into()),
            Ok(Route::Remote(_)) | Err(_) => return Ok(None),
        }
    }
}

/// Writes through the cache: it changes only after the store has acknowledged the new counts.
async fn increment(shard: &LocalShard<Counts>, key: String) -> leasehold::Result<i64> {
    let mut cached = shard.state().lock().await;
    let mut counts = cached.clone();
    let count = *counts.entry(key).and_modify(|count| *count += 1).or_insert(1);
    shard.store().put_json(shard.id().to_string(), &counts).await?;
    *cached = counts;
    Ok(count)
}
