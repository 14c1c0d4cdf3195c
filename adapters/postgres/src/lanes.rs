//! Limits the concurrent calls of a store, so that a burst opens no further connections.
//!
//! A server has few connections for all its clients, and an idle process polls in bursts. So each
//! kind of call has a lane for one or two at a time, until calls keep waiting. The pool closes the
//! connections that are not used any more.

use std::{sync::Arc, time::Duration};

use leasehold_core::{Clock, Key, safety::InternalFolder};
use parking_lot::Mutex;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};

use crate::session::Access;

/// The time for which the calls of a program wait, before the limits are lifted.
const SHORT_BURST: Duration = Duration::from_millis(250);
/// The same for reads of locks and logs. An idle worker sends several for each of its partitions.
const LONG_BURST: Duration = Duration::from_secs(4);
/// The longest gap within one burst, such as between two calls of a task.
const MAX_GAP: Duration = Duration::from_millis(20);
/// The longest time that a call waits. The connections of its lane may have been dropped.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// The time after a lasting load for which there are no limits.
const UNLIMITED_FOR: Duration = Duration::from_secs(5);

/// The time after a pause of a lane in which each of its bursts counts as short. Otherwise the
/// narrow lanes would slow down a command that runs once, and a request with a time limit.
const START: Duration = Duration::from_secs(8);
/// The time without a call that counts as such a pause. An idle process polls more often.
const PAUSE: Duration = Duration::from_secs(60);

/// The folders with the messages of logs, which can be large.
const MESSAGES: [&str; 3] = ["/slots/", "/segments/", "/blocks/"];

/// The keys that a call uses.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target<'a> {
    Key(&'a Key),
    List,
    Other,
}

impl Target<'_> {
    /// Returns `true` for a record of locks, logs or clusters.
    pub(crate) fn is_record(self) -> bool {
        matches!(self, Self::Key(key) if InternalFolder::is_coordination(key))
    }
}

pub(crate) struct Lanes {
    clock: Arc<dyn Clock>,
    /// The monotonic time until which no call waits.
    unlimited_until: Mutex<Duration>,
    values: Lane,
    /// The small writes of locks and logs, so that a renewal waits for no read and no large value.
    record_writes: Lane,
    /// The reads of locks and logs, and all lists.
    record_reads: Lane,
    /// A waiter reads the sessions of all holders, so these reads may never pause.
    session_reads: Lane,
}

struct Lane {
    width: usize,
    max_burst: Duration,
    permits: Semaphore,
    load: Mutex<Load>,
}

#[derive(Default)]
struct Load {
    /// The calls that run or wait.
    calls: usize,
    /// The monotonic start and end of the last time in which they exceeded the width of the lane.
    burst: (Duration, Duration),
    /// The monotonic times of the first call after a pause, and of the last call.
    active: Option<(Duration, Duration)>,
}

/// A call that may use a connection until this is dropped.
pub(crate) struct Admitted<'a> {
    lanes: &'a Lanes,
    lane: &'a Lane,
    permit: Option<SemaphorePermit<'a>>,
}

impl Lanes {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let lane = |width, max_burst| Lane {
            width,
            max_burst,
            permits: Semaphore::new(width),
            load: Mutex::default(),
        };
        Self {
            clock,
            unlimited_until: Mutex::default(),
            values: lane(2, SHORT_BURST),
            record_writes: lane(1, SHORT_BURST * 2),
            record_reads: lane(2, LONG_BURST),
            session_reads: lane(1, Duration::MAX),
        }
    }

    /// Waits until a call may start.
    pub(crate) async fn admit(&self, target: Target<'_>, access: Access) -> Admitted<'_> {
        let lane = match (target, access) {
            (Target::List, _) => &self.record_reads,
            _ if !target.is_record() => &self.values,
            (Target::Key(key), Access::Write) if MESSAGES.iter().any(|it| key.contains(it)) => &self.values,
            (_, Access::Write) => &self.record_writes,
            (Target::Key(key), _) if leasehold_formats::locks::is_session(key) => &self.session_reads,
            _ => &self.record_reads,
        };
        let (wait, mut admitted) = (self.count(lane, 1), Admitted { lanes: self, lane, permit: None });
        if !wait.is_zero() {
            admitted.permit = timeout(wait, lane.permits.acquire()).await.ok().and_then(Result::ok);
        }
        admitted
    }

    /// Counts a call that starts or ends. Returns how long a new call waits for its lane.
    fn count(&self, lane: &Lane, change: isize) -> Duration {
        let (mut load, now) = (lane.load.lock(), self.clock.monotonic());
        let before = load.calls;
        load.calls = before.saturating_add_signed(change);
        let since = load.active.filter(|(_, last)| now < *last + PAUSE).map_or(now, |(since, _)| since);
        load.active = Some((since, now));
        let mut burst = Duration::ZERO;
        if before.max(load.calls) > lane.width {
            let is_new = before <= lane.width && now > load.burst.1 + MAX_GAP;
            load.burst = (if is_new { now } else { load.burst.0 }, now);
            burst = now.saturating_sub(load.burst.0);
        }
        let mut unlimited_until = self.unlimited_until.lock();
        let wait = if now < since + START { SHORT_BURST } else { lane.max_burst }.saturating_sub(burst);
        if wait.is_zero() {
            let end = if burst < lane.max_burst { since + START } else { now + UNLIMITED_FOR };
            *unlimited_until = end.max(*unlimited_until);
        }
        if now < *unlimited_until { Duration::ZERO } else { wait.min(MAX_WAIT) }
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.lanes.count(self.lane, -1);
    }
}

#[cfg(test)]
mod tests;
