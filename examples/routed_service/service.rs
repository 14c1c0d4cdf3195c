//! The service: any node accepts a request, and the owner of its key counts it.

use std::time::Duration;

use leasehold::coordination::{
    Node, Wait,
    membership::NodeMetadata,
    shards::{LeaderCoordinator, Route, ShardRouter},
};

use crate::network::{Listener, Request, Result, forward, terminated};

/// Serves requests until the process is terminated, or removed from the cluster.
pub(crate) async fn run(url: &str, listener: Listener) -> Result<()> {
    let store = leasehold::open_existing(url).await?;
    let shards = LeaderCoordinator::join(store.clone(), Node::new(listener.address())?, 256)
        .metadata(NodeMetadata::default().address(listener.address()))
        .remove_dead_nodes()
        .await?;
    let router = ShardRouter::start(shards, store.namespace("visits")?).await;
    let terminated = terminated()?;
    let stop = async {
        tokio::select! {
            () = terminated => router.shutdown().await,
            () = router.stopped() => Ok(()),
        }
    };
    Ok(listener.serve_until(stop, |request| count(&router, request)).await?)
}

/// Adds one to the count of a key. Returns `None` if this node has not executed the request.
async fn count(router: &ShardRouter, Request { key, is_forwarded }: Request) -> Result<Option<i64>> {
    loop {
        // The node that has forwarded a request routes it again, so that it never runs in a circle.
        let wait = if is_forwarded { Wait::Try } else { Wait::For(Duration::from_secs(30)) };
        match router.route(&key, wait).await {
            Ok(Route::Local(shard)) => return Ok(Some(shard.store().increment(&key, 1).await?)),
            Ok(Route::Remote(owner)) if !is_forwarded => match forward(owner.address(), &key).await? {
                Some(count) => return Ok(Some(count)),
                None => tokio::time::sleep(Duration::from_millis(100)).await,
            },
            Ok(Route::Remote(_)) | Err(_) => return Ok(None),
        }
    }
}
