//! [`Reader`]: reads the partitions and generations of a log.

use std::{collections::BTreeMap, fmt, panic, time::Duration, vec};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{BoxStream, Error, ErrorKind, Result};
use tokio::{
    runtime::{self, Handle},
    task::JoinSet,
};

use crate::{
    Log, Position, StoredMessage,
    feed::{self, Messages},
    partition::Partition,
};

/// The time between two reads of the settings while a resize is not finished.
const RESIZE_INTERVAL: Duration = Duration::from_millis(250);

impl Log {
    /// Returns a reader of all messages that remain.
    ///
    /// The messages of a partition keep their order, and so do those with the same key.
    pub fn read_all(&self) -> Reader {
        Reader {
            log: self.clone(),
            follows: false,
            runtime: None,
            current: Next::All,
            next: Next::All,
            offsets: BTreeMap::new(),
            opening: JoinSet::new(),
            messages: stream::empty().boxed(),
            decoded: Vec::new().into_iter(),
        }
    }

    /// Returns a reader of one partition, from the message at `position` on.
    ///
    /// If that is the only partition of its generation, the reader continues with all later
    /// generations. Otherwise it ends when a resize has closed the partition.
    pub fn read(&self, position: Position) -> Reader {
        Reader { next: Next::Partition(position), current: Next::Partition(position), ..self.read_all() }
    }

    /// Returns a reader of all partitions that starts at `positions`.
    ///
    /// Pass the result of [`end_positions`](Self::end_positions) or
    /// [`positions_at`](Self::positions_at). A partition without a position starts at offset 0.
    pub fn read_from(&self, positions: impl IntoIterator<Item = Position>) -> Reader {
        let start = Next::Positions(positions.into_iter().collect());
        Reader { next: start.clone(), current: start, ..self.read_all() }
    }
}

/// A reader of a log, created by [`Log::read_all`], [`Log::read`] or [`Log::read_from`].
///
/// It never writes to the store.
///
/// # Cost
/// Two lists and two gets to start in a partition. One list and one get for each segment, and one
/// get for each 8 MiB in it. One get for each slot that is not compacted, and one for up to 16 of
/// them. An idle follower sends one get a second for each partition. A reader keeps up to 32 MiB of
/// a segment in memory, and a follower also 128 KiB or one slot for each partition.
#[must_use = "a reader sends no request until next is called"]
pub struct Reader {
    log: Log,
    follows: bool,
    /// The runtime of the last call, which has the tasks of the reader.
    runtime: Option<runtime::Id>,
    /// What `messages` reads.
    current: Next,
    next: Next,
    offsets: Offsets,
    /// The task that opens the next stream. It continues if a call is cancelled.
    opening: JoinSet<Result<(Messages, Next)>>,
    messages: Messages,
    decoded: vec::IntoIter<StoredMessage>,
}

/// The offset of the next message in each partition, by the position of its offset 0.
type Offsets = BTreeMap<Position, u64>;

/// What a reader does when its stream has ended.
#[derive(Clone, Debug)]
enum Next {
    All,
    Partition(Position),
    Positions(Vec<Position>),
    Generation(u32),
    End,
}

impl Reader {
    /// Waits for new messages at the end of the log, instead of ending there.
    ///
    /// Call this before the first [`next`](Self::next). It has no effect later.
    pub fn follow(mut self) -> Self {
        self.follows |= self.runtime.is_none();
        self
    }

    /// Returns the messages as a stream, which ends after its first error.
    pub fn stream(self) -> BoxStream<'static, Result<StoredMessage>> {
        let next = |mut reader: Self| async { Ok(reader.next().await?.map(|message| (message, reader))) };
        stream::try_unfold(self, next).fuse().boxed()
    }

    /// Returns the next message, or `None` at the end.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the position is after the
    ///   end, if the next message was removed, or if the log was deleted.
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the next message is damaged or lost.
    /// - The store's error if it is permanent or lasts for 30 s.
    ///
    /// An error skips nothing. The next call tries to read the same message.
    ///
    /// # Panics
    /// Panics if it is called outside of a Tokio runtime. It can also pass on a panic of a layer.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time; no message and no progress is lost.
    pub async fn next(&mut self) -> Result<Option<StoredMessage>> {
        loop {
            if let Some(message) = self.decoded.next() {
                return Ok(Some(message));
            }
            let runtime = Handle::current().id();
            if self.runtime.replace(runtime).is_some_and(|last| last != runtime) {
                // The other runtime may never run its tasks again.
                self.restart();
            }
            match (self.messages.try_next().await, &self.next) {
                (Ok(Some(messages)), _) => {
                    let last = messages.last().map(|last| last.position.next());
                    self.offsets.extend(last.map(|it| (Position { offset: 0, ..it }, it.offset)));
                    self.decoded = messages.into_iter();
                }
                (Ok(None), Next::End) => return Ok(None),
                (Ok(None), _) => self.open_next().await?,
                (Err(error), _) => {
                    // A stream cannot continue after a panic of its task.
                    if error.kind() == ErrorKind::Unexpected {
                        self.restart();
                    }
                    return Err(error);
                }
            }
        }
    }

    /// Drops the tasks. The current stream is opened again after the messages that it has returned.
    fn restart(&mut self) {
        (self.messages, self.opening) = (stream::empty().boxed(), JoinSet::new());
        self.next = self.current.clone();
    }

    /// Replaces the stream that has ended.
    async fn open_next(&mut self) -> Result<()> {
        if self.opening.is_empty() {
            self.current = self.next.clone();
            self.opening.spawn(open(self.log.clone(), self.next.clone(), self.offsets.clone(), self.follows));
        }
        match self.opening.join_next().await {
            Some(Ok(opened)) => (self.messages, self.next) = opened?,
            Some(Err(error)) if error.is_panic() => panic::resume_unwind(error.into_panic()),
            _ => {
                return Err(Error::new(
                    ErrorKind::Unexpected,
                    "the runtime is shutting down; use another one",
                ));
            }
        }
        Ok(())
    }
}

/// Returns the stream that `next` describes, and what follows it. `offsets` replace its starts.
async fn open(log: Log, next: Next, mut offsets: Offsets, follows: bool) -> Result<(Messages, Next)> {
    let settings = log.settings().await?;
    let (mut feeds, mut generations) = (Vec::new(), settings.generations.clone());
    let mut continues = follows;
    match &next {
        Next::All | Next::End => {}
        Next::Partition(position) => {
            let partition = log.partition_at(&settings, *position)?;
            let offset = offsets.get(&partition.position(0)).unwrap_or(&position.offset);
            feeds.push(vec![feed::messages(partition, Some(*offset), follows)]);
            let is_whole = settings.generation(position.generation).is_some_and(|it| it.partitions == 1);
            generations.retain(|generation| is_whole && generation.number > position.generation);
            continues &= is_whole;
        }
        Next::Positions(positions) => {
            for position in positions {
                offsets.entry(log.partition_at(&settings, *position)?.position(0)).or_insert(position.offset);
            }
            // Positions from the status lack the empty generations, whose offset 0 may be removed.
            let first = positions.iter().map(|position| position.generation).min().unwrap_or(0);
            let first = first.min(generations[settings.empty_generations].number);
            generations.retain(|generation| generation.number >= first);
        }
        Next::Generation(number) => generations.retain(|generation| generation.number >= *number),
    }
    if feeds.is_empty() && generations.is_empty() {
        log.store().environment().clock.sleep(RESIZE_INTERVAL).await;
    }
    // Only a reader of all that remains may start after offset 0.
    let default = (!matches!(next, Next::All)).then_some(0);
    let open = |partition: Partition| {
        let offset = offsets.get(&partition.position(0)).copied().or(default);
        feed::messages(partition, offset, follows)
    };
    feeds.extend(generations.into_iter().map(|generation| log.partitions(generation).map(open).collect()));
    let merge = move |feeds: Vec<Messages>| match follows {
        true => stream::select_all(feeds).boxed(),
        false => stream::iter(feeds).flatten().boxed(),
    };
    let next = if continues { Next::Generation(settings.current().number + 1) } else { Next::End };
    Ok((stream::iter(feeds).flat_map(merge).fuse().boxed(), next))
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader")
            .field("log", &self.log)
            .field("follows", &self.follows)
            .finish_non_exhaustive()
    }
}
