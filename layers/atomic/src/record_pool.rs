//! [`RecordPool`]: chooses the commit record of each attempt, and limits the running attempts.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::future::{Either, select};
use leasehold_core::Environment;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::{record::RECORDS, storage::StoredRecord};

/// The number of attempts that a handle runs in tasks, including their background work.
const MAX_RUNNING: usize = 128;

/// The commit records that one handle uses.
///
/// A handle keeps its records, so it need not read them. Nothing stops another handle from choosing
/// the same one. One of the two commits then conflicts, and that handle chooses another record.
#[derive(Debug)]
pub(crate) struct RecordPool {
    environment: Environment,
    /// The longest wait for a reservation without progress. Its runtime may be idle.
    ttl: Duration,
    permits: Arc<Semaphore>,
    released: Notify,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Records whose last batch is finished. The one that was written longest ago is used first,
    /// because some stores limit the rate of writes to a key.
    idle: VecDeque<StoredRecord>,
    /// The numbers of the idle and the reserved records.
    numbers: HashSet<u16>,
    next_ticket: u64,
    /// The tickets of the reservations, each with the time until which flushes wait for it.
    ///
    /// The first flush sets that time. Until then, the runtime of both may have been idle.
    expiries: BTreeMap<u64, Option<Duration>>,
    /// The time until which it is worth waiting for a permit.
    permits_expire: Duration,
}

/// The use of a record by one attempt. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    pub(crate) number: u16,
    /// The record, if it is known and its last batch is finished. Only then does the handle keep
    /// it.
    pub(crate) finished: Option<StoredRecord>,
    pool: Arc<RecordPool>,
    ticket: u64,
    permit: Option<OwnedSemaphorePermit>,
}

impl RecordPool {
    pub(crate) fn new(environment: Environment, ttl: Duration) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(MAX_RUNNING));
        Arc::new(Self { environment, ttl, permits, released: Notify::new(), state: Mutex::default() })
    }

    /// Reserves an idle record, or a random one. Waits while [`MAX_RUNNING`] are reserved, as long
    /// as these make progress.
    pub(crate) async fn reserve(self: &Arc<Self>) -> Reservation {
        let permit = self.permit().await;
        let mut state = self.state.lock();
        let finished = state.idle.pop_front();
        let number = finished.as_ref().map(|record| record.number).unwrap_or_else(|| {
            let start = (self.environment.random.next_u64() % u64::from(RECORDS)) as u16;
            let mut numbers = (start..RECORDS).chain(0..start);
            // Two attempts can share a record, as those of two handles can.
            numbers.find(|number| state.numbers.insert(*number)).unwrap_or(start)
        });
        state.next_ticket += 1;
        let reservation =
            Reservation { number, finished, pool: self.clone(), ticket: state.next_ticket, permit };
        drop(state);
        reservation.renew();
        reservation
    }

    /// Waits until all earlier reservations have ended or expired.
    pub(crate) async fn wait_until_idle(&self) {
        let last = self.state.lock().next_ticket;
        loop {
            let released = pin!(self.released.notified());
            let Some(wait) = self.last_expiry(last).and_then(|expiry| self.time_until(expiry)) else {
                return;
            };
            select(released, self.environment.clock.sleep(wait)).await;
        }
    }

    /// Returns the time at which the reservations up to `ticket` have expired, if there are any.
    fn last_expiry(&self, ticket: u64) -> Option<Duration> {
        let (new, mut state) = (self.new_expiry(), self.state.lock());
        state.expiries.range_mut(..=ticket).map(|(_, expiry)| *expiry.get_or_insert(new)).max()
    }

    fn new_expiry(&self) -> Duration {
        self.environment.clock.monotonic().saturating_add(self.ttl)
    }

    async fn permit(&self) -> Option<OwnedSemaphorePermit> {
        if let Ok(permit) = self.permits.clone().try_acquire_owned() {
            return Some(permit);
        }
        let mut acquire = pin!(self.permits.clone().acquire_owned());
        loop {
            let expiry = self.state.lock().permits_expire;
            let expired = self.environment.clock.sleep(self.time_until(expiry)?);
            if let Either::Left((permit, _)) = select(acquire.as_mut(), expired).await {
                return permit.ok();
            }
        }
    }

    /// Returns `None` if `time` has come.
    fn time_until(&self, time: Duration) -> Option<Duration> {
        Some(time.saturating_sub(self.environment.clock.monotonic())).filter(|wait| !wait.is_zero())
    }
}

impl Reservation {
    /// Returns `true` if the attempt counts towards [`MAX_RUNNING`], and so may run in a task.
    pub(crate) fn has_permit(&self) -> bool {
        self.permit.is_some()
    }

    /// Records that the attempt makes progress, so that other calls continue to wait for it.
    pub(crate) fn renew(&self) {
        let (expiry, mut state) = (self.pool.new_expiry(), self.pool.state.lock());
        state.expiries.insert(self.ticket, None);
        if self.has_permit() {
            state.permits_expire = expiry;
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = self.pool.state.lock();
        state.expiries.remove(&self.ticket);
        match self.finished.take().filter(|_| state.idle.len() < MAX_RUNNING) {
            Some(record) => state.idle.push_back(record),
            None => _ = state.numbers.remove(&self.number),
        }
        drop(state);
        self.pool.released.notify_waiters();
    }
}
