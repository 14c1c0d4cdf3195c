//! The state in memory of a partition that is assigned to a consumer. This sends no request.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use leasehold_coordination::shards::ShardGuard;
use leasehold_core::{Error, Result};
use tokio::sync::watch;

use super::context::Context;
use crate::{StoredMessage, partition::Partition, progress::Progress};

/// A partition that a consumer, its current batch and its worker share.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) context: Arc<Context>,
    pub(super) partition: Partition,
    pub(super) state: watch::Sender<State>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The lease, until it ends or is parked. A batch has a clone, so its partition does not move.
    pub(super) guard: Option<Arc<ShardGuard>>,
    /// The reason why nothing more is stored. It is set when the worker ends.
    pub(super) end: Option<Error>,
    pub(super) stop: Stop,
    pub(super) turn: Turn,

    pub(super) is_loaded: bool,
    /// The progress with all commits. Without a limit of attempts, these are only in memory.
    pub(super) progress: Progress,
    /// The messages from the offset on, as far as they are read.
    pub(super) messages: VecDeque<StoredMessage>,
    /// Whether the partition is closed, and has no further messages.
    pub(super) is_at_end: bool,
    /// The time on the monotonic clock before which no message is delivered.
    pub(super) not_before: Duration,

    /// The number of changes of the progress that must be stored.
    pub(super) revision: u64,
    pub(super) stored_revision: u64,
    /// The time on the monotonic clock until which changes stay in memory.
    pub(super) next_save: Duration,
    /// The revision for which a caller waits. It is stored without delay.
    pub(super) awaited_revision: u64,
    /// The error of the last save for which a caller has waited.
    pub(super) save_error: Option<Error>,
}

/// The request to release a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stop {
    #[default]
    No,
    AfterBatch,
    Now,
}

/// The state of the delivery of the first message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Turn {
    #[default]
    Waiting,
    /// The attempt is counted. The message is delivered when this revision is stored.
    Counted(u64),
    /// The caller has a batch.
    Delivered,
}

/// The result of a request for a batch.
pub(super) enum Offer {
    Ready(Delivery),
    /// An attempt is being stored.
    Counting,
    /// A batch is ready after this time.
    After(Duration),
    Nothing,
}

/// The content of a batch. If it is dropped, its partition can deliver again.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) claim: Arc<Claim>,
    pub(super) guard: Arc<ShardGuard>,
    pub(super) messages: Vec<StoredMessage>,
    pub(super) progress: Progress,
    /// Whether the attempt has failed. It has, unless the caller says otherwise.
    pub(super) has_failed: bool,
}

impl Claim {
    pub(super) fn new(context: Arc<Context>, partition: Partition, guard: ShardGuard) -> Self {
        let state = watch::Sender::new(State { guard: Some(Arc::new(guard)), ..State::default() });
        Self { context, partition, state }
    }

    /// Changes the state, and wakes the tasks that wait for it.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut result = None;
        self.state.send_modify(|state| result = Some(change(state)));
        self.context.notify();
        result.expect("the closure is called")
    }

    /// Waits until `find` returns a value.
    pub(super) async fn wait_for<T>(&self, mut find: impl FnMut(&State) -> Option<T>) -> T {
        let mut changes = self.state.subscribe();
        loop {
            if let Some(found) = find(&changes.borrow_and_update()) {
                return found;
            }
            // It cannot fail, because `self` has the sender.
            let _ = changes.changed().await;
        }
    }

    /// Returns the next batch, or starts to count its attempt.
    pub(super) fn take(self: &Arc<Self>) -> Offer {
        let mut offer = Offer::Nothing;
        self.state.send_if_modified(|state| {
            let turn = state.turn;
            offer = self.offer(state);
            state.turn != turn
        });
        offer
    }

    fn offer(self: &Arc<Self>, state: &mut State) -> Offer {
        let (options, now) = (&self.context.options, self.context.now());
        let Some(guard) = state.guard.as_ref().filter(|guard| state.stop == Stop::No && guard.is_valid())
        else {
            return Offer::Nothing;
        };
        match state.turn {
            Turn::Counted(revision) if revision > state.stored_revision => return Offer::Counting,
            Turn::Counted(_) => {}
            Turn::Waiting if state.messages.is_empty() || self.is_exhausted(state) => return Offer::Nothing,
            Turn::Waiting if now < state.not_before => {
                return Offer::After(state.not_before.saturating_sub(now));
            }
            Turn::Waiting => {
                (state.progress.attempts, state.progress.cause) =
                    (state.progress.attempts.saturating_add(1), None);
                if options.dead_letters.is_some() {
                    state.revision += 1;
                    state.turn = Turn::Counted(state.revision);
                    return Offer::Counting;
                }
            }
            Turn::Delivered => return Offer::Nothing,
        }
        state.turn = Turn::Delivered;
        guard.set_busy(true);
        let limit = if options.dead_letters.is_some() { 1 } else { options.max_batch };
        Offer::Ready(Delivery {
            claim: self.clone(),
            guard: guard.clone(),
            messages: state.messages.iter().take(limit).cloned().collect(),
            progress: state.progress.clone(),
            has_failed: true,
        })
    }

    /// Returns whether the first message has used all its attempts.
    pub(super) fn is_exhausted(&self, state: &State) -> bool {
        self.context.options.max_attempts().is_some_and(|limit| state.progress.attempts >= limit)
    }

    /// Changes the count or the cause of the attempts, which only a group with a limit stores.
    pub(super) fn update_attempts(&self, change: impl FnOnce(&mut Progress)) {
        self.update(|state| {
            change(&mut state.progress);
            state.revision += u64::from(self.context.options.dead_letters.is_some());
        });
    }

    pub(super) fn stop(&self, stop: Stop) {
        self.update(|state| {
            // The job cannot report its end any more, and a shutdown is no failure.
            if stop == Stop::Now && state.stop != stop && state.turn == Turn::Delivered {
                state.progress.attempts = state.progress.attempts.saturating_sub(1);
                state.revision += u64::from(self.context.options.dead_letters.is_some());
            }
            state.stop = state.stop.max(stop);
            state.withdraw_attempt();
        });
    }

    /// Waits until the worker has stored all changes.
    pub(super) async fn save(&self) -> Result<()> {
        if self.state.borrow().is_saved() {
            return Ok(());
        }
        let revision = self.update(|state| {
            (state.awaited_revision, state.save_error) = (state.revision, None);
            state.revision
        });
        let result = |state: &State| match state.end.as_ref().or(state.save_error.as_ref()) {
            _ if state.stored_revision >= revision => Some(Ok(())),
            error => error.cloned().map(Err),
        };
        self.wait_for(result).await
    }
}

impl State {
    pub(super) fn is_saved(&self) -> bool {
        self.stored_revision == self.revision
    }

    /// Returns whether the claim has no message and no batch.
    pub(super) fn is_empty(&self) -> bool {
        self.is_loaded && self.messages.is_empty() && self.turn == Turn::Waiting
    }

    /// Returns whether the claim has a worker or a batch.
    pub(super) fn is_active(&self) -> bool {
        self.end.is_none() || self.turn == Turn::Delivered
    }

    /// Moves the offset to `offset`, and forgets the messages before it.
    pub(super) fn advance(&mut self, offset: u64) {
        self.messages.drain(..self.messages.partition_point(|message| message.position.offset < offset));
        (self.progress.offset, self.progress.attempts, self.progress.cause) = (offset, 0, None);
        self.not_before = Duration::ZERO;
        self.revision += 1;
    }

    /// Takes back an attempt that is counted, and was not delivered.
    pub(super) fn withdraw_attempt(&mut self) {
        if let Turn::Counted(_) = self.turn {
            self.turn = Turn::Waiting;
            self.progress.attempts -= 1;
            self.revision += 1;
        }
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        let context = &self.claim.context;
        self.guard.set_busy(false);
        self.claim.update(|state| {
            state.turn = Turn::Waiting;
            if self.has_failed {
                state.not_before =
                    context.now().saturating_add(context.options.delay_after(self.progress.attempts));
            }
        });
    }
}
