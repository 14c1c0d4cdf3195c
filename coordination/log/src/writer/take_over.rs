//! [`TakeOver`]: makes a process the only writer of a partition.

use std::{fmt, future::pending};

use futures_util::FutureExt;
use leasehold_coordination::Token;
use leasehold_core::{BoxFuture, Error, Result};

use super::{
    Writer,
    appender::{Appender, Ownership},
};
use crate::{Log, Position, damage::damaged, fence};

impl Log {
    /// Makes the caller the owner of a partition of an exclusive log. Await the result.
    ///
    /// Pass the fencing token of a lease, a leadership or a shard. When the call returns, no former
    /// owner can append, and a reader sees all messages that they have appended.
    pub fn take_over(&self, partition: u32, token: Token) -> TakeOver {
        TakeOver { log: self.clone(), partition, token, until: pending().boxed() }
    }
}

/// A request to own a partition, created by [`Log::take_over`]. `.await` returns the writer.
///
/// The writer appends all messages to this partition, whichever keys they have.
///
/// # Errors
/// - [`Fenced`](leasehold_core::ErrorKind::Fenced) if the partition has had an owner with a greater
///   token. An owner with the same token is replaced.
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the log is shared, or has no such
///   partition.
///
/// # Cancel safety
/// A cancelled or failed call may have fenced the former owner.
#[must_use = "a request is only sent by .await"]
pub struct TakeOver {
    log: Log,
    partition: u32,
    token: Token,
    until: BoxFuture<'static, ()>,
}

impl TakeOver {
    /// Stops the writer when `ended` completes, such as `lease.ended()`.
    ///
    /// The log is safe without this. But the next owner takes over sooner if the former one stops.
    pub fn until(mut self, ended: impl Future + Send + 'static) -> Self {
        self.until = ended.map(drop).boxed();
        self
    }

    async fn run(self) -> Result<Writer> {
        let Self { log, partition: number, token, until } = self;
        if !log.is_exclusive() {
            return Err(Error::invalid_input(format!(
                "log {:?} is shared; use its shared writer",
                log.name()
            )));
        }
        let mut closed = None;
        let (tail, retention) = loop {
            let settings = log.finish_resize().await?;
            let generation = settings.current().number;
            let partition = log.partition_at(&settings, Position::new(generation, number, 0))?;
            if closed.replace(generation) == Some(generation) {
                return Err(damaged(format!("{partition} is closed, but the settings show no resize")));
            }
            if let Some(tail) = fence::take_over(&partition, token.get()).await? {
                break (tail, settings.retention);
            }
        };
        let ownership = Ownership { fence: tail.cursor.owner, until: until.shared() };
        Ok(Writer::spawn(&log, |requests| {
            let appender = Appender::exclusive(&log, tail, ownership, retention, requests);
            async move {
                let (_, mut compaction) = appender.run().await;
                compaction.finish().await;
            }
        }))
    }
}

impl IntoFuture for TakeOver {
    type Output = Result<Writer>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for TakeOver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { log, partition, token, .. } = self;
        let mut debug = f.debug_struct("TakeOver");
        debug.field("log", log).field("partition", partition).field("token", token).finish_non_exhaustive()
    }
}
