//! Sends one conditional write until its outcome is known.

use std::time::Duration;

use futures_util::future::OptionFuture;
use leasehold_core::{Backoff, Bytes, Error, ErrorKind, Key, Precondition, Result, Store, Version};

use crate::{
    call::{may_recover, read_with_timeout, write_with_timeout},
    history::History,
    request_limit::{Access, RequestLimit},
};

/// The maximum number of times that a write is sent.
const MAX_ATTEMPTS: u32 = 12;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(640));

/// Returns the time limit of the next call, or an error if no time is left.
///
/// A reference to a closure, so that [`ConditionalWrite::send`] is compiled once.
type TimeLeft<'a> = &'a (dyn Fn() -> Result<Duration> + Sync);

/// Reads the history from an encoded record.
type HistoryOf<'a> = &'a (dyn Fn(&Bytes) -> Result<History> + Sync);

/// A conditional write of a whole record.
///
/// Each retry has the same bytes and the same precondition, so the write is applied at most
/// once. If an earlier copy is applied first, the retry conflicts, and the next read finds the
/// operation ID in the record. If the retry is applied first, the earlier copy can never be
/// applied, because the version it expects does not return.
pub(crate) struct ConditionalWrite<'a> {
    pub(crate) store: &'a Store,
    pub(crate) key: &'a Key,
    pub(crate) bytes: &'a Bytes,
    /// The version to replace. `None` creates the record.
    pub(crate) base: Option<&'a Version>,
    /// The history in `bytes`.
    pub(crate) history: &'a History,
    /// `None` for the records of coordination, whose writes must not wait.
    pub(crate) limit: Option<&'a RequestLimit>,
}

/// The outcome of a write according to the stored record.
pub(crate) enum WriteStatus {
    /// The write was applied. Contains its version, or `None` if another write has replaced it.
    Applied(Option<Version>),
    /// The record has not changed. Send the write again.
    Pending,
    /// The write was not applied, and can no longer be applied.
    Rejected,
    /// The record has changed, and its history is too short to contain the write.
    Unknown,
}

impl WriteStatus {
    /// Determines the status of the write with `base` and `history` from the stored record.
    pub(crate) fn of(base: Option<&Version>, history: &History, stored: Option<(History, Version)>) -> Self {
        match (stored, base) {
            (None, None) => Self::Pending,
            (None, Some(_)) => Self::Unknown,
            (Some((_, version)), Some(base)) if version == *base => Self::Pending,
            (Some((stored, version)), _) => match stored.mentions(history) {
                Some(true) => Self::Applied((stored == *history).then_some(version)),
                Some(false) => Self::Rejected,
                None => Self::Unknown,
            },
        }
    }
}

impl ConditionalWrite<'_> {
    /// Sends the write until its outcome is known. Returns its version, or `None` if it was applied
    /// and replaced by another write.
    ///
    /// # Errors
    /// - `Conflict`, not indeterminate, if the record has changed. The write can no longer be
    ///   applied.
    /// - Any other error of the store. If [`is_indeterminate`](Error::is_indeterminate) returns
    ///   `true`, the write may have been applied, or may still be applied.
    pub(crate) async fn send(
        &self,
        time_left: TimeLeft<'_>,
        history_of: HistoryOf<'_>,
    ) -> Result<Option<Version>> {
        let environment = self.store.environment();
        let precondition = match self.base {
            Some(version) => Precondition::Matches(version.clone()),
            None => Precondition::Absent,
        };
        let mut unknown = false;
        let qualified = |error: Error, unknown| if unknown { error.indeterminate() } else { error };
        for attempt in 0..MAX_ATTEMPTS {
            let permit = self.limit.map(|limit| limit.acquire(Access::Write, self.store));
            let permit = OptionFuture::from(permit).await;
            let limit = time_left().map_err(|error| qualified(error, unknown))?;
            let put = self.store.put(self.key, self.bytes.clone()).precondition(precondition.clone());
            let put = write_with_timeout(&*environment.clock, limit, put.into_future());
            let result = match permit {
                Some(permit) => permit.send(put).await,
                None => put.await,
            };
            let error = match result {
                Ok(version) => return Ok(Some(version)),
                Err(error) => error,
            };
            unknown |= error.is_indeterminate();
            if error.is_conflict() {
                if !unknown {
                    return Err(error);
                }
                // The conflict may be with an earlier copy of this write.
                match self.status(limit, history_of).await {
                    Ok(WriteStatus::Applied(version)) => return Ok(version),
                    Ok(WriteStatus::Rejected) => return Err(Error::conflict(error.message().to_owned())),
                    Ok(WriteStatus::Unknown) => return Err(error.indeterminate()),
                    Ok(WriteStatus::Pending) => {}
                    Err(error) if may_recover(&error) => {}
                    Err(error) => return Err(error.indeterminate()),
                }
            } else if !may_recover(&error) || attempt + 1 == MAX_ATTEMPTS {
                return Err(qualified(error, unknown));
            }
            environment.clock.sleep(environment.jitter(BACKOFF.delay(attempt)).min(limit)).await;
        }
        let message = "the outcome of the write is not known after several attempts; try again later";
        Err(qualified(Error::new(ErrorKind::Unavailable, message), unknown))
    }

    /// Reads the record and returns the status of this write.
    async fn status(&self, limit: Duration, history_of: HistoryOf<'_>) -> Result<WriteStatus> {
        let stored = async {
            let Some(object) = self.store.get(self.key).await? else { return Ok(None) };
            let version = object.version().clone();
            Ok(Some((history_of(&object.bytes().await?)?, version)))
        };
        let stored = read_with_timeout(&*self.store.environment().clock, limit, Box::pin(stored)).await?;
        Ok(WriteStatus::of(self.base, self.history, stored))
    }
}
