//! [`Reader`]: reads the partitions and generations of a log.

use std::{fmt, time::Duration, vec};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::Result;

use crate::{
    Log, Position, StoredMessage,
    feed::{self, Messages},
    settings::Generation,
};

/// The time between two reads of the settings while a resize is not finished.
const RESIZE_INTERVAL: Duration = Duration::from_millis(250);

impl Log {
    /// Returns a reader of all messages that remain.
    ///
    /// The messages of a partition keep their order, and so do those with the same key.
    pub fn read_all(&self) -> Reader {
        let (messages, decoded) = (stream::empty().boxed(), Vec::new().into_iter());
        Reader { log: self.clone(), follows: false, next: Next::Start(None), messages, decoded }
    }

    /// Returns a reader of one partition, from the message at `position` on.
    ///
    /// If that is the only partition of its generation, the reader continues with all later
    /// generations. Otherwise it ends when a resize has closed the partition.
    pub fn read(&self, position: Position) -> Reader {
        Reader { next: Next::Start(Some(position)), ..self.read_all() }
    }
}

/// A reader of a log, created by [`Log::read_all`] or [`Log::read`]. It never writes to the store.
///
/// # Cost
/// One list and two gets to start in a partition. One list and one get for each segment, and one
/// get for each 8 MiB in it. One get for each slot that is not compacted, and one for up to 16 of
/// them. An idle follower sends one get a second for each partition. A reader keeps up to 32 MiB of
/// a segment in memory, and a follower 8 MiB for each partition.
#[must_use = "a reader sends no request until next is called"]
pub struct Reader {
    log: Log,
    follows: bool,
    next: Next,
    messages: Messages,
    decoded: vec::IntoIter<StoredMessage>,
}

/// What a reader does when its stream has ended.
#[derive(Clone, Copy, Debug)]
enum Next {
    Start(Option<Position>),
    Generation(u32),
    End,
}

impl Reader {
    /// Waits for new messages at the end of the log, instead of ending there.
    ///
    /// Call this before the first [`next`](Self::next). It has no effect later.
    pub fn follow(mut self) -> Self {
        self.follows |= matches!(self.next, Next::Start(_));
        self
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
    /// Panics if it is called outside of a Tokio runtime.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time; no message is lost.
    pub async fn next(&mut self) -> Result<Option<StoredMessage>> {
        loop {
            if let Some(message) = self.decoded.next() {
                return Ok(Some(message));
            }
            match (self.messages.try_next().await?, self.next) {
                (Some(messages), _) => self.decoded = messages.into_iter(),
                (None, Next::End) => return Ok(None),
                (None, _) => self.open_next().await?,
            }
        }
    }

    /// Replaces the stream that has ended.
    async fn open_next(&mut self) -> Result<()> {
        let (settings, follows) = (self.log.settings().await?, self.follows);
        let (mut feeds, mut generations) = (Vec::new(), settings.generations.clone());
        let mut continues = follows;
        match self.next {
            Next::Start(None) | Next::End => {}
            Next::Start(Some(position)) => {
                let partition = self.log.partition_at(&settings, position)?;
                feeds.push(vec![feed::messages(partition, Some(position.offset), follows)]);
                let is_whole = settings.generation(position.generation).is_some_and(|it| it.partitions == 1);
                generations.retain(|generation| is_whole && generation.number > position.generation);
                continues &= is_whole;
            }
            Next::Generation(number) => generations.retain(|generation| generation.number >= number),
        }
        if feeds.is_empty() && generations.is_empty() {
            self.log.store().environment().clock.sleep(RESIZE_INTERVAL).await;
        }
        // Only a reader of all that remains may start a later generation after its offset 0.
        let offset = (!matches!(self.next, Next::Start(None))).then_some(0);
        let open = |generation: Generation| {
            self.log
                .partitions(generation)
                .map(|partition| feed::messages(partition, offset, follows))
                .collect()
        };
        feeds.extend(generations.into_iter().map(open));
        let merge = move |feeds: Vec<Messages>| match follows {
            true => stream::select_all(feeds).boxed(),
            false => stream::iter(feeds).flatten().boxed(),
        };
        self.messages = stream::iter(feeds).flat_map(merge).fuse().boxed();
        self.next = if continues { Next::Generation(settings.current().number + 1) } else { Next::End };
        Ok(())
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader")
            .field("log", &self.log)
            .field("follows", &self.follows)
            .finish_non_exhaustive()
    }
}
