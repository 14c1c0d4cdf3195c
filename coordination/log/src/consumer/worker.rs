//! The task of one claim: reads its messages, stores its progress, and releases or parks it.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use futures_util::StreamExt;
use leasehold_coordination::{EndReason, FencedStore, shards::ShardGuard};
use leasehold_core::{BoxFuture, Error, ErrorKind, Result, Routine};

use super::{
    claim::{Claim, State, Stop, Turn},
    context::{Context, ERROR_PAUSE},
};
use crate::{
    DeadLetter,
    damage::needs_cut,
    feed,
    progress::{Progress, progress_key},
    record::{Record, at_key},
    retry::retry,
    tail::Tail,
};

/// The only writer of the progress of a claim. If it is dropped, the claim ends.
pub(super) struct Worker {
    claim: Arc<Claim>,
    context: Arc<Context>,
    fenced: FencedStore,
    key: String,
}

/// The next write.
enum Step {
    Save,
    SaveAfter(Duration),
    DeadLetter,
    Release,
}

impl Worker {
    /// Creates the claim of a shard in `generation`, and the task that serves it.
    pub(super) fn start(
        context: Arc<Context>,
        generation: u32,
        guard: ShardGuard,
    ) -> (Arc<Claim>, impl Future<Output = ()> + Send + 'static) {
        let (log, number) = (&context.options.log, guard.shard().get());
        let key = progress_key(log, generation, &context.options.group, number);
        let (fenced, lost, revoked) = (guard.fenced(log.store().clone()), guard.ended(), guard.revoked());
        let claim = Arc::new(Claim::new(context.clone(), log.partition(generation, number), guard));
        (claim.clone(), Self { claim, context, fenced, key }.run(Box::pin(lost), Box::pin(revoked)))
    }

    async fn run(self, lost: BoxFuture<'static, EndReason>, revoked: BoxFuture<'static, ()>) {
        let stops = async {
            revoked.await;
            self.claim.stop(Stop::AfterBatch);
            pending::<Infallible>().await
        };
        let result = tokio::select! {
            biased;
            reason = lost => Err(self.ended(reason)),
            never = stops => match never {},
            result = Box::pin(self.write()) => result.map(|()| None),
            fenced = Box::pin(self.read()) => Err(fenced),
            offset = Routine::mark(Some(Routine::Poll), self.idle()) => Ok(Some(offset)),
        };
        if let Ok(Some(offset)) = result {
            return Box::pin(self.park(offset)).await;
        }
        let has_failed = result.is_err();
        let guard = self.end(result.err());
        if has_failed && guard.as_ref().is_some_and(|guard| guard.is_valid()) {
            // The consumer would acquire the partition again at once, and fail again.
            self.context.sleep(ERROR_PAUSE).await;
        }
        // If a batch still has the guard, it releases the lease when it is dropped.
        if let Some(guard) = guard.and_then(Arc::into_inner)
            && let Err(error) = guard.release().await
        {
            tracing::debug!(partition = %self.claim.partition, %error, "the lease has ended, or expires by itself");
        }
    }

    /// Waits until the partition has had no message for a time to live. Returns its end.
    async fn idle(&self) -> u64 {
        let claim = &self.claim;
        let idle_at = |state: &State| (state.is_empty() && state.is_saved()).then_some(state.progress.offset);
        loop {
            let offset = claim.wait_for(idle_at).await;
            let end = async {
                self.context.sleep(self.context.options.ttl.get()).await;
                Tail::at_end(&claim.partition).await.map(|tail| tail.cursor.offset)
            };
            tokio::select! {
                biased;
                () = claim.wait_for(|state| (idle_at(state) != Some(offset)).then_some(())) => {}
                // A read that takes longer than the time to live would otherwise never finish.
                end = end => if end.is_ok_and(|end| end == offset) {
                    return offset;
                },
            }
        }
    }

    /// Polls the partition without its lease. The coordinator then assigns it as a new claim.
    async fn park(&self, offset: u64) {
        let (claim, max_poll_interval) = (&self.claim, self.context.options.max_poll_interval);
        let work = async {
            let mut feed = feed::follow(claim.partition.clone(), offset, max_poll_interval);
            // Another member may have moved the offset, so only the new claim can judge an error.
            while let Some(messages) = feed.next().await {
                if !messages.is_ok_and(|messages| messages.is_empty()) {
                    return;
                }
            }
            claim.update(|state| state.is_at_end = true);
            pending().await
        };
        if let Some(guard) = claim.update(|state| state.guard.take()).and_then(Arc::into_inner)
            && let Err(error) = guard.park_until(work).await
        {
            tracing::debug!(partition = %claim.partition, %error, "the lease has ended, or expires by itself");
        }
    }

    /// Ends the claim, and returns its guard.
    fn end(&self, error: Option<Error>) -> Option<Arc<ShardGuard>> {
        self.claim.update(|state| {
            if let Some(error) = error.as_ref().filter(|_| !state.is_saved()) {
                tracing::warn!(partition = %self.claim.partition, %error, "the last commits may be delivered again");
            }
            state.end.get_or_insert_with(|| error.unwrap_or_else(|| self.ended(EndReason::Released)));
            state.guard.take()
        })
    }

    fn ended(&self, reason: EndReason) -> Error {
        let partition = &self.claim.partition;
        let message = format!("the lease of {partition} has ended: {reason}; its next owner continues");
        Error::new(ErrorKind::Fenced, message)
    }

    /// Reads messages ahead. Returns only if a newer owner has used the offset.
    async fn read(&self) -> Error {
        loop {
            match self.follow().await {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::Fenced => return error,
                // The error of a deleted log says more than that of its missing messages.
                Err(error)
                    if error.kind() == ErrorKind::InvalidInput || error.kind() == ErrorKind::Corrupt =>
                {
                    let error = self.context.options.log.settings().await.err().unwrap_or(error);
                    self.context.pause_after(error).await;
                }
                Err(error) => self.context.pause_after(error).await,
            }
        }
    }

    /// Follows the partition from the offset of the group on, until it has skipped messages.
    async fn follow(&self) -> Result<()> {
        let (claim, options) = (&self.claim, &self.context.options);
        if !claim.state.borrow().is_loaded {
            self.load().await?;
        }
        self.skip_removed().await?;
        let offset = claim.state.borrow().progress.offset;
        // The group would skip the next messages, which get offsets that it has committed.
        if offset > 0 && offset > Tail::at_end(&claim.partition).await?.cursor.offset {
            let (partition, group) = (&claim.partition, &options.group);
            return Err(needs_cut(format!(
                "{partition} has lost messages that group {group:?} has committed"
            )));
        }
        let mut feed = feed::follow(claim.partition.clone(), offset, options.max_poll_interval);
        while let Some(messages) = feed.next().await {
            match messages {
                Ok(messages) => claim.update(|state| state.messages = messages.into()),
                Err(error) if error.kind() == ErrorKind::InvalidInput && self.skip_removed().await? => {
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
            claim.wait_for(|state| state.messages.is_empty().then_some(())).await;
        }
        claim.update(|state| state.is_at_end = true);
        pending().await
    }

    /// Reads the progress, which fences the former owner.
    async fn load(&self) -> Result<()> {
        let stored = retry(&self.claim.partition.store, || self.fenced.get(&self.key)).await?;
        let stored = stored.map(|bytes| Progress::decode(&bytes)).transpose();
        // This member has recorded the start of its group, so only a later generation has none.
        let stored = stored.map_err(|error| at_key(error, &self.key))?.unwrap_or_default();
        let next_save = self.context.now().saturating_add(self.context.options.commit_interval);
        self.claim.update(|state| {
            match stored.owes_later {
                true => state.next_save = next_save,
                false => state.revision += 1,
            }
            (state.progress, state.is_loaded) = (Progress { owes_later: true, ..stored }, true);
        });
        Ok(())
    }

    /// Returns `true` if the next messages were removed, and the group has skipped them.
    async fn skip_removed(&self) -> Result<bool> {
        let (partition, options) = (&self.claim.partition, &self.context.options);
        let first = partition.read_root().await?.0.first;
        let (offset, group) = (self.claim.state.borrow().progress.offset, &options.group);
        if offset >= first {
            return Ok(false);
        }
        let last = first - 1;
        let fact = format!(
            "offsets {offset} to {last} of {partition} were removed before group {group:?} committed them"
        );
        if !options.skips_removed {
            return Err(Error::invalid_input(format!(
                "{fact}; to continue without them, use --skip-removed or Join::skip_removed"
            )));
        }
        tracing::warn!("{fact}");
        self.claim.update(|state| {
            state.advance(first);
            state.next_save = Duration::ZERO;
        });
        Ok(true)
    }

    /// Stores the progress and moves dead letters, until the partition can be released.
    async fn write(&self) -> Result<()> {
        loop {
            match self.claim.wait_for(|state| self.next_step(state)).await {
                Step::Save => match self.save().await {
                    Err(error) if error.kind() == ErrorKind::Fenced => return Err(error),
                    Err(error) => self.save_failed(error).await,
                    Ok(()) => {}
                },
                Step::SaveAfter(delay) => {
                    let is_due = |state: &State| match self.next_step(state) {
                        Some(Step::SaveAfter(_)) => None,
                        _ => Some(()),
                    };
                    tokio::select! {
                        biased;
                        () = self.claim.wait_for(is_due) => {}
                        () = self.context.sleep(delay) => {}
                    }
                }
                Step::DeadLetter => {
                    if let Err(error) = Box::pin(self.move_dead_letter()).await {
                        self.context.pause_after(error).await;
                    }
                }
                Step::Release => return self.save().await,
            }
        }
    }

    fn next_step(&self, state: &State) -> Option<Step> {
        if state.stop == Stop::Now || (state.stop == Stop::AfterBatch && state.turn != Turn::Delivered) {
            return Some(Step::Release);
        }
        let delay = state.next_save.saturating_sub(self.context.now());
        let counted_revision = if let Turn::Counted(revision) = state.turn { revision } else { 0 };
        let is_awaited = state.awaited_revision.max(counted_revision) > state.stored_revision;
        if !state.is_saved() && (is_awaited || delay.is_zero()) {
            return Some(Step::Save);
        }
        if state.turn == Turn::Waiting && !state.messages.is_empty() && self.claim.is_exhausted(state) {
            return Some(Step::DeadLetter);
        }
        (!state.is_saved()).then_some(Step::SaveAfter(delay))
    }

    async fn save(&self) -> Result<()> {
        let options = &self.context.options;
        let (mut progress, revision) = {
            let state = self.claim.state.borrow();
            if state.is_saved() {
                return Ok(());
            }
            (state.progress.clone(), state.revision)
        };
        if options.dead_letters.is_none() {
            (progress.attempts, progress.cause) = (0, None);
        }
        // After the end of the lease, the next attempt fails with a permanent error.
        retry(&self.claim.partition.store, || self.fenced.put(&self.key, progress.encode())).await?;
        let next_save = self.context.now().saturating_add(options.commit_interval);
        self.claim.update(|state| (state.stored_revision, state.next_save) = (revision, next_save));
        Ok(())
    }

    /// Passes the error to the caller that waits for the save, or else to the consumer.
    async fn save_failed(&self, error: Error) {
        let is_awaited = self.claim.update(|state| {
            state.withdraw_attempt();
            // The other partitions get their turn meanwhile.
            state.not_before = state.not_before.max(self.context.now().saturating_add(ERROR_PAUSE));
            state.save_error = Some(error.clone());
            std::mem::take(&mut state.awaited_revision) > state.stored_revision
        });
        if !is_awaited {
            self.context.report(error);
        }
        self.context.sleep(ERROR_PAUSE).await;
    }

    async fn move_dead_letter(&self) -> Result<()> {
        let options = &self.context.options;
        let (target, _) = options.dead_letters.as_ref().expect("only such a group has a limit");
        let (message, Progress { attempts, cause, .. }) = {
            let state = self.claim.state.borrow();
            (state.messages[0].clone(), state.progress.clone())
        };
        let (position, log, group) = (message.position, options.log.name(), options.group.clone());
        let note = DeadLetter { log: log.to_owned(), group, position, attempts, cause };
        let moved = note.append(message.into(), target).await?;
        tracing::warn!(
            "message {position} of log {log:?} has failed {attempts} times, and is {moved} in log {:?}",
            target.name()
        );
        self.claim.update(|state| {
            state.advance(position.offset + 1);
            state.next_save = Duration::ZERO;
        });
        Ok(())
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.end(None);
    }
}
