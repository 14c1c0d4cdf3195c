//! [`Attempt`]: writes the intents of a batch, commits it, and replaces the intents.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use leasehold_core::{Backoff, Error, ErrorKind, Key, Precondition, Result, Version};
use tokio::sync::oneshot;

use crate::{
    header::{Intent, Value},
    id::Id,
    key_locks::LockedKeys,
    marker::nothing_changed,
    record::{Decision, Record},
    record_pool::Reservation,
    storage::{Storage, StoredRecord},
};

/// The retries of a commit whose response was lost.
const RESEND: Backoff = Backoff {
    max_attempts: 12,
    initial_backoff: Duration::from_millis(5),
    max_backoff: Duration::from_millis(640),
};

/// The time for which other writers of a handle wait for the removal of committed intents, as a
/// multiple of the time that the attempt has taken.
const CLEANUP_FACTOR: u32 = 4;
/// The shortest such time.
const MIN_CLEANUP_TIME: Duration = Duration::from_millis(50);

/// One attempt to commit a batch of several keys.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) storage: Arc<Storage>,
    /// A new id for each attempt, so that the intents of an earlier one count as aborted.
    pub(crate) id: Id,
    /// The record that decides the attempt. Its last batch is finished.
    pub(crate) record: StoredRecord,
    pub(crate) changes: Vec<Change>,
    pub(crate) reservation: Reservation,
    pub(crate) locks: Arc<LockedKeys>,
    /// Other processes probably write the same keys.
    pub(crate) is_contended: bool,
}

/// The change of one key. A key that is only read has the same old and new value.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) key: Key,
    /// The precondition that holds while the key is as it was read.
    pub(crate) base: Precondition,
    pub(crate) old: Value,
    pub(crate) new: Value,
}

/// The end of an attempt.
#[derive(Debug)]
pub(crate) enum Verdict {
    Committed,
    /// Another writer was first. Nothing was changed.
    Contended,
    /// A request has failed, and the next attempt may succeed. Nothing was changed.
    Disturbed(Error),
    /// The call fails with this error, which shows whether the outcome is known.
    Failed(Error),
}

impl Attempt {
    /// Performs the attempt. Sends a commit immediately, and any other verdict at the end.
    pub(crate) async fn run(mut self, caller: oneshot::Sender<Verdict>) {
        let start = self.storage.environment.clock.monotonic();
        let intents = self.write_intents().await;
        let errors: Vec<&Error> = intents.iter().filter_map(|intent| intent.as_ref().err()).collect();
        let (verdict, record) = match errors.iter().find(|error| !error.is_conflict()) {
            None if errors.is_empty() => self.commit().await,
            // No commit is sent for this id, so the record stays as it is.
            None => (Verdict::Contended, Some(self.record.clone())),
            Some(error) => (Verdict::of_error((*error).clone()), Some(self.record.clone())),
        };
        self.reservation.renew();
        match verdict {
            Verdict::Committed => {
                // The runtime of this task can be idle as soon as the caller has its result.
                let time = self.storage.environment.clock.monotonic().saturating_sub(start);
                self.locks.expire_after(time.saturating_mul(CLEANUP_FACTOR).max(MIN_CLEANUP_TIME));
                _ = caller.send(verdict);
                if self.replace_intents(intents, true).await {
                    self.reservation.finished = record;
                }
            }
            // The commit may still arrive, so the intents must stay.
            Verdict::Failed(ref error) if error.is_indeterminate() => _ = caller.send(verdict),
            _ => {
                // The next commit of the record aborts an intent that remains.
                self.replace_intents(intents, false).await;
                self.reservation.finished = record;
                drop(self);
                _ = caller.send(verdict);
            }
        }
    }

    /// Returns the number of keys that are written before the others.
    fn leading_keys(&self) -> usize {
        usize::from(self.is_contended)
    }

    /// Returns the result for each change, or only for the first one if that has failed alone.
    async fn write_intents(&self) -> Vec<Result<Version>> {
        // The first key chooses one of several rivals. Otherwise each could take some of the keys,
        // and all would have to remove their intents.
        let (first, others) = self.changes.split_at(self.leading_keys());
        let mut intents = join_all(first.iter().map(|change| self.write_intent(change))).await;
        if intents.iter().all(Result::is_ok) {
            intents.extend(join_all(others.iter().map(|change| self.write_intent(change))).await);
        }
        intents
    }

    async fn write_intent(&self, change: &Change) -> Result<Version> {
        let (record, sequence) = (self.record.number, self.record.record.next_sequence());
        let intent = Intent { batch: self.id, record, sequence, value: change.new.clone() };
        self.storage.put_key(&change.key, change.base.clone(), change.old.clone(), Some(intent)).await
    }

    /// Writes the commit record. Returns the verdict, and the record if it is known.
    async fn commit(&self) -> (Verdict, Option<StoredRecord>) {
        let keys = self.changes.iter().map(|change| change.key.clone()).collect();
        let commit = self.record.record.committing(self.id, keys);
        match self.storage.put_record(&self.record, &commit).await {
            Ok(record) => (Verdict::Committed, Some(record)),
            Err(error) if error.is_indeterminate() => (self.find_outcome(&commit, error).await, None),
            Err(error) if error.is_conflict() => (Verdict::Contended, None),
            Err(error) => (Verdict::of_error(error), None),
        }
    }

    /// Finds the outcome of a commit that has failed with the indeterminate `error`.
    async fn find_outcome(&self, commit: &Record, error: Error) -> Verdict {
        for attempt in 0..RESEND.max_attempts {
            let stored = self.storage.get_record(self.record.number).await;
            match stored.map(|stored| stored.record.decision(self.id, commit.sequence)) {
                Ok(Decision::Committed) => return Verdict::Committed,
                Ok(Decision::Aborted) => return Verdict::Contended,
                Ok(Decision::Unknown) => break,
                // All copies have the same precondition, so at most one of them is applied.
                Ok(Decision::Pending) if self.storage.put_record(&self.record, commit).await.is_ok() => {
                    return Verdict::Committed;
                }
                Ok(Decision::Pending) | Err(_) => RESEND.wait(attempt, &self.storage.environment).await,
            }
        }
        let message = "the store did not confirm the commit; all writes or none were applied, read the keys";
        Verdict::Failed(Error::new(ErrorKind::Unavailable, message).with_source(error).indeterminate())
    }

    /// Replaces the intents with the new or the old values. Returns `true` if all are gone.
    async fn replace_intents(&self, intents: Vec<Result<Version>>, is_committed: bool) -> bool {
        let replace = |(change, intent)| self.replace_intent(change, intent, is_committed);
        let mut changes = self.changes.iter().zip(intents);
        // If the store limits the writes of a key, only the first one is refused and retried.
        let mut replaced = join_all(changes.by_ref().take(self.leading_keys()).map(replace)).await;
        replaced.extend(join_all(changes.map(replace)).await);
        let error = replaced.into_iter().find_map(Result::err);
        error.inspect(|error| tracing::warn!(%error, "an intent remains until the next write")).is_none()
    }

    async fn replace_intent(
        &self,
        change: &Change,
        intent: Result<Version>,
        is_committed: bool,
    ) -> Result<()> {
        let value = if is_committed { &change.new } else { &change.old };
        let is_gone = match intent {
            Ok(version) => {
                let base = Precondition::Matches(version);
                self.storage.put_key(&change.key, base, value.clone(), None).await.is_ok()
            }
            Err(error) => !error.is_indeterminate(),
        };
        if is_gone { Ok(()) } else { self.storage.settle(&change.key, self.id, is_committed).await }
    }
}

impl Verdict {
    /// Returns the verdict after a request has failed that cannot have committed the batch.
    pub(crate) fn of_error(error: Error) -> Self {
        match nothing_changed(error) {
            error if error.is_retryable() => Self::Disturbed(error),
            error => Self::Failed(error),
        }
    }
}
