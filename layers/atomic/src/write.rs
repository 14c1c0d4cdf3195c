//! [`Writer`]: reads the keys of a batch, waits for other batches, and retries.

use std::{sync::Arc, time::Duration};

use futures_util::future::{join, try_join_all};
use leasehold_core::{Backoff, Error, ErrorKind, Key, Outcome, Result};
use tokio::sync::oneshot;

use crate::{
    attempt::{Attempt, Change, Verdict},
    batch::{Batch, Failure},
    blockers::{Blockers, Wait},
    contention::Contention,
    header::Value,
    id::Id,
    key_locks::{KeyLocks, LockedKeys},
    read::{Damage, KeyState, MAX_ATTEMPTS, contended, inspect_key},
    record::Record,
    record_pool::RecordPool,
    recovery::{FoundIntents, Recovery},
    storage::{Extent, Storage},
    tasks::Tasks,
};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(100));
/// The number of scans in a row that may end with an error of the store.
const MAX_DISTURBED: u32 = 4;

/// The state that the writes of one handle share.
#[derive(Debug)]
pub(crate) struct Writer {
    storage: Arc<Storage>,
    locks: Arc<KeyLocks>,
    records: Arc<RecordPool>,
    blockers: Arc<Blockers>,
    contention: Contention,
    recovery: Recovery,
    tasks: Tasks,
}

/// The result of one scan of the keys of a batch.
enum Step {
    /// The batch has these outcomes if it is committed.
    Tried(Verdict, Vec<Outcome>),
    /// Other batches had intents on the keys, and could still commit.
    Blocked(Wait),
}

impl Writer {
    pub(crate) fn new(storage: Arc<Storage>, abort_after: Duration) -> Self {
        let blockers = Arc::new(Blockers::new(abort_after));
        Self {
            locks: KeyLocks::new(storage.environment.clock.clone(), abort_after),
            records: RecordPool::new(storage.environment.clone(), abort_after),
            contention: Contention::default(),
            recovery: Recovery::new(storage.clone(), blockers.clone()),
            tasks: Tasks::default(),
            blockers,
            storage,
        }
    }

    /// Applies a batch that has writes.
    pub(crate) async fn write(&self, batch: &Batch) -> Result<Vec<Outcome>, Failure> {
        let locks = Arc::new(self.locks.lock(&batch.keys).await);
        let found = self.recovery.guard();
        let result = self.repeat(batch, &locks, &found).await;
        found.clear();
        result
    }

    /// Repeats scans until one of them ends the call.
    async fn repeat(
        &self,
        batch: &Batch,
        locks: &Arc<LockedKeys>,
        found: &FoundIntents<'_>,
    ) -> Result<Vec<Outcome>, Failure> {
        let environment = &self.storage.environment;
        let (mut attempts, mut disturbed, mut passes) = (0, 0, 0);
        while attempts < MAX_ATTEMPTS {
            let step = match &batch.keys[..] {
                [key] => self.write_one(batch, key, found).await,
                _ => self.write_several(batch, locks, found).await,
            };
            let step = match step {
                // A wait has many reads. One that is lost must not end it.
                Err(Failure { error, .. }) if passes > 0 && error.is_retryable() && !error.is_conflict() => {
                    Step::Tried(Verdict::of_error(error), Vec::new())
                }
                step => step?,
            };
            let backoff = BACKOFF.delay(passes);
            let mut delay = self.contention.delay(&batch.keys[0]).unwrap_or_default().max(backoff);
            match step {
                Step::Tried(Verdict::Committed, outcomes) => return Ok(outcomes),
                Step::Tried(Verdict::Failed(error), _) => return Err(error.into()),
                Step::Tried(Verdict::Contended, _) => attempts += 1,
                Step::Tried(Verdict::Disturbed(error), _) => {
                    disturbed += 1;
                    if disturbed == MAX_DISTURBED {
                        return Err(error.into());
                    }
                }
                Step::Blocked(Wait { is_new, remaining }) => {
                    // Waiting is no attempt. Otherwise a long `abort_after` would never be reached.
                    attempts += u32::from(is_new || remaining.is_zero());
                    (disturbed, delay) = (0, delay.min(remaining).max(backoff));
                }
            }
            environment.clock.sleep(environment.jitter(delay)).await;
            passes = passes.saturating_add(1);
        }
        Err(contended().into())
    }

    /// Waits for the background work of earlier writes.
    pub(crate) async fn flush(&self) {
        self.records.wait_until_idle().await;
    }

    /// Writes a single key, which needs neither an intent nor a record.
    async fn write_one(&self, batch: &Batch, key: &Key, found: &FoundIntents<'_>) -> Result<Step, Failure> {
        let extent = if batch.has_gets() { Extent::Whole } else { Extent::Header };
        let inspected = match inspect_key(&self.storage, key, extent, || found.add(key)).await {
            Ok(inspected) => inspected,
            Err(error) => Err(Damage::below(&self.storage, key, error).await?),
        };
        let state = match inspected {
            Ok(state) => state,
            Err(damage) if batch.is_unconditional() => damage.into_unknown_value(),
            Err(damage) => return Err(damage.error.into()),
        };
        let states = [state];
        let (outcomes, mut values) = batch.apply(&states, &self.storage.environment)?;
        let value = values.remove(0);
        if value.size.is_none() && states[0].value.size.is_none() {
            return Ok(Step::Tried(Verdict::Committed, outcomes));
        }
        if let Some(wait) = self.blocked(&states).await? {
            return Ok(Step::Blocked(wait));
        }
        self.storage.prepare_write().await?;
        let verdict =
            match self.storage.put_key(key, batch.options(states[0].base.clone()), value, None).await {
                Ok(_) => Verdict::Committed,
                Err(error) if error.is_lost_race() => Verdict::Contended,
                Err(error) => Verdict::Failed(error),
            };
        Ok(Step::Tried(verdict, outcomes))
    }

    async fn write_several(
        &self,
        batch: &Batch,
        locks: &Arc<LockedKeys>,
        found: &FoundIntents<'_>,
    ) -> Result<Step, Failure> {
        let environment = &self.storage.environment;
        let mut reservation = self.records.reserve().await;
        let (first_key, start) = (&batch.keys[0], environment.clock.monotonic());
        let elapsed = || environment.clock.monotonic().saturating_sub(start);
        let prepare = async {
            if reservation.finished.is_none() {
                reservation.finished = Some(self.storage.finish_record(reservation.number).await?);
            }
            Ok(())
        };
        let (prepared, states): (Result<()>, _) = join(prepare, self.read(&batch.keys, found)).await;
        let states = states?;
        let (outcomes, values) = batch.apply(&states, environment)?;
        if let Some(wait) = self.blocked(&states).await? {
            if wait.is_new {
                self.contention.record_conflict(first_key, elapsed());
            }
            return Ok(Step::Blocked(wait));
        }
        let changes = self.changes(batch, states, values)?;
        // The cause can be a key of another batch. The next attempt has another record.
        if let Err(error) = prepared {
            return Ok(Step::Tried(Verdict::Disturbed(error), outcomes));
        }
        self.storage.prepare_write().await?;
        let attempt = Attempt {
            storage: self.storage.clone(),
            id: Id::random(environment),
            record: reservation.finished.take().expect("the record was prepared"),
            changes,
            reservation,
            locks: locks.clone(),
            is_contended: self.contention.delay(first_key).is_some(),
        };
        // The attempt replaces the intents, also if this call is dropped.
        found.clear();
        let verdict = self.run(attempt).await;
        match verdict {
            Verdict::Committed => self.contention.record_commit(first_key, elapsed()),
            Verdict::Contended => self.contention.record_conflict(first_key, elapsed()),
            Verdict::Disturbed(_) | Verdict::Failed(_) => {}
        }
        Ok(Step::Tried(verdict, outcomes))
    }

    /// Returns the states of `keys`, each from another moment.
    async fn read(&self, keys: &[Key], found: &FoundIntents<'_>) -> Result<Vec<KeyState>> {
        try_join_all(keys.iter().map(|key| async move {
            let state = inspect_key(&self.storage, key, Extent::Whole, || found.add(key)).await?;
            state.map_err(|damage| damage.error)
        }))
        .await
    }

    /// Returns `None` if no other batch blocks the keys. Aborts those that have done so for long.
    async fn blocked(&self, states: &[KeyState]) -> Result<Option<Wait>> {
        let pending: Vec<_> = states.iter().filter_map(|state| state.pending.clone()).collect();
        if pending.is_empty() {
            return Ok(None);
        }
        self.blockers.update(&self.storage, &pending).await.map(Some)
    }

    /// Runs an attempt, if possible in a task. It then also ends if the caller is cancelled.
    async fn run(&self, attempt: Attempt) -> Verdict {
        let (sender, verdict) = oneshot::channel();
        if !attempt.reservation.has_permit() {
            Box::pin(attempt.run(sender)).await;
        } else if let Some(work) = self.tasks.start(&self.storage.environment, attempt.run(sender)) {
            work.await;
        }
        verdict.await.unwrap_or_else(|_| {
            let message =
                "the task of the batch has ended early; all writes or none were applied, read the keys";
            Verdict::Failed(Error::new(ErrorKind::Unexpected, message).indeterminate())
        })
    }

    /// Returns a change for each key, also if it is only read. Checks that the store accepts them.
    fn changes(&self, batch: &Batch, states: Vec<KeyState>, values: Vec<Value>) -> Result<Vec<Change>> {
        let too_large = |problem: &str| Error::invalid_input(format!("{problem}; nothing was changed"));
        if Record::max_size(batch.keys.iter()) > self.storage.inner.capabilities().limits().max_value_bytes {
            return Err(too_large("the keys of the batch do not fit into one value of the store"));
        }
        let change = |((key, state), new): ((&Key, KeyState), Value)| {
            if state.value.size.unwrap_or(0) > self.storage.max_value_bytes() {
                return Err(
                    too_large("the old value is too large for an atomic batch").with_context("batch", key)
                );
            }
            Ok(Change { key: key.clone(), base: state.base, old: state.value, new })
        };
        batch.keys.iter().zip(states).zip(values).map(change).collect()
    }
}
