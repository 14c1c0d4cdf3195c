//! The task of a consumer: joins each generation in turn, and starts a worker for each partition.

use std::{sync::Arc, time::Duration};

use leasehold_coordination::shards::{LeaseCoordinator, ShardCoordinator, ShardEvent};
use leasehold_core::{Backoff, Error, ErrorKind, Result};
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
        let mut backlog = Backlog::new(settings.generations[0]);
        Box::pin(backlog.check(options)).await?;
        let coordinator = join_generation(options, backlog.generation).await?;
        Ok(Self { context, claims, backlog, coordinator, workers: JoinSet::new() })
    }

    /// Works until the consumer ends or leaves. Returns `None` at once if `leave` is dropped.
    pub(super) async fn run(mut self, leave: oneshot::Receiver<()>) -> Option<Ending> {
        let has_finished = tokio::select! {
            biased;
            request = leave => request.ok().map(|()| false)?,
            has_finished = Box::pin(self.serve()) => has_finished?,
        };
        self.release_all(Stop::Now).await?;
        let left = match self.coordinator.leave().await {
            // The member was replaced or removed, so it has nothing to leave.
            Err(error) if error.kind() == ErrorKind::Fenced => Ok(()),
            result => result,
        };
        Some(Ending { has_finished, left })
    }

    /// Returns `true` if the group has finished, and `false` if another process has the name.
    ///
    /// Returns `None` if a worker has panicked.
    async fn serve(&mut self) -> Option<bool> {
        loop {
            let change = self.serve_generation().await?;
            self.release_all(Stop::AfterBatch).await?;
            if change == Change::GroupFinished {
                return Some(true);
            }
            let next = loop {
                match self.join_again(&change).await {
                    Ok(Some(next)) => break next,
                    Ok(None) => return Some(false),
                    Err(error) => self.context.pause_after(error).await,
                }
            };
            if let Err(error) = std::mem::replace(&mut self.coordinator, next).leave().await {
                tracing::debug!(%error, "the record in the finished generation stays");
            }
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

    /// Waits until all workers have ended. Returns `None` if one has panicked.
    async fn release_all(&mut self, stop: Stop) -> Option<()> {
        self.claims.stop(stop);
        while let Some(result) = self.workers.join_next().await {
            result.ok()?;
        }
        Some(())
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
        // The next owner of a lost partition repeats its commits.
        let saved = claims.save().await.or_else(ignore_fenced);
        let is_empty = match saved {
            Ok(()) => backlog.check(options).await,
            Err(error) => Err(error),
        };
        match is_empty {
            Ok(true) => return Change::GroupFinished,
            Ok(false) if backlog.generation != generation => return Change::GenerationFinished,
            Ok(false) => context.sleep(pauses.delay(checks)).await,
            Err(error) => context.pause_after(error).await,
        }
        checks = checks.saturating_add(1);
    }
}

fn ignore_fenced(error: Error) -> Result<()> {
    if error.kind() == ErrorKind::Fenced { Ok(()) } else { Err(error) }
}

async fn join_generation(options: &Join, generation: Generation) -> Result<LeaseCoordinator> {
    let Join { log, group, node, ttl, .. } = options;
    let namespace = log.store().namespace(group_namespace(log, generation.number, group))?;
    let join = || LeaseCoordinator::join(namespace.clone(), node.clone(), generation.partitions);
    retry(log.store(), || join().ttl(*ttl).remove_dead_nodes()).await
}
