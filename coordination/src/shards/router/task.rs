//! The background task of a router, which starts a task for each ownership.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, atomic::AtomicBool},
};

use futures_util::{
    FutureExt, StreamExt,
    future::{BoxFuture, Shared, join_all},
};
use leasehold_core::Result;
use tokio::sync::{oneshot, watch};

use super::{
    alarms::Runner,
    ownership::Service,
    status::{RouterStatus, StatusGauges},
    table::Table,
};
use crate::shards::{coordinator::ShardCoordinator, events::ShardEvent};

/// The call of [`ShardCoordinator::leave`], which loses its work if it is dropped halfway.
///
/// The first caller starts it, and the task of the router completes it.
#[derive(Clone)]
pub(super) struct Leave {
    pub(super) result: Shared<BoxFuture<'static, Result<()>>>,
    has_started: watch::Receiver<bool>,
    /// Whether a caller has received the result.
    pub(super) is_reported: Arc<AtomicBool>,
}

impl Leave {
    pub(super) fn new(coordinator: Arc<dyn ShardCoordinator>) -> Self {
        let (start, has_started) = watch::channel(false);
        let leave = async move {
            start.send_replace(true);
            coordinator.leave().await
        };
        Self { result: leave.boxed().shared(), has_started, is_reported: Arc::default() }
    }
}

/// Updates the table until the node has left and released all shards, or the router is dropped.
pub(super) fn start<S: Send + Sync + 'static>(
    coordinator: Arc<dyn ShardCoordinator>,
    service: Service<S>,
    leave: Leave,
    alarms: Vec<Arc<Runner<S>>>,
    gauges: StatusGauges,
) {
    Arc::new(service).spawn(async move |service| {
        let follow_routes = async {
            let mut routes = coordinator.routes();
            while let Some(mut remote) = routes.next().await {
                remote.retain(|_, owner| owner.name() != coordinator.node().name());
                service.table.send_modify(|table| table.remote = remote);
            }
            pending().await
        };
        let continue_leave = async {
            let _ = leave.has_started.clone().wait_for(|has_started| *has_started).await;
            let _ = leave.result.clone().await;
            pending().await
        };
        let run_alarms = async {
            join_all(alarms.into_iter().map(|alarm| alarm.run(&service))).await;
            pending().await
        };
        let status = || RouterStatus::of(&service.table.borrow(), &*coordinator, &service.alarms);
        tokio::select! {
            biased;
            () = serve_all(&service, &*coordinator) => {}
            () = continue_leave => {}
            () = follow_routes => {}
            () = gauges.follow(service.clock(), status) => {}
            () = run_alarms => {}
        }
        if *leave.has_started.borrow() {
            let _ = leave.result.await;
        }
        service.table.send_replace(Table::new());
    });
}

/// Serves each assigned shard in a task, until the node has left and all of them have ended.
async fn serve_all<S: Send + Sync + 'static>(service: &Arc<Service<S>>, coordinator: &dyn ShardCoordinator) {
    let mut last_tasks = BTreeMap::new();
    while let Some(event) = coordinator.next_event().await {
        match event {
            ShardEvent::Assigned(guard) => {
                let (end, ended) = oneshot::channel();
                let previous = last_tasks.insert(guard.shard(), ended);
                service.spawn(async move |service| {
                    // An expired shard can be assigned again while its save runs.
                    if let Some(previous) = previous {
                        let _ = previous.await;
                    }
                    service.serve(guard).await;
                    let _ = end.send(());
                });
            }
            ShardEvent::Failed(error) => service.table.send_modify(|table| table.failure = Some(error)),
            ShardEvent::Revoked(_) => {}
        }
    }
    for ended in last_tasks.into_values() {
        let _ = ended.await;
    }
}
