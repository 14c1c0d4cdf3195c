//! [`Batch`]: the messages of one delivery.

use std::{fmt, marker::PhantomData, time::Duration};

use leasehold_coordination::{EndReason, Token};
use leasehold_core::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};

use super::claim::{Delivery, Stop};
use crate::StoredMessage;

/// The limit of the JSON text of a state.
const MAX_STATE_BYTES: usize = 64 << 10;
/// The limit of the cause of a failure.
const MAX_CAUSE_BYTES: usize = 1024;
/// The longest sleep before a lease is checked. A suspend counts only for the lease.
const MAX_SLEEP: Duration = Duration::from_millis(250);

/// Consecutive messages of one partition, returned by [`Consumer::next`](super::Consumer::next).
///
/// If a batch is dropped without a commit, its messages are delivered again after the
/// [retry delay](super::Join::retry_delay). Other partitions continue meanwhile.
///
/// The member keeps the partition while the batch exists, unless its lease cannot be renewed. Stop
/// a long job when that is [about to end](Self::expiring), or protect its writes with the
/// [fencing token](Self::token).
#[must_use = "the messages are delivered again unless the batch is committed"]
pub struct Batch<'a> {
    delivery: Delivery,
    consumer: PhantomData<&'a mut ()>,
}

impl Batch<'_> {
    pub(super) fn new(delivery: Delivery) -> Self {
        Self { delivery, consumer: PhantomData }
    }

    /// Ends the borrow of the consumer, so that the batch can move to a task.
    ///
    /// The consumer then delivers batches of its other partitions.
    ///
    /// # Examples
    /// ```
    /// # use leasehold_coordination::Node;
    /// # use leasehold_log::{Log, Message};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let log = Log::create(&store, "jobs").partitions(4).await?;
    /// # log.writer().append(Message::new("resize")).await?;
    /// let mut consumer = log.join("resizer", Node::new("worker-1")?).until_empty().await?;
    /// while let Some(batch) = consumer.next().await? {
    ///     let batch = batch.into_owned();
    ///     tokio::spawn(async move {
    ///         println!("{:?}", batch.messages());
    ///         batch.commit().await
    ///     });
    /// }
    /// consumer.leave().await
    /// # }
    /// ```
    pub fn into_owned(self) -> Batch<'static> {
        Batch::new(self.delivery)
    }

    /// Returns the messages. There is at least one.
    pub fn messages(&self) -> &[StoredMessage] {
        &self.delivery.messages
    }

    /// Returns the number of this delivery of the first message, from 1.
    ///
    /// Only a group with [dead letters](super::Join::dead_letters) stores the number. In other
    /// groups, each new owner of the partition starts at 1.
    pub fn attempt(&self) -> u32 {
        self.delivery.progress.attempts
    }

    /// Returns the fencing token, which exceeds those of all former owners of the partition.
    ///
    /// A fencing token is at least the time of its assignment. So it also grows after a resize,
    /// unless the clocks of the members differ by more than the time between two assignments.
    pub fn token(&self) -> Token {
        self.delivery.guard.token()
    }

    /// Returns for how long this member has the partition without a further renewal.
    ///
    /// Returns zero if its lease has ended.
    pub fn remaining(&self) -> Duration {
        self.delivery.guard.remaining()
    }

    /// Returns whether this member has the partition at this moment.
    pub fn is_valid(&self) -> bool {
        self.delivery.guard.is_valid()
    }

    /// Returns the error of the last renewal of the lease, or `None` if it succeeded.
    pub fn renewal_error(&self) -> Option<Error> {
        self.delivery.guard.renewal_error()
    }

    /// Waits until the lease of the partition ends, and returns the reason.
    ///
    /// It completes before another member can take the partition over.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again at any time.
    pub fn ended(&self) -> impl Future<Output = EndReason> + Send + 'static {
        self.delivery.guard.ended()
    }

    /// Waits until the lease of the partition has ended, or at most `margin` of it remains.
    ///
    /// A lease that is renewed in time has more than half of its time to live. So with a margin of
    /// a quarter, this completes only if renewals fail.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again at any time.
    pub async fn expiring(&self, margin: Duration) {
        while self.remaining() > margin {
            self.delivery.claim.context.sleep(self.remaining().saturating_sub(margin).min(MAX_SLEEP)).await;
        }
    }

    /// Returns the state that the group has [committed](Self::commit_with) in this partition.
    ///
    /// Returns `None` if it has committed none. The partitions of a new generation have none.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the state is not a `T`.
    pub fn state<T: DeserializeOwned>(&self) -> Result<Option<T>> {
        let invalid = |error| {
            Error::invalid_input("the state of the group has another type; use that type, or another group")
                .with_source(error)
        };
        self.delivery.progress.state.as_deref().map(serde_json::from_str).transpose().map_err(invalid)
    }

    /// Records that the group has processed the messages. The state stays as it is.
    ///
    /// The offset is stored at most once in the [commit interval](super::Join::commit_interval).
    /// The call waits for that if the interval has passed, or if this was the last attempt.
    ///
    /// # Errors
    /// - [`Fenced`](leasehold_core::ErrorKind::Fenced) if this member has lost the partition. The
    ///   consumer can continue, and the next owner may receive the messages again.
    /// - The store's error if it is permanent or lasts for 30 s.
    ///
    /// # Cancel safety
    /// After the first poll, the consumer has the commit, and stores it in the background.
    pub async fn commit(self) -> Result<()> {
        self.finish(None).await
    }

    /// Works like [`commit`](Self::commit), and replaces the state in the same write.
    ///
    /// A state that is computed from [`state`](Self::state) and the messages counts each message
    /// exactly once, however often it is delivered.
    ///
    /// # Errors
    /// Those of `commit`, and [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `state`
    /// has no JSON text of at most 64 KiB.
    pub async fn commit_with(self, state: &(impl Serialize + Sync)) -> Result<()> {
        let json = serde_json::to_string(state).map_err(|error| {
            Error::invalid_input("the state cannot be written as JSON; use another type").with_source(error)
        })?;
        if json.len() > MAX_STATE_BYTES {
            return Err(Error::invalid_input(format!(
                "a state of {} bytes exceeds the limit of {MAX_STATE_BYTES}; store it, and commit its key",
                json.len()
            )));
        }
        self.finish(Some(json)).await
    }

    /// Records that the attempt has failed. Dropping the batch does the same, without a cause.
    ///
    /// After the last attempt, the first 1,024 bytes of `cause` are in the
    /// [dead letter](crate::DeadLetter).
    pub fn fail(self, cause: impl fmt::Display) {
        let mut cause = cause.to_string();
        let end = (0..=MAX_CAUSE_BYTES).rfind(|end| cause.is_char_boundary(*end));
        cause.truncate(end.unwrap_or_default());
        self.delivery.claim.update_attempts(|progress| progress.cause = Some(cause));
    }

    /// Returns the messages to the consumer, which delivers them again at once. No attempt is used.
    ///
    /// Call this if a job is interrupted by a shutdown, and then
    /// [`Consumer::leave`](super::Consumer::leave).
    pub fn give_back(mut self) {
        self.delivery.has_failed = false;
        let earlier_attempts = self.attempt() - 1;
        self.delivery.claim.update_attempts(|progress| progress.attempts = earlier_attempts);
    }

    async fn finish(mut self, new_state: Option<String>) -> Result<()> {
        self.delivery.has_failed = false;
        let Delivery { claim, guard, messages, progress, .. } = &self.delivery;
        let must_save = claim.update(|state| {
            // After a crash, the last attempt would be a dead letter, although it has succeeded.
            let is_urgent = claim.is_exhausted(state) || state.end.is_some() || state.stop == Stop::Now;
            state.advance(progress.offset + messages.len() as u64);
            state.progress.state = new_state.or(state.progress.state.take());
            is_urgent || !guard.is_valid() || claim.context.now() >= state.next_save
        });
        if must_save { claim.save().await } else { Ok(()) }
    }
}

impl fmt::Debug for Batch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (messages, attempt) = (self.messages(), self.attempt());
        f.debug_struct("Batch")
            .field("messages", &messages)
            .field("attempt", &attempt)
            .finish_non_exhaustive()
    }
}
