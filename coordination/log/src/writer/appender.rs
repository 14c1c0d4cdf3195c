//! The part of a writer that appends to one partition: group commit and fairness.

use std::{collections::VecDeque, time::Duration};

use futures_util::{
    FutureExt,
    future::{Shared, join},
};
use leasehold_core::{BoxFuture, Environment, Error, ErrorKind, Result};
use tokio::sync::mpsc::UnboundedReceiver;

use super::{
    compaction::Compaction,
    queue::Queue,
    request::Request,
    round::{MAX_PIPELINE, Pending, Round},
};
use crate::{Log, Retention, partition::Partition, tail::Tail};

/// The time for which a writer pauses between its puts after it has noticed another one.
const YIELD_FOR: Duration = Duration::from_secs(10);
/// The longest put time that determines such a pause.
const MAX_PUT_TIME: Duration = Duration::from_secs(1);
/// The longest time for which a writer waits for the next calls of concurrent callers.
const MAX_GATHER_TIME: Duration = Duration::from_millis(5);
/// The idle time after which a shared writer catches up first. Its slot may be compacted by then.
const STALE_AFTER: Duration = Duration::from_secs(10);
/// The time after which a busy owner reads the root, to notice a process that waits to fence it.
const ROOT_INTERVAL: Duration = Duration::from_secs(1);

/// The right to append to an exclusive partition.
pub(super) struct Ownership {
    /// The id of the writer's fence.
    pub(super) fence: u64,
    /// Completes when the writer must stop.
    pub(super) until: Shared<BoxFuture<'static, ()>>,
}

impl Ownership {
    fn has_ended(&self) -> bool {
        self.until.clone().now_or_never().is_some()
    }
}

pub(super) struct Appender {
    partition: Partition,
    environment: Environment,
    /// `None` before the first put, and after an error.
    tail: Option<Tail>,
    ownership: Option<Ownership>,
    queue: Queue,
    compaction: Compaction,
    lost_races: u32,
    /// Times on the monotonic clock.
    last_round: Duration,
    last_root_read: Duration,
    yields_until: Duration,
    next_put: Duration,
}

impl Appender {
    pub(super) fn shared(
        log: &Log,
        partition: Partition,
        retention: Retention,
        requests: UnboundedReceiver<Request>,
    ) -> Self {
        let environment = log.store().environment().clone();
        let now = environment.clock.monotonic();
        Self {
            queue: Queue::new(partition.clone(), requests),
            partition,
            environment,
            tail: None,
            ownership: None,
            compaction: Compaction::new(log, retention),
            lost_races: 0,
            last_round: now,
            last_root_read: now,
            yields_until: now,
            next_put: now,
        }
    }

    pub(super) fn exclusive(
        log: &Log,
        tail: Tail,
        ownership: Ownership,
        retention: Retention,
        requests: UnboundedReceiver<Request>,
    ) -> Self {
        let partition = tail.partition.clone();
        Self {
            tail: Some(tail),
            ownership: Some(ownership),
            ..Self::shared(log, partition, retention, requests)
        }
    }

    /// Appends until the channel ends, or a shared partition is closed. Returns the calls that
    /// remain then, and the compaction that is running.
    pub(super) async fn run(mut self) -> (Vec<Request>, Compaction) {
        while (self.ownership.is_some() || !self.tail.as_ref().is_some_and(|tail| tail.cursor.closed))
            && self.queue.wait().await
        {
            self.pause().await;
            self.queue.receive();
            if let Err(error) = self.append().await {
                self.queue.reject(&error);
                self.tail = None;
                while self.ownership.is_some() && self.queue.wait().await {
                    self.queue.reject(&stopped(&error));
                }
            }
        }
        (self.queue.close().await, self.compaction)
    }

    /// Waits for other writers, and for more calls if the first one lingers.
    async fn pause(&mut self) {
        let lingers = self.lost_races == 0 && !self.queue.is_full();
        let linger = self.queue.calls.front().filter(|_| lingers).map(|first| first.linger);
        let clock = &self.environment.clock;
        let delay = self.next_put.saturating_sub(clock.monotonic()).max(linger.unwrap_or_default());
        if !delay.is_zero() {
            clock.sleep(delay).await;
        }
    }

    /// Sends one round of slots from the front of the queue.
    async fn append(&mut self) -> Result<()> {
        let mut tail = self.current_tail().await?;
        self.check_ownership(&tail)?;
        let pending = if tail.cursor.closed { VecDeque::new() } else { self.fill_slots(&tail) };
        if let Some(last) = pending.back().map(|last| last.slot.number) {
            let first = tail.cursor.slot;
            let slot_bytes = pending.iter().map(|it| it.slot.bytes.len()).sum::<usize>() / pending.len();
            if self.send(&mut tail, pending).await? {
                // An owner can have added slots to its round.
                let last = if self.ownership.is_some() { tail.cursor.slot - 1 } else { last };
                self.compaction.start_if_due(&tail, first..=last, slot_bytes as u64).await;
            }
        }
        self.last_round = self.environment.clock.monotonic();
        self.tail = Some(tail);
        Ok(())
    }

    /// Takes the tail, and catches up if a put at its cursor would probably be in vain.
    async fn current_tail(&mut self) -> Result<Tail> {
        let Some(mut tail) = self.tail.take() else { return Tail::at_end(&self.partition).await };
        let now = self.environment.clock.monotonic();
        let is_stale = now.saturating_sub(self.last_round) >= STALE_AFTER && self.ownership.is_none();
        let has_yielded = now < self.yields_until && self.lost_races == 0;
        let expects_other =
            self.queue.calls.front().and_then(|first| first.at).is_some_and(|at| at != tail.cursor.offset);
        if is_stale || has_yielded || expects_other {
            let last = tail.cursor.last;
            tail.catch_up().await?;
            if has_yielded && tail.cursor.last != last {
                self.yields_until = now + YIELD_FOR;
            }
        }
        Ok(tail)
    }

    fn check_ownership(&self, tail: &Tail) -> Result<()> {
        let Some(ownership) = &self.ownership else { return Ok(()) };
        let reason = if tail.cursor.closed {
            "the log was resized or deleted".to_owned()
        } else if tail.cursor.owner != ownership.fence {
            format!("a writer with fencing token {} has taken over", tail.cursor.token)
        } else if ownership.has_ended() {
            "its lease has ended".to_owned()
        } else {
            return Ok(());
        };
        let message =
            format!("this writer no longer owns {}, because {reason}; take over again", self.partition);
        Err(Error::new(ErrorKind::Fenced, message))
    }

    /// Moves calls from the queue into the slots of one round. Rejects the first call if it expects
    /// another offset.
    fn fill_slots(&mut self, tail: &Tail) -> VecDeque<Pending> {
        let (mut pending, mut cursor) = (VecDeque::new(), tail.cursor);
        while pending.len() < if self.ownership.is_some() { MAX_PIPELINE } else { 1 }
            && let Some(next) = self.queue.take_slot(cursor, tail.cursor)
        {
            cursor = next.slot.after();
            pending.push_back(next);
        }
        // Only the cursor is certain. The offset of a later call depends on who wins the race.
        if let Some(request) = self.queue.calls.pop_front_if(|_| pending.is_empty()) {
            let (partition, end, at) = (&self.partition, cursor.offset, request.at.unwrap_or_default());
            request.reject(&Error::conflict(format!(
                "the next offset of {partition} is {end}, not {at}; read the log and decide again"
            )));
        }
        pending
    }

    /// Runs a round. Returns `false` if it has lost a race; the calls are in the queue again then.
    async fn send(&mut self, tail: &mut Tail, pending: VecDeque<Pending>) -> Result<bool> {
        let (contention, is_owner) = (tail.root.contention, self.ownership.is_some());
        let start = self.environment.clock.monotonic();
        let reads_root = is_owner && start.saturating_sub(self.last_root_read) >= ROOT_INTERVAL;
        let partition = &self.partition;
        let root = async { if reads_root { partition.read_root().await.ok() } else { None } };
        let calls: usize = pending.iter().map(|pending| pending.requests.len()).sum();
        // The round must end for the next read of the root, and for a process that waits.
        let (queue, clock) = (&mut self.queue, &self.environment.clock);
        let ownership = self.ownership.as_ref().filter(|_| start >= self.yields_until);
        let refill = &mut |cursor, confirmed| {
            ownership.filter(|it| clock.monotonic() < start + ROOT_INTERVAL && !it.has_ended())?;
            queue.receive();
            queue.is_full().then(|| queue.take_slot(cursor, confirmed))?
        };
        let (result, root) = join(Round { tail: &mut *tail, pending, is_owner, refill }.run(), root).await;
        let ((lost, put_time), now) = (result?, self.environment.clock.monotonic());
        if let Some((root, _)) = root {
            tail.root.contention = tail.root.contention.max(root.contention);
            self.last_root_read = now;
        }
        let has_won = lost.is_empty();
        if tail.root.contention != contention || !(has_won || is_owner) {
            self.yields_until = now + YIELD_FOR;
        }
        if has_won && now < self.yields_until {
            let put_time = put_time.min(MAX_PUT_TIME);
            self.next_put = now + self.environment.jitter(put_time * 3);
        } else if has_won {
            self.queue.receive();
            // Callers often append again at once. Without a pause they would miss the next put, so
            // each of their calls would take two.
            if calls + self.queue.calls.len() > 1 && !self.queue.is_full() {
                self.next_put = now + (put_time / 16).min(MAX_GATHER_TIME);
            }
        }
        self.lost_races = if has_won { 0 } else { self.lost_races + 1 };
        lost.into_iter().rev().for_each(|request| self.queue.calls.push_front(request));
        tail.report_lost_races(self.lost_races).await?;
        Ok(has_won)
    }
}

/// Returns the error of the calls that an exclusive writer receives after `cause`.
fn stopped(cause: &Error) -> Error {
    match cause.kind() {
        ErrorKind::Fenced => cause.clone(),
        kind => Error::new(kind, "the writer has stopped after an error; take over again")
            .retryable(false)
            .with_source(cause.clone()),
    }
}
