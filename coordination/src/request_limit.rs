//! Limits the requests of a holder, so that they do not delay its renewals on a busy store.
//!
//! The limit follows the response time, like the window of TCP Vegas. The reads and the writes of
//! each store have their own, because a store that reads fast can write slowly.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use leasehold_core::{Clock, Result, StorageAdapter, Store};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::{
    Ttl,
    call::{CALL_WITHIN, MAX_CALL_TIME, may_recover, within},
};

/// The default of the lowest limit. An idle holder has twice as much.
pub(crate) const MIN_REQUESTS: usize = 16;

/// The time after which an unused part of the limit ends, because the store can have become slower.
const PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(crate) enum Access {
    Read,
    Write,
}

/// A limit of concurrent requests, which grows with fast responses and shrinks with slow ones.
///
/// Clones share it.
#[derive(Clone)]
pub(crate) struct RequestLimit {
    min: usize,
    stores: Arc<Mutex<Vec<StoreWindows>>>,
    /// The time of a response above which the store counts as congested, unless none is faster.
    slow: Duration,
    /// The monotonic time since which the caller waits, if that is before its request.
    pub(crate) waits_since: Option<Duration>,
}

type StoreWindows = (Weak<dyn StorageAdapter>, [Arc<Mutex<Window>>; 2]);

/// The time since which a request waits, and a number. The oldest request is sent first.
type Ticket = (Duration, u64);

#[derive(Default)]
struct Window {
    min: usize,
    size: usize,
    /// The start of each request, by its ticket.
    in_flight: BTreeMap<Ticket, Duration>,
    waiting: BTreeMap<Ticket, oneshot::Sender<()>>,
    last_ticket: u64,
    /// The average time of a response while few requests are in flight.
    usual: Option<Duration>,
    /// The shortest time of a successful request since the window was last idle.
    fastest: Option<Duration>,
    /// The most requests in flight since `period_start`.
    peak: usize,
    period_start: Duration,
}

impl RequestLimit {
    pub(crate) fn new(min: usize) -> Self {
        Self { min: min.max(1), stores: Arc::default(), slow: Duration::ZERO, waits_since: None }
            .for_ttl(Ttl::default())
    }

    /// Returns the same limit for a holder with this time to live.
    pub(crate) fn for_ttl(&self, ttl: Ttl) -> Self {
        // Responses take twice as long by the time at which the first slow one arrives.
        Self { slow: (ttl.get() / 10).min(CALL_WITHIN / 3), ..self.clone() }
    }

    /// Waits until a request may be sent. The caller must be polled until it drops the permit.
    pub(crate) async fn acquire<'a>(&self, access: Access, store: &'a Store) -> Permit<'a> {
        let (window, clock) = (self.window(access, store), &*store.environment().clock);
        let (ticket, granted) = window.lock().enter(clock.monotonic(), self.waits_since);
        let permit = Permit { window: window.clone(), ticket, clock, slow: self.slow };
        let Some(mut granted) = granted else { return permit };
        while within(clock, MAX_CALL_TIME, &mut granted).await.is_none() {
            // A request that has outlived its timeout is in a runtime that no longer runs.
            let (mut window, now) = (window.lock(), clock.monotonic());
            window.in_flight.retain(|_, start| now.saturating_sub(*start) <= MAX_CALL_TIME);
            window.admit(now);
        }
        permit
    }

    fn window(&self, access: Access, store: &Store) -> Arc<Mutex<Window>> {
        let (adapter, mut stores) = (Arc::downgrade(store.base_and_prefix().0), self.stores.lock());
        let index = stores.iter().position(|(known, _)| known.ptr_eq(&adapter)).unwrap_or_else(|| {
            let new = |()| Window { min: self.min, size: self.min.saturating_mul(2), ..Window::default() };
            stores.retain(|(known, _)| known.strong_count() > 0);
            stores.push((adapter, [(); 2].map(new).map(|window| Arc::new(window.into()))));
            stores.len() - 1
        });
        stores[index].1[access as usize].clone()
    }
}

impl Window {
    /// Returns the ticket of a new request, and a receiver if it must wait.
    fn enter(&mut self, now: Duration, since: Option<Duration>) -> (Ticket, Option<oneshot::Receiver<()>>) {
        let elapsed = now.saturating_sub(self.period_start);
        if elapsed >= PERIOD {
            let used = if elapsed < 2 * PERIOD { self.peak } else { self.in_flight.len() };
            self.size = self.size.min(used.max(self.min).saturating_mul(2));
            self.fastest.take_if(|_| self.in_flight.is_empty());
            (self.peak, self.period_start) = (self.in_flight.len(), now);
        }
        self.last_ticket += 1;
        let ticket = (since.unwrap_or(now), self.last_ticket);
        if self.in_flight.len() < self.size {
            self.start(ticket, now);
            return (ticket, None);
        }
        let (grant, granted) = oneshot::channel();
        self.waiting.insert(ticket, grant);
        (ticket, Some(granted))
    }

    fn admit(&mut self, now: Duration) {
        while self.in_flight.len() < self.size
            && let Some((ticket, grant)) = self.waiting.pop_first()
        {
            self.start(ticket, now);
            let _ = grant.send(());
        }
    }

    fn start(&mut self, ticket: Ticket, now: Duration) {
        self.in_flight.insert(ticket, now);
        self.peak = self.peak.max(self.in_flight.len());
    }
}

/// The place of one request in a [`RequestLimit`].
pub(crate) struct Permit<'a> {
    window: Arc<Mutex<Window>>,
    ticket: Ticket,
    clock: &'a dyn Clock,
    slow: Duration,
}

impl Permit<'_> {
    /// Awaits the request, and adapts the limit to its response.
    pub(crate) async fn send<T>(self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let (in_flight, start) = (self.window.lock().in_flight.len(), self.clock.monotonic());
        let result = request.await;
        let (time, mut window) = (self.clock.monotonic().saturating_sub(start), self.window.lock());
        let usual = window.usual.unwrap_or(time);
        if in_flight <= window.min.saturating_mul(2) {
            window.usual = Some((usual * 15 + time.min(self.slow)) / 16);
        }
        if result.is_ok() {
            window.fastest = Some(window.fastest.map_or(time, |fastest| fastest.min(time)));
        }
        // A short queue keeps the store busy. A longer one only delays handovers.
        if time > self.slow.min(usual + self.slow / 8).max(window.fastest.unwrap_or_default() * 3 / 2) {
            window.size = (window.size - 1).max(window.min);
        } else if !window.waiting.is_empty() && !result.as_ref().is_err_and(may_recover) {
            // So the limit doubles in each round trip, or grows fourfold without any queue.
            window.size += if time < usual + self.slow / 64 { 3 } else { 1 };
        }
        result
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut window = self.window.lock();
        window.in_flight.remove(&self.ticket);
        window.waiting.remove(&self.ticket);
        if !window.waiting.is_empty() {
            window.admit(self.clock.monotonic());
        }
    }
}
