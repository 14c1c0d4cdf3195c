//! The task of a consumer: joins each generation in turn, and starts a worker for each partition.

use std::{sync::Arc, time::Duration};

use futures_util::future;
use leasehold_coordination::shards::{LeaseCoordinator, ShardCoordinator, ShardEvent};
use leasehold_core::{Backoff, ErrorKind, Result, Routine};
use tokio::{sync::oneshot, task::JoinSet};

use super::{Join, backlog::Backlog, claim::Stop, claims::Claims, context::Context, worker::Worker};
use crate::{progress::group_namespace, retry::retry, settings::Generation};

/// The first time between two checks whether the group has finished. It doubles while it has not.
const FIRST_CHECK: Duration = Duration::from_millis(50);

/// The result of the task.
#[derive(Clone, Debug)]
pub(super) struct Ending {
    /// Whether the group had committed all messages.
    pub(super) has_finished: bool,
    /// The result of leaving the group.
    pub(super) left: Result<()>,
}

pub(super) struct Membership {
    context: Arc<Context>,
    claims: Arc<Claims>,
    backlog: Backlog,
    coordinator: LeaseCoordinator,
    workers: JoinSet<()>,
}

/// The reason why a member stops to work with a coordinator.
#[derive(PartialEq)]
enum Change {
    GroupFinished,
    GenerationFinished,
    RecordLost,
}

impl Membership {
    pub(super) async fn join(context: Arc<Context>, claims: Arc<Claims>) -> Result<Self> {
        let options @ Join { log, group, start, .. } = &context.options;
        let settings = log.settings().await?;
        Box::pin(start.record(log, &settings, group)).await?;
        let mut backlog = Backlog::new(settings.generations[settings.empty_generations]);
        Box::pin(backlog.check(options)).await?;
        let coordinator = join_generation(options, backlog.generation).await?;
        Ok(Self { context, claims, backlog, coordinator, workers: JoinSet::new() })
    }

    /// Works until the consumer ends or leaves. Returns `None` at once if `leave` is dropped.
    pub(super) async fn run(mut self, leave: oneshot::Receiver<()>) -> Option<Ending> {
        tokio::select! {
            biased;
            request = leave => request.ok()?,
            ending = Box::pin(self.serve()) => return ending,
        }
        Some(Ending { has_finished: false, left: self.leave(Stop::Now).await? })
    }

    /// Works until the group has finished, or another process has the name of this member.
    ///
    /// Like the functions below, it returns `None` if a worker has panicked.
    async fn serve(&mut self) -> Option<Ending> {
        loop {
            let change = self.serve_generation().await?;
            let left = self.leave(Stop::AfterBatch).await?;
            if change == Change::GroupFinished {
                return Some(Ending { has_finished: true, left });
            }
            if let Err(error) = left {
                tracing::debug!(%error, "the record in the finished generation stays");
            }
            self.coordinator = loop {
                match self.join_again(&change).await {
                    Ok(Some(next)) => break next,
                    Ok(None) => return Some(Ending { has_finished: false, left: Ok(()) }),
                    Err(error) => self.context.pause_after(error).await,
                }
            };
        }
    }

    async fn serve_generation(&mut self) -> Option<Change> {
        let generation = self.backlog.generation.number;
        let mut finished = Box::pin(finish_generation(&self.context, &self.claims, &mut self.backlog));
        loop {
            tokio::select! {
                biased;
                event = self.coordinator.next_event() => match event {
                    Some(ShardEvent::Assigned(guard)) => {
                        let (claim, worker) = Worker::start(self.context.clone(), generation, guard);
                        self.claims.add(claim);
                        self.workers.spawn(worker);
                    }
                    Some(ShardEvent::Failed(error)) => self.context.report(error),
                    Some(_) => {}
                    None => return Some(Change::RecordLost),
                },
                Some(result) = self.workers.join_next() => result.ok()?,
                change = &mut finished => return Some(change),
            }
        }
    }

    /// Joins the generation of the backlog. Returns `None` if another process has the name.
    async fn join_again(&self, change: &Change) -> Result<Option<LeaseCoordinator>> {
        let options = &self.context.options;
        // Other members remove the record of one that was paused for long. That one continues.
        if *change == Change::RecordLost {
            let members = self.coordinator.members().list().await?.members;
            if members.iter().any(|it| it.node.name() == options.node.name() && it.node != options.node) {
                return Ok(None);
            }
        }
        join_generation(options, self.backlog.generation).await.map(Some)
    }

    /// Leaves the generation, and waits until all workers have released their partitions.
    async fn leave(&mut self, stop: Stop) -> Option<Result<()>> {
        let released = async {
            self.claims.stop(stop);
            while let Some(result) = self.workers.join_next().await {
                result.ok()?;
            }
            Some(())
        };
        // The coordinator stops at its first poll. It would acquire a released partition again.
        let (left, released) = future::join(self.coordinator.leave(), released).await;
        // A member that was replaced or removed has nothing to leave.
        released.map(|()| {
            left.or_else(|error| if error.kind() == ErrorKind::Fenced { Ok(()) } else { Err(error) })
        })
    }
}

/// Waits until the group has finished the generation of `backlog`, or the whole log.
async fn finish_generation(context: &Context, claims: &Claims, backlog: &mut Backlog) -> Change {
    let (options, generation) = (&context.options, backlog.generation);
    let (pauses, mut checks) = (Backoff::new(FIRST_CHECK, options.max_poll_interval), 0);
    loop {
        // Until then, this member knows the result without a request.
        while !claims.are_idle(!options.ends_if_empty) {
            context.wakes_membership.notified().await;
            checks = 0;
        }
        // If this fails, the check finds that the group has not finished.
        let _ = claims.save().await;
        match Routine::mark((checks > 0).then_some(Routine::Poll), backlog.check(options)).await {
            Ok(true) => return Change::GroupFinished,
            Ok(false) if backlog.generation != generation => return Change::GenerationFinished,
            Ok(false) => context.sleep(pauses.delay(checks)).await,
            Err(error) => context.pause_after(error).await,
        }
        checks = checks.saturating_add(1);
    }
}

async fn join_generation(options: &Join, generation: Generation) -> Result<LeaseCoordinator> {
    let Join { log, group, node, ttl, .. } = options;
    let namespace = log.store().namespace(group_namespace(log, generation.number, group))?;
    let join = || LeaseCoordinator::join(namespace.clone(), node.clone(), generation.partitions);
    retry(log.store(), || join().ttl(*ttl).without_recorded_count().remove_dead_nodes_at_once().parking())
        .await
}
