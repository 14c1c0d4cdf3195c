//! The messages of one partition as a stream, which can wait for new ones.

use std::{collections::VecDeque, time::Duration};

use futures_util::{StreamExt, stream};
use leasehold_core::{BoxStream, ChangeStream, Error, ErrorKind, Prefix, Result, Routine, WatchScope};
use leasehold_formats::log::SLOTS;
use tokio::task::JoinSet;

use crate::{
    StoredMessage, body::decode_messages, partition::Partition, read_ahead::Reservation, scan::Scan,
    slot::Slot,
};

/// The first time between the polls of an idle reader. It doubles up to [`POLL_INTERVAL`].
const FIRST_POLL: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which an idle reader reads the root. Its next slot may be compacted already.
const ROOT_INTERVAL: Duration = Duration::from_secs(10);
/// The number of chunks of a segment that a reader requests at the same time, after its first one.
const CHUNKS_AHEAD: usize = 4;
/// The number of decoded messages at which no further slot is decoded.
const ENOUGH_MESSAGES: usize = 1024;

/// Groups of consecutive messages. After an error, the stream continues at the same offset.
pub(crate) type Messages = BoxStream<'static, Result<Vec<StoredMessage>>>;

/// Returns the messages from `offset` on, or from the first one that remains.
///
/// If `follows`, the stream ends only at the end of a closed partition.
pub(crate) fn messages(partition: Partition, offset: Option<u64>, follows: bool) -> Messages {
    stream::unfold(Some(Feed::new(partition, offset, follows)), step).boxed()
}

/// Follows a partition from `offset` on. While it is idle, polls slow down to `max_poll_interval`.
pub(crate) fn follow(partition: Partition, offset: u64, max_poll_interval: Duration) -> Messages {
    stream::unfold(Some(Feed { max_poll_interval, ..Feed::new(partition, Some(offset), true) }), step).boxed()
}

/// Reads the next messages in a task, which continues while the caller is busy with another
/// partition. A request that is not polled could keep a connection for which the caller waits.
async fn step(feed: Option<Feed>) -> Option<(Result<Vec<StoredMessage>>, Option<Feed>)> {
    let mut task = JoinSet::new();
    if let Some(mut feed) = feed {
        task.spawn(Routine::mark(Routine::current(), async { (feed.next().await, feed) }));
    }
    let Some(Ok((item, feed))) = task.join_next().await else {
        let message = "a task of the reader has panicked, or has ended with its runtime; read again";
        return Some((Err(Error::new(ErrorKind::Unexpected, message)), None));
    };
    item.transpose().map(|item| (item, Some(feed)))
}

struct Feed {
    partition: Partition,
    /// The offset of the first message. `None` until it is known which one remains.
    offset: Option<u64>,
    follows: bool,
    scan: Option<Scan>,
    /// The slots that are read, and not yet decoded.
    slots: VecDeque<Slot>,
    /// The memory of these slots, and of the messages that the caller has from them.
    reservation: Option<Reservation>,
    /// Whether the end of the partition followed these slots.
    is_end: bool,
    changes: Option<ChangeStream>,
    max_poll_interval: Duration,
    /// The time on the monotonic clock since which the feed waits for a message.
    idle_since: Option<Duration>,
}

impl Feed {
    fn new(partition: Partition, offset: Option<u64>, follows: bool) -> Self {
        Self {
            partition,
            offset,
            follows,
            scan: None,
            slots: VecDeque::new(),
            reservation: None,
            is_end: false,
            changes: None,
            max_poll_interval: POLL_INTERVAL,
            idle_since: None,
        }
    }

    async fn next(&mut self) -> Result<Option<Vec<StoredMessage>>> {
        while self.slots.is_empty() {
            let Some(scan) = &mut self.scan else {
                self.changes = self.subscribe().await;
                self.scan = Some(Scan::open(&self.partition, self.offset.unwrap_or(0)).await?);
                continue;
            };
            scan.skips_removed = self.offset.is_none();
            let start = scan.offset.max(scan.tail.root.first);
            self.reservation = None;
            let reservation = (self.follows && !self.is_end).then(|| self.partition.read_ahead.reserve());
            reservation.iter().for_each(|reserved| scan.limit(reserved.bytes()));
            let (slots, is_end) = match self.is_end {
                false => scan.next().await?,
                true if !self.follows || scan.tail.cursor.closed => return Ok(None),
                true => {
                    let now = self.partition.store.environment().clock.monotonic();
                    let idle_since = *self.idle_since.get_or_insert(now);
                    wait(scan, &mut self.changes, idle_since, self.max_poll_interval).await?
                }
            };
            let bytes = slots.iter().map(|slot| slot.bytes.len()).sum();
            self.reservation = reservation.map(|reserved| reserved.shrink_to(bytes));
            // A follower reads all partitions at the same time, so it would need too much memory.
            scan.chunks = if self.follows { 1 } else { CHUNKS_AHEAD };
            self.offset = self.offset.or((is_end || !slots.is_empty()).then_some(start));
            (self.slots, self.is_end) = (slots.into(), is_end);
        }
        self.idle_since = None;
        let mut messages = Vec::new();
        while let Some(slot) = self.slots.front().filter(|_| messages.len() < ENOUGH_MESSAGES) {
            match decode_messages(slot, self.partition.position(0)) {
                Ok(decoded) => messages.extend(decoded),
                Err(error) if messages.is_empty() => return Err(error),
                Err(_) => break,
            }
            self.slots.pop_front();
        }
        messages.retain(|message| Some(message.position.offset) >= self.offset);
        Ok(Some(messages))
    }

    /// Subscribes to new slots. Notifications only save polling, so an error does not matter.
    async fn subscribe(&mut self) -> Option<ChangeStream> {
        let slots = Prefix::new(self.partition.key(SLOTS)).ok().filter(|_| self.follows)?;
        self.partition.store.adapter().watch(&WatchScope::Prefix(slots)).await.ok()?
    }
}

/// Waits at the end of the partition until it may have changed. Returns the same as [`Scan::next`].
async fn wait(
    scan: &mut Scan,
    changes: &mut Option<ChangeStream>,
    idle_since: Duration,
    max_poll_interval: Duration,
) -> Result<(Vec<Slot>, bool)> {
    let clock = scan.tail.partition.store.environment().clock.clone();
    let start = clock.monotonic();
    loop {
        let idle = clock.monotonic().saturating_sub(idle_since);
        // A slower poll delays a message by at most a tenth of the time without messages.
        let interval = POLL_INTERVAL.max(idle / 10).min(max_poll_interval);
        let mut is_notified = false;
        match changes {
            Some(stream) => tokio::select! {
                biased;
                change = stream.next() => match change {
                    Some(_) => is_notified = true,
                    None => *changes = None,
                },
                () = clock.sleep(interval) => {}
            },
            None => clock.sleep(interval.min(idle + FIRST_POLL)).await,
        }
        let routine = (idle >= POLL_INTERVAL && !is_notified).then_some(Routine::Poll).or(Routine::current());
        let value = Routine::mark(routine, scan.tail.partition.read_slot(scan.tail.cursor.slot)).await?;
        if value.is_some() || is_notified || clock.monotonic().saturating_sub(start) >= ROOT_INTERVAL {
            let (routine, mut values) = (routine.filter(|_| value.is_none()), vec![value]);
            if values[0].is_some() {
                values.push(scan.tail.partition.read_slot(scan.tail.cursor.slot + 1).await?);
            }
            let step = Routine::mark(routine, scan.tail.confirm(values)).await?;
            return Ok(scan.accept(step));
        }
    }
}
