//! Lets the updates and increments of one key take turns, and share requests.

use std::{
    future::poll_fn,
    sync::{Arc, Mutex},
    task::Poll,
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Either, Shared, WeakShared, select},
};

use super::update::Stored;
use crate::{
    Error, ErrorKind, Key, Result, Store,
    safety::InternalFolder,
    turns::{Place, lock},
};

/// The most times that a shared write yields, so that the callers of the last one can join it. Each
/// caller that joins polls it once.
const MAX_YIELDS: usize = 1_024;
/// The time after which a caller polls a shared write again. `Shared` leaves a concurrent wake-up
/// to the thread that polls, and that thread may become idle.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What the callers of one key share.
#[derive(Default)]
pub(super) struct HotKey {
    /// The number of requests that have started.
    requests: u64,
    /// The number and the result of the last request, if waiters can use it.
    last: Option<(u64, Result<Stored>)>,
    /// Whether the last write has met an outage.
    has_failed: bool,
    /// The number and the error of the last write, if it and the one before have met an outage.
    failed_write: Option<(u64, Error)>,
    /// The writes that increments can still join, for each sign.
    open: [Option<(Total, WeakShared<Write>)>; 2],
}

/// The sum of the increments of a write, or `None` once it is sent.
type Total = Arc<Mutex<Option<i64>>>;
/// Returns the value of the counter before the write, and its total.
type Write = BoxFuture<'static, (Result<i64>, i64)>;

/// One call that takes turns.
pub(super) struct Caller {
    pub(super) place: Place<HotKey>,
    /// The number of the last request whose result this caller must not use.
    seen: u64,
    /// The number of the last request before the arrival of this caller.
    arrived: u64,
}

impl Caller {
    /// Returns the result of a request that has started since this caller arrived or last looked.
    pub(super) fn shared_result(&mut self) -> Option<Result<Stored>> {
        let (number, result) = self.place.shared(|key| key.last.clone().filter(|(it, _)| *it > self.seen))?;
        self.seen = number;
        Some(result)
    }

    /// Sends a request. `share` converts its result for the callers that wait at its start.
    pub(super) async fn send<T>(
        &mut self,
        request: impl Future<Output = Result<T>>,
        share: fn(&Result<T>) -> Option<Result<Stored>>,
    ) -> Result<T> {
        self.seen = self.place.shared(|key| {
            (key.requests, key.last) = (key.requests + 1, None);
            key.requests
        });
        let result = self.place.run(request).await;
        self.place.shared(|key| {
            if key.requests == self.seen {
                key.last = share(&result).map(|shared| (self.seen, shared));
            }
        });
        result
    }

    /// Sends a write, and records an outage for the callers that wait at its start.
    pub(super) async fn write<T>(&mut self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let result = self.send(request, |_| None).await;
        let outage = result.as_ref().err().filter(|error| error.is_outage() && !error.is_conflict());
        self.place.shared(|key| {
            key.failed_write = outage.filter(|_| key.has_failed).map(|error| (self.seen, error.clone()));
            key.has_failed = outage.is_some();
        });
        result
    }

    /// Fails if a second write in a row has met an outage while this caller waited.
    ///
    /// Otherwise each waiter would wait for the timeouts of all before it.
    pub(super) fn check_earlier_write(&self) -> Result<()> {
        let failed = self.place.shared(|key| key.failed_write.clone().filter(|(it, _)| *it > self.arrived));
        let Some((_, error)) = failed else { return Ok(()) };
        let fact = format!("an earlier write of the key has failed: {}", error.fact());
        Err(Error::new(error.kind(), fact + "; this call has written nothing, try again").retryable(true))
    }
}

impl Store {
    /// Adds a caller of `key`. Returns `None` for Leasehold's own records, which take no turns.
    pub(super) fn caller(&self, key: &Key) -> Option<Caller> {
        let path = match self.base_and_prefix().1 {
            "" => key.clone(),
            prefix => Key::from_stored(format!("{prefix}{key}")).ok()?,
        };
        let place = InternalFolder::of(&path).is_none().then(|| self.turns.enter(path))?;
        let arrived = place.shared(|key| key.requests);
        Some(Caller { seen: arrived, arrived, place })
    }

    /// Adds `delta` on a store whose increments of one key would race, or wait for each other.
    pub(super) async fn increment_in_turn(&self, key: &Key, delta: i64, swaps: bool) -> Result<i64> {
        // An increment that cannot lose a race need not wait for updates and transactions.
        let line =
            Key::from_stored(format!("{key}/+")).ok().filter(|_| !swaps).unwrap_or_else(|| key.clone());
        let Some(mut caller) = self.caller(&line) else { return self.adapter.increment(key, delta).await };
        if !caller.place.is_alone() {
            let (mut write, offset) = self.join_write(&caller, &line, key, delta);
            let (before, total) = loop {
                let timer = self.environment.clock.sleep(POLL_INTERVAL);
                if let Either::Left((output, _)) = select(&mut write, timer).await {
                    break output;
                }
            };
            match before {
                // The total can overflow although this increment does not.
                Err(error)
                    if error.kind() == ErrorKind::InvalidInput
                        && !error.is_indeterminate()
                        && total != delta => {}
                before => return before.map(|before| before + offset),
            }
        }
        caller.place.take_turn(&*self.environment.clock).await;
        caller.write(self.adapter.increment(key, delta)).await
    }

    /// Adds `delta` to a write that is not sent yet. Returns the write, and its total so far.
    ///
    /// Each caller polls the write, so it continues if some of them are dropped.
    fn join_write(&self, caller: &Caller, line: &Key, key: &Key, delta: i64) -> (Shared<Write>, i64) {
        let (total, writer) =
            (Arc::new(Mutex::new(Some(delta))), self.caller(line).expect("the key takes turns"));
        // It is created outside of the lock, because its drop needs that lock.
        let new = self.clone().send_total(writer, key.clone(), total.clone()).boxed().shared();
        caller.place.shared(|key| {
            let open = &mut key.open[usize::from(delta < 0)];
            let joined = open.as_ref().and_then(|(total, write)| {
                let mut total = lock(total);
                let (sum, write) = (total.as_ref()?.checked_add(delta)?, write.upgrade()?);
                *total = Some(sum);
                Some((write, sum))
            });
            joined.unwrap_or_else(|| {
                *open = new.downgrade().map(|write| (total, write));
                (new.clone(), delta)
            })
        })
    }

    async fn send_total(self, mut writer: Caller, key: Key, total: Total) -> (Result<i64>, i64) {
        writer.place.take_turn(&*self.environment.clock).await;
        for _ in 0..MAX_YIELDS {
            let before = *lock(&total);
            yield_now().await;
            if *lock(&total) == before {
                break;
            }
        }
        let total = lock(&total).take().expect("only this function closes the write");
        (writer.write(self.adapter.increment(&key, total)).await.map(|sum| sum - total), total)
    }
}

/// Lets the other tasks of the executor run.
async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
