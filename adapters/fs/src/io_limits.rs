//! Limits on how many calls use the filesystem at the same time.

use std::{
    pin::pin,
    sync::{Arc, LazyLock},
};

use futures_util::future::{Either, select};
use leasehold_core::{Clock, Error, ErrorKind, Key, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{
    descriptors::{self, Share},
    locks::Locks,
    records::is_record,
};

/// The maximum number of concurrent reads, of concurrent writes, and of concurrent writes of
/// records.
const MAX_CALLS: usize = 64;
/// The maximum number of concurrent writes that need the same lock.
const MAX_CALLS_PER_STRIPE: usize = 8;
/// The most descriptors that a call uses.
const DESCRIPTORS_PER_CALL: usize = 4;
/// The descriptors of a store from which two bulk writes run at a time, instead of one.
const DESCRIPTORS_FOR_TWO_BULK_WRITES: usize = 2_048;
/// The permits of each semaphore. A call takes more of them if its store has few descriptors.
const PERMITS: usize = MAX_CALLS * MAX_CALLS;

/// The permits for the [spare descriptors](descriptors::spare).
static SPARE: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(PERMITS)));

/// The permits of an open store. A call that gets none waits for one.
#[derive(Debug)]
pub(crate) struct IoPermits {
    reads: Arc<Semaphore>,
    writes: Arc<Semaphore>,
    record_writes: Arc<Semaphore>,
    bulk_writes: Arc<Semaphore>,
    stripes: Box<[Arc<Semaphore>]>,
    _share: Share,
}

/// A permit for one call. Dropping it admits the next call.
#[derive(Debug)]
pub(crate) struct IoPermit {
    _call: OwnedSemaphorePermit,
    /// The permit of a stricter limit that also applies.
    _stricter: Option<OwnedSemaphorePermit>,
}

impl IoPermits {
    /// Creates the permits of a store whose keys belong to one of `stripes` lock files.
    pub(crate) fn new(stripes: usize) -> Self {
        let semaphore = || Arc::new(Semaphore::new(PERMITS));
        Self {
            reads: semaphore(),
            writes: semaphore(),
            record_writes: semaphore(),
            bulk_writes: semaphore(),
            stripes: (0..stripes).map(|_| semaphore()).collect(),
            _share: Share::new(),
        }
    }

    pub(crate) async fn read(&self) -> Result<IoPermit> {
        Ok(IoPermit { _call: acquire_call(&self.reads).await?, _stricter: None })
    }

    /// Waits for the permit of a write of `key` that takes no lock.
    pub(crate) async fn write(&self, key: &Key) -> Result<IoPermit> {
        Ok(IoPermit { _call: acquire_call(self.writes(key)).await?, _stricter: None })
    }

    /// Returns the permits for writes of `key`. No number of other writes can delay a record.
    fn writes(&self, key: &Key) -> &Arc<Semaphore> {
        if is_record(key) { &self.record_writes } else { &self.writes }
    }

    pub(crate) async fn bulk_write(&self) -> Result<IoPermit> {
        let at_a_time = if Share::descriptors() < DESCRIPTORS_FOR_TWO_BULK_WRITES { 1 } else { 2 };
        let bulk_write = acquire(&self.bulk_writes, at_a_time).await?;
        Ok(IoPermit { _call: acquire_call(&self.writes).await?, _stricter: Some(bulk_write) })
    }

    /// Waits for the permit of a write that locks `key`, at most as long as for the lock itself.
    ///
    /// A lock that is never released blocks only the writes of its own stripe. Without a limit for
    /// each stripe they would take all permits.
    pub(crate) async fn locked_write(&self, locks: &Locks, key: &Key, clock: &dyn Clock) -> Result<IoPermit> {
        let number = locks.stripe_of(key);
        let at_a_time = MAX_CALLS_PER_STRIPE.min((own_calls() + spare_calls()) / 2);
        let semaphore = &self.stripes[number];
        let stripe = match semaphore.clone().try_acquire_many_owned((PERMITS / at_a_time) as u32) {
            Ok(permit) => permit,
            Err(_) => match select(pin!(acquire(semaphore, at_a_time)), clock.sleep(locks.timeout())).await {
                Either::Left((permit, _)) => permit?,
                Either::Right(_) => return Err(locks.timeout_error(number)),
            },
        };
        Ok(IoPermit { _call: acquire_call(self.writes(key)).await?, _stricter: Some(stripe) })
    }
}

/// Borrows all spare descriptors, unless some are in use.
pub(crate) fn borrow_spare() -> Option<IoPermit> {
    Some(IoPermit { _call: SPARE.clone().try_acquire_many_owned(PERMITS as u32).ok()?, _stricter: None })
}

/// Returns the number of concurrent calls of each kind for which a store has descriptors.
///
/// Each of the three kinds can use an eighth of them.
fn own_calls() -> usize {
    (Share::descriptors() / 8 / DESCRIPTORS_PER_CALL).clamp(2, MAX_CALLS)
}

fn spare_calls() -> usize {
    (descriptors::spare() / DESCRIPTORS_PER_CALL).clamp(1, MAX_CALLS)
}

/// Waits for a permit of `own`, or for a spare one if the store has few descriptors.
async fn acquire_call(own: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit> {
    match own_calls() {
        MAX_CALLS => acquire(own, MAX_CALLS).await,
        calls => acquire_either([(own, calls), (&SPARE, spare_calls())]).await,
    }
}

async fn acquire_either([own, spare]: [(&Arc<Semaphore>, usize); 2]) -> Result<OwnedSemaphorePermit> {
    select(pin!(acquire(own.0, own.1)), pin!(acquire(spare.0, spare.1))).await.factor_first().0
}

/// Waits until fewer than `at_a_time` calls have permits of `semaphore`.
async fn acquire(semaphore: &Arc<Semaphore>, at_a_time: usize) -> Result<OwnedSemaphorePermit> {
    let permit = semaphore.clone().acquire_many_owned((PERMITS / at_a_time) as u32).await;
    permit.map_err(|_| Error::new(ErrorKind::Unavailable, "the store is closed"))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn busy_store_borrows_the_spare_permits_but_not_those_of_another() {
        let [busy, idle, spare] = [(); 3].map(|()| Arc::new(Semaphore::new(PERMITS)));
        let take_all = |own| {
            Vec::from_iter(std::iter::from_fn(|| acquire_either([(own, 2), (&spare, 32)]).now_or_never()))
        };
        let permits = take_all(&busy);
        assert_eq!((permits.len(), take_all(&idle).len()), (34, 2));
    }
}
