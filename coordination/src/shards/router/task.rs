//! The background task of a router, and the task of each local shard.

use std::{collections::HashMap, sync::Arc};

use futures_util::{StreamExt, future::BoxFuture};
use leasehold_core::Store;
use tokio::{
    sync::{oneshot, watch},
    task::JoinSet,
};

use super::{local::LocalShard, table::Table};
use crate::shards::{coordinator::ShardCoordinator, events::ShardEvent, guard::ShardGuard};

type Hook = Box<dyn Fn(LocalShard) -> BoxFuture<'static, ()> + Send + Sync>;

/// The functions of the program that are called for each shard.
#[derive(Default)]
pub(super) struct Hooks {
    pub(super) gain: Option<Hook>,
    pub(super) loss: Option<Hook>,
}

/// The state that all tasks of a router share.
struct Service {
    store: Store,
    hooks: Hooks,
    table: watch::Sender<Table>,
}

/// Updates `table` until the node has left and released all shards, or the router is dropped.
pub(super) async fn run(
    coordinator: Arc<dyn ShardCoordinator>,
    store: Store,
    hooks: Hooks,
    table: watch::Sender<Table>,
) {
    let service = Arc::new(Service { store, hooks, table });
    let follow_routes = async {
        let mut routes = coordinator.routes();
        while let Some(mut remote) = routes.next().await {
            remote.retain(|_, owner| owner.name() != coordinator.node().name());
            service.table.send_modify(|table| table.remote = remote);
        }
        std::future::pending().await
    };
    tokio::select! {
        biased;
        () = service.table.closed() => {}
        () = service.serve_all(&*coordinator) => {}
        () = follow_routes => {}
    }
    service.table.send_modify(|table| *table = Table::default());
}

impl Service {
    /// Serves each assigned shard in a task. Dropping the future aborts these.
    async fn serve_all(self: &Arc<Self>, coordinator: &dyn ShardCoordinator) {
        let (mut tasks, mut last_tasks) = (JoinSet::new(), HashMap::new());
        while let Some(event) = coordinator.next_event().await {
            match event {
                ShardEvent::Assigned(guard) => {
                    // An expired shard can be assigned again while its hook for the loss runs.
                    let (running, ended) = oneshot::channel::<()>();
                    let (service, previous) = (self.clone(), last_tasks.insert(guard.shard(), ended));
                    tasks.spawn(async move {
                        let _running = running;
                        if let Some(previous) = previous {
                            let _ = previous.await;
                        }
                        service.serve(guard).await;
                    });
                }
                ShardEvent::Failed(error) => self.table.send_modify(|table| table.failure = Some(error)),
                ShardEvent::Revoked(_) => {}
            }
            while tasks.try_join_next().is_some() {}
        }
        while tasks.join_next().await.is_some() {}
    }

    /// Accepts requests for a shard until it is revoked or lost, and then releases it.
    async fn serve(&self, guard: ShardGuard) {
        let (id, store, revoke) =
            (guard.shard(), guard.fenced(self.store.clone()), watch::Sender::new(false));
        let local = || LocalShard { id, store: store.clone(), revoked: revoke.subscribe() };
        let accept = async {
            if let Some(gain) = &self.hooks.gain {
                gain(local()).await;
            }
            self.table.send_modify(|table| {
                if !*revoke.borrow() {
                    table.local.insert(id, local());
                }
                table.failure = None;
            });
        };
        // The hook is not cancelled, but it can wait for the revocation.
        let notice_revocation = async {
            tokio::select! {
                biased;
                () = guard.revoked() => {}
                _ = guard.ended() => {}
            }
            self.table.send_modify(|table| drop(table.local.remove(&id)));
            revoke.send_replace(true);
        };
        tokio::join!(biased; notice_revocation, accept);
        tokio::select! {
            biased;
            () = revoke.closed() => {}
            // The store rejects the requests that still run, and one may never end.
            _ = guard.ended() => {}
        }
        if let Some(loss) = &self.hooks.loss {
            loss(local()).await;
        }
        if let Err(error) = guard.release().await {
            tracing::debug!(shard = id.get(), %error, "the shard is free after its time to live");
        }
    }
}
