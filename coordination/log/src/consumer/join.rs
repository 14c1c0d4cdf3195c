//! [`Join`]: the options of a consumer.

use std::time::Duration;

use leasehold_coordination::{Node, Ttl};
use leasehold_core::{Backoff, BoxFuture, Error, Result};

use super::Consumer;
use crate::{Log, Start, settings::check_name};

impl Log {
    /// Joins the consumer group `group`, whose name follows the rules for logs. Await the result.
    ///
    /// Each member needs its own node name. A new group records its [start](Join::start), and
    /// receives all messages that follow.
    pub fn join(&self, group: &str, node: Node) -> Join {
        Join {
            log: self.clone(),
            group: group.to_owned(),
            node,
            ttl: Ttl::default(),
            start: Start::First,
            max_batch: 100,
            retry_delay: Duration::from_secs(1),
            max_retry_delay: Duration::ZERO,
            commit_interval: Duration::from_secs(1),
            max_poll_interval: Duration::from_secs(5),
            dead_letters: None,
            skips_removed: false,
            ends_if_empty: false,
        }
    }
}

/// A request to join a group, created by [`Log::join`]. `.await` returns the consumer.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name or an option is invalid.
/// - The errors of [`Leases::connect`](leasehold_coordination::Leases::connect).
///   Transient ones are retried for 30 s.
#[must_use = "a request is only sent by .await"]
#[derive(Debug)]
pub struct Join {
    pub(super) log: Log,
    pub(super) group: String,
    pub(super) node: Node,
    pub(super) ttl: Ttl,
    pub(super) start: Start,
    pub(super) max_batch: usize,
    retry_delay: Duration,
    max_retry_delay: Duration,
    pub(super) commit_interval: Duration,
    pub(super) max_poll_interval: Duration,
    /// The log for messages that fail, and the limit of their attempts.
    pub(super) dead_letters: Option<(Log, u32)>,
    pub(super) skips_removed: bool,
    pub(super) ends_if_empty: bool,
}

impl Join {
    /// Sets where a new group starts. The default is [`Start::First`].
    ///
    /// It has no effect if the group exists. Use [`Log::move_group`] for that.
    pub fn start(mut self, start: Start) -> Self {
        self.start = start;
        self
    }

    /// Sets how long the partitions of a dead member stay assigned to it. The default is 10 s.
    ///
    /// A partition without a message for this time is parked: the member releases its lease until
    /// the next one. Most other requests depend on it, so twice the time nearly halves their cost.
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets the limit of the messages in a batch. The default is 100.
    pub fn max_batch(mut self, messages: usize) -> Self {
        self.max_batch = messages;
        self
    }

    /// Sets the time from dropping a batch without a commit to its next delivery.
    ///
    /// The default is 1 s.
    pub fn retry_delay(mut self, delay: Duration) -> Self {
        self.retry_delay = delay;
        self
    }

    /// Doubles the [retry delay](Self::retry_delay) after each attempt of a message, up to `delay`.
    ///
    /// By default, the delay does not grow.
    pub fn max_retry_delay(mut self, delay: Duration) -> Self {
        self.max_retry_delay = delay;
        self
    }

    /// Sets the longest time between two polls of an idle partition. The default is 5 s.
    ///
    /// Above 1 s, the time is a tenth of that since the last message. It delays the next message,
    /// unless the store reports changes.
    pub fn max_poll_interval(mut self, interval: Duration) -> Self {
        self.max_poll_interval = interval;
        self
    }

    /// Ends the consumer when its group has stored commits for all messages of the log.
    ///
    /// That includes the partitions of other members. [`Consumer::next`] then returns `None`, and
    /// [`Consumer::has_finished`] returns `true`.
    pub fn until_empty(mut self) -> Self {
        self.ends_if_empty = true;
        self
    }

    /// Sets the time for which commits stay in memory after the offset of a partition was stored.
    ///
    /// The default is 1 s, which is the limit of Cloudflare R2 for the writes of one key. After a
    /// crash, the messages of these commits are delivered again. With zero, each commit is stored.
    pub fn commit_interval(mut self, interval: Duration) -> Self {
        self.commit_interval = interval;
        self
    }

    /// Appends a message to `log` and skips it, after `max_attempts` deliveries without a commit.
    ///
    /// Without this, a message that always fails blocks its partition. With it, each batch has one
    /// message. Each attempt is stored before the delivery, so a crash counts, too. That costs one
    /// put for each message. `log` must be shared, and can receive a message more than once.
    ///
    /// A dead letter has the key and the value of the message, and a [note](crate::DeadLetter).
    pub fn dead_letters(mut self, log: &Log, max_attempts: u32) -> Self {
        self.dead_letters = Some((log.clone(), max_attempts));
        self
    }

    /// Skips messages that were removed before the group committed them, and logs a warning.
    ///
    /// By default, [`Consumer::next`] fails there.
    pub fn skip_removed(mut self) -> Self {
        self.skips_removed = true;
        self
    }

    pub(super) fn max_attempts(&self) -> Option<u32> {
        self.dead_letters.as_ref().map(|(_, max_attempts)| *max_attempts)
    }

    /// Returns the delay after the failed attempt with this number, from 1.
    pub(super) fn delay_after(&self, attempt: u32) -> Duration {
        let max_delay = self.max_retry_delay.max(self.retry_delay);
        Backoff::new(self.retry_delay, max_delay).delay(attempt.saturating_sub(1))
    }

    fn check(&self) -> Result<()> {
        check_name("group", &self.group)?;
        let problem = match &self.dead_letters {
            _ if self.max_batch == 0 => "a batch cannot have 0 messages; allow at least 1",
            _ if self.max_poll_interval.is_zero() => "polls need a pause; use an interval above 0",
            Some((_, 0)) => "a message cannot have 0 attempts; allow at least 1",
            Some((log, _)) if log.is_exclusive() => "the log for dead letters is exclusive; use a shared one",
            Some((log, _)) if log.is_same(&self.log) => {
                "dead letters would be delivered again; use another log"
            }
            _ => return Ok(()),
        };
        Err(Error::invalid_input(problem))
    }
}

impl IntoFuture for Join {
    type Output = Result<Consumer>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async {
            self.check()?;
            Consumer::join(self).await
        })
    }
}
