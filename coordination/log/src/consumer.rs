//! [`Consumer`]: a member of a group that shares the partitions of a log.
//!
//! Each generation has a shard coordinator with one shard for each partition. A group starts a
//! generation after it has finished the previous one, so messages with one key keep their order.
//!
//! Background tasks send all requests: one for the `membership`, and one `worker` for each
//! partition. The methods of a consumer and of a batch only change a `claim` in memory and wait.
//! So a call that is cancelled loses nothing, and a running job delays nothing.

mod backlog;
mod batch;
mod claim;
mod claims;
mod context;
mod join;
mod membership;
mod worker;

use std::{fmt, future::pending, sync::Arc};

use leasehold_core::{Error, ErrorKind, Result};
use tokio::sync::{oneshot, watch};

pub use batch::Batch;
use claim::Offer;
use claims::Claims;
use context::Context;
pub use join::Join;
use membership::{Ending, Membership};

/// A member of a consumer group, created by [`Log::join`](crate::Log::join).
///
/// Each partition is assigned to one member at a time. Each message is delivered at least once: if
/// a member ends before it commits, another one receives the same messages.
///
/// A consumer has its own thread, which also works while the caller runs a job or blocks its
/// runtime. That thread stores commits, reads ahead, and gives partitions to other members.
///
/// # Cost
/// That of a lease and a [`Reader`](crate::Reader) for each partition, and of a member of a
/// [`LeaseCoordinator`](leasehold_coordination::shards::LeaseCoordinator). One put a second for
/// each partition with commits. A partition needs no lease after a [time to live](Join::ttl)
/// without messages.
pub struct Consumer {
    context: Arc<Context>,
    claims: Arc<Claims>,
    /// Asks the task to leave the group. If it is dropped instead, the task ends at once.
    leave: oneshot::Sender<()>,
    ending: watch::Receiver<Option<Ending>>,
}

impl Consumer {
    async fn join(options: Join) -> Result<Self> {
        let (context, claims) = (Arc::new(Context::new(options)), Arc::<Claims>::default());
        let membership = Membership::join(context.clone(), claims.clone()).await?;
        let ((leave, is_leaving), (end, ending)) = (oneshot::channel(), watch::channel(None));
        let task = async move { drop(end.send_replace(membership.run(is_leaving).await)) };
        leasehold_coordination::spawn_background(context.options.log.store(), Box::pin(task))?;
        Ok(Self { context, claims, leave, ending })
    }

    /// Waits for the next messages of one of this member's partitions.
    ///
    /// A partition has one batch at a time, and does not move to another member before that has
    /// ended. To process several partitions at the same time, use [`Batch::into_owned`].
    ///
    /// Returns `None` if another process has joined under the same node name, or if the consumer
    /// [has finished](Self::has_finished).
    ///
    /// # Errors
    /// Those of [`Reader::next`](crate::Reader::next), and permanent errors of the leases. An error
    /// skips nothing, and the call can be retried.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time. With
    /// [`dead_letters`](Join::dead_letters), it may have stored an attempt, which the next call
    /// delivers. That attempt is lost only if the member ends without [`leave`](Self::leave).
    pub async fn next(&mut self) -> Result<Option<Batch<'_>>> {
        loop {
            self.context.take_error()?;
            let delay = match self.claims.take() {
                Offer::Ready(delivery) => return Ok(Some(Batch::new(delivery))),
                Offer::After(delay) => Some(delay),
                Offer::Nothing | Offer::Counting => None,
            };
            let timer = async {
                match delay {
                    Some(delay) => self.context.sleep(delay).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                ending = ended(&mut self.ending) => return ending.map(|_| None),
                () = self.context.wakes_caller.notified() => {}
                () = timer => {}
            }
        }
    }

    /// Returns `true` if the consumer has ended because its group had committed all messages.
    ///
    /// Only a consumer with [`Join::until_empty`] ends that way.
    pub fn has_finished(&self) -> bool {
        self.ending.borrow().as_ref().is_some_and(|ending| ending.has_finished)
    }

    /// Stores all commits now, instead of after the [commit interval](Join::commit_interval).
    ///
    /// # Errors
    /// Those of [`Batch::commit`].
    ///
    /// # Cancel safety
    /// If the call is cancelled, the commits are stored in the background.
    pub async fn flush(&mut self) -> Result<()> {
        self.claims.save().await
    }

    /// Stores all commits and leaves the group, so that others can take the partitions over.
    ///
    /// They do so at once if the store reports changes, and otherwise within half a time to live.
    ///
    /// It does not wait for [owned batches](Batch::into_owned). Each keeps its partition until it
    /// is dropped, and can no longer be committed. It uses no attempt.
    ///
    /// If a consumer is only dropped, others can wait for the time to live, and the messages of its
    /// last commits are delivered again.
    ///
    /// # Errors
    /// Those of [`flush`](Self::flush), and of the leases.
    ///
    /// # Cancel safety
    /// A cancelled call is at least as good as dropping the consumer.
    pub async fn leave(mut self) -> Result<()> {
        let flushed = self.flush().await;
        // The task has ended already if `next` has returned `None`.
        let _ = self.leave.send(());
        flushed.and(ended(&mut self.ending).await.and_then(|ending| ending.left))
    }
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer").field("options", &self.context.options).finish_non_exhaustive()
    }
}

async fn ended(ending: &mut watch::Receiver<Option<Ending>>) -> Result<Ending> {
    let ending = ending.wait_for(Option::is_some).await.ok().and_then(|ending| ending.clone());
    ending.ok_or_else(|| {
        Error::new(
            ErrorKind::Unexpected,
            "the task of the consumer has panicked or lost its runtime; join again",
        )
    })
}
