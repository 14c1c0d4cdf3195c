//! The background work of an alarm: lists its hints, calls its handler, and sweeps.

use std::{collections::BTreeSet, pin::pin, sync::Arc, time::Duration};

use futures_util::TryStreamExt;
use leasehold_core::{Backoff, Error, ErrorKind, Key, Result};
use parking_lot::Mutex;
use tracing::warn;

use super::{hooks::Hook, local::LocalShard, ownership::Service, table::Route};
use crate::{
    Token,
    call::within,
    fenced::alarm::{Alarm, Job, Outcome},
    shards::shard::ShardId,
};

/// The pauses between the attempts of a job, and after a list or a sweep that has failed.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(60));

/// The time between two looks at the wall clock, which can jump.
const TICK: Duration = Duration::from_secs(1);

/// The shortest pause between two lists, while a node gains one shard after the other.
const MIN_LIST_PAUSE: Duration = Duration::from_millis(200);

/// The time for which a handler can delay a handover.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// An alarm with its handler.
pub(super) struct Runner<S> {
    pub(super) alarm: Arc<Alarm>,
    namespace: String,
    handler: Hook<S, (), Key>,
    /// The cells that have a job at the moment, with their ownerships.
    busy: Mutex<BTreeSet<(Key, Token)>>,
}

impl<S: Send + Sync + 'static> Runner<S> {
    pub(super) fn new(alarm: Alarm, namespace: String, handler: Hook<S, (), Key>) -> Arc<Self> {
        Arc::new(Self { alarm: Arc::new(alarm), namespace, handler, busy: Mutex::default() })
    }

    /// Never returns.
    pub(super) async fn run(self: Arc<Self>, service: &Arc<Service<S>>) {
        tokio::join!(biased; self.follow_hints(service), self.start_jobs(service), self.sweep_daily(service));
    }

    /// Lists the hints when this node gains shards, and at intervals.
    async fn follow_hints(&self, service: &Service<S>) {
        let (alarm, clock, mut failures) = (&self.alarm, service.clock(), 0);
        loop {
            let listed = self.list_hints(service).await;
            let pause = self.report(0, listed, &mut failures).unwrap_or(alarm.periods.list);
            clock.sleep(MIN_LIST_PAUSE).await;
            within(clock, pause, pin!(alarm.outdated.notified())).await;
        }
    }

    async fn list_hints(&self, service: &Service<S>) -> Result<()> {
        if service.table.borrow().local.is_empty() {
            return Ok(());
        }
        let mut hints = self.alarm.hints(self.alarm.horizon());
        while let Some(hint) = hints.try_next().await? {
            if service.table.borrow().local.contains_key(&hint.shard(service.counts.0)) {
                self.alarm.schedule.lock().add(hint, None);
                self.alarm.changed.notify_one();
            }
        }
        Ok(())
    }

    /// Sweeps while this node owns the first shard.
    async fn sweep_daily(&self, service: &Service<S>) {
        let mut failures = 0;
        loop {
            let is_responsible = service.table.borrow().local.contains_key(&ShardId::new(0));
            let (swept, pause) = match is_responsible {
                true => (self.alarm.sweep_if_due(&service.limit).await, self.alarm.periods.list),
                false => (Ok(()), TICK),
            };
            service.clock().sleep(self.report(1, swept, &mut failures).unwrap_or(pause)).await;
        }
    }

    /// Keeps the error of a list or a sweep for the status. Returns the pause after a failure.
    fn report(&self, index: usize, result: Result<()>, failures: &mut u32) -> Option<Duration> {
        if let (Err(error), 0) = (&result, *failures) {
            warn!(namespace = self.namespace, %error, "an alarm cannot search its cells; it is tried again");
        }
        *failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
        self.alarm.schedule.lock().errors[index] = result.err();
        failures.checked_sub(1).map(|attempt| BACKOFF.delay(attempt))
    }

    async fn start_jobs(self: &Arc<Self>, service: &Arc<Service<S>>) {
        let alarm = &self.alarm;
        loop {
            let now = alarm.now();
            let next = alarm.schedule.lock().start(now, service.limits.max_alarms);
            let job = match next {
                Ok(job) => job,
                Err(next) => {
                    if alarm.schedule.lock().needs_list(now) {
                        alarm.outdated.notify_one();
                    }
                    let pause = Duration::from_millis(next - now).min(TICK);
                    within(service.clock(), pause, pin!(alarm.changed.notified())).await;
                    continue;
                }
            };
            let route = service.table.borrow().route(job.hint.shard(service.counts.0));
            match (route, self.clone()) {
                (Some(Ok(Route::Local(shard))), runner) => {
                    service.spawn(async move |service| runner.run_job(&service, shard, job).await);
                }
                // If the shard returns, the hints are listed again.
                _ => alarm.schedule.lock().finish(job, Outcome::Done, now),
            }
        }
    }

    async fn run_job(&self, service: &Service<S>, shard: LocalShard<S>, mut job: Job) {
        let (clock, timeout) = (service.clock(), service.limits.alarm_timeout);
        let outcome = tokio::select! {
            biased;
            outcome = self.attempt(service, &shard, &mut job) => outcome,
            () = async { shard.revoked().await; clock.sleep(GRACE_PERIOD).await } => Ok(Outcome::Again),
            () = clock.sleep(timeout) => {
                let message = format!("the alarm has not ended within {timeout:.1?}; raise alarm_timeout");
                Err(Error::new(ErrorKind::Timeout, message))
            }
        };
        let outcome = outcome.unwrap_or_else(|error| {
            let error = job.target.iter().fold(error, |error, it| error.with_context("alarm", &it.cell));
            if job.failures == 0 && shard.is_valid() {
                warn!(namespace = self.namespace, %error, "an alarm has failed; it is tried again");
            }
            Outcome::Failed(error)
        });
        let pause = BACKOFF.delay(if matches!(outcome, Outcome::Failed(_)) { job.failures } else { 0 });
        let next = self.alarm.now() + pause.as_millis() as u64;
        self.alarm.schedule.lock().finish(job, outcome, next);
        self.alarm.changed.notify_one();
    }

    /// Calls the handler if the cell of the job is due.
    async fn attempt(&self, service: &Service<S>, shard: &LocalShard<S>, job: &mut Job) -> Result<Outcome> {
        if job.target.is_none() {
            job.target = self.alarm.read_hint(&service.limit, job.hint).await?;
        }
        let Some(target) = &job.target else { return Ok(Outcome::Done) };
        let id = (target.cell.clone(), shard.token());
        if !self.busy.lock().insert(id.clone()) {
            return Ok(Outcome::Again);
        }
        let _busy = Busy(&self.busy, id);
        let cell = shard.cell_in::<()>(&self.namespace, &target.cell)?;
        let Some(before) = cell.review(job.hint, target.is_last).await? else { return Ok(Outcome::Done) };
        self.handler.call(shard.clone(), target.cell.clone()).await?;
        match cell.review(job.hint, target.is_last).await? {
            None => Ok(Outcome::Done),
            // The handler has done a part of its work, or more has arrived.
            Some(after) if after != before => Ok(Outcome::Again),
            Some(_) => Err(Error::invalid_input("the handler has left the cell due; let it update the cell")),
        }
    }
}

/// Removes a cell from the busy ones when it is dropped.
struct Busy<'a>(&'a Mutex<BTreeSet<(Key, Token)>>, (Key, Token));

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}
