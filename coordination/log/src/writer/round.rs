//! Sends slots, and finds out which of them are in the log.
//!
//! A slot is sent again only with the same bytes, to the same key. Its messages get a new slot only
//! when the old one can never be valid. So each call appends at most once.

use std::{collections::VecDeque, time::Duration};

use futures_util::{StreamExt, stream::FuturesOrdered};
use leasehold_core::{Error, ErrorKind, Result};

use super::request::Request;
use crate::{
    cursor::Cursor,
    partition::Partition,
    retry::Retries,
    slot::Slot,
    tail::{Step, Tail},
};

/// The number of slots that an owner sends at the same time.
pub(super) const MAX_PIPELINE: usize = 8;

/// A slot that is not acknowledged, with the calls whose messages it has.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) slot: Slot,
    pub(super) requests: Vec<Request>,
    /// `false` if the store has rejected every put of the slot.
    pub(super) may_exist: bool,
}

/// Consecutive slots that are sent at the same time. The first one is at the cursor.
pub(super) struct Round<'a> {
    pub(super) tail: &'a mut Tail,
    pub(super) pending: VecDeque<Pending>,
    /// Whether the writer is the owner of an exclusive partition, as far as it knows.
    pub(super) is_owner: bool,
    /// Returns one more slot, if the round may continue. It receives the cursor after the pending
    /// slots, and the confirmed one.
    pub(super) refill: &'a mut (dyn FnMut(Cursor, Cursor) -> Option<Pending> + Send),
}

impl Round<'_> {
    /// Acknowledges the slots that are valid. Returns the calls of those that have lost their race,
    /// and the duration of the last puts.
    ///
    /// After an error, all calls have received it.
    pub(super) async fn run(mut self) -> Result<(Vec<Request>, Duration)> {
        let result = self.resolve().await;
        let mut lost = Vec::new();
        for Pending { requests, may_exist, .. } in self.pending {
            for request in requests {
                match &result {
                    Ok(_) => lost.push(request),
                    Err(error) if may_exist => {
                        request.finish(Err(error.clone().indeterminate().retryable(false)))
                    }
                    Err(error) => request.reject(error),
                }
            }
        }
        result.map(|put_time| (lost, put_time))
    }

    /// Returns when no pending slot can become valid.
    async fn resolve(&mut self) -> Result<Duration> {
        let partition = self.tail.partition.clone();
        let (clock, mut retries) = (&partition.store.environment().clock, Retries::new(&partition.store));
        loop {
            let start = clock.monotonic();
            let failure = self.send(&partition).await?;
            let put_time = clock.monotonic().saturating_sub(start);
            if !self.pending.is_empty() {
                self.catch_up().await?;
            }
            let cursor = self.tail.cursor;
            if !self
                .pending
                .front()
                .is_some_and(|it| it.slot.number == cursor.slot && it.slot.follows(cursor))
            {
                return Ok(put_time);
            }
            let lost_write = || Error::new(ErrorKind::Unexpected, "the store has lost an acknowledged write");
            retries.after(failure.unwrap_or_else(lost_write)).await?;
        }
    }

    /// Sends all pending slots, and acknowledges them in order until one is in doubt. Returns the
    /// first error of a put.
    async fn send(&mut self, partition: &Partition) -> Result<Option<Error>> {
        let put = |Pending { slot, .. }: &Pending| {
            partition.store.put(partition.slot_key(slot.number), slot.bytes.clone()).if_absent().into_future()
        };
        let mut puts: FuturesOrdered<_> = self.pending.iter().map(put).collect();
        let (mut in_doubt, mut failure) = (0, None);
        while let Some(result) = puts.next().await {
            self.pending[in_doubt].may_exist |= result.as_ref().err().is_none_or(Error::is_indeterminate);
            // A put also succeeds if compaction has deleted the key. An owner's cannot: it would
            // have conflicted with a fence or a void slot before.
            if result.is_ok() && in_doubt == 0 && (self.is_owner || !self.tail.is_compacted().await?) {
                let mut end = self.pending[self.pending.len() - 1].slot.after();
                self.tail.cursor = self.pending[0].slot.after();
                self.acknowledge();
                while self.pending.len() < MAX_PIPELINE
                    && let Some(next) = (self.refill)(end, self.tail.cursor)
                {
                    end = next.slot.after();
                    puts.push_back(put(&next));
                    self.pending.push_back(next);
                }
            } else {
                in_doubt += 1;
                failure = failure.or(result.err());
            }
        }
        Ok(failure)
    }

    /// Moves to the end of the partition, and acknowledges the pending slots on the way.
    async fn catch_up(&mut self) -> Result<()> {
        loop {
            match self.tail.advance().await? {
                Step::Compacted => {
                    while self.is_first_in_segment().await? {
                        self.acknowledge();
                    }
                }
                Step::Slots { valid, is_end } => {
                    for slot in valid {
                        if self.pending.front().is_some_and(|pending| pending.slot.id == slot.id) {
                            self.acknowledge();
                        }
                    }
                    if is_end {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Returns whether the first pending slot is valid and below the floor.
    async fn is_first_in_segment(&mut self) -> Result<bool> {
        let (partition, floor) = (&self.tail.partition, self.tail.root.floor);
        let Some(Pending { slot, may_exist, .. }) = self.pending.front() else { return Ok(false) };
        if slot.number >= floor.slot || slot.after().offset > floor.offset {
            return Ok(false);
        } else if slot.id == floor.last {
            return Ok(true);
        }
        match partition.find_segment(slot.offset).await? {
            Some((_, index)) => Ok(index.iter().any(|entry| entry.id == slot.id)),
            None if !may_exist => Ok(false),
            None => Err(Error::new(
                ErrorKind::Timeout,
                format!("offset {} of {partition} was removed before the append was confirmed", slot.offset),
            )),
        }
    }

    /// Acknowledges the first pending slot.
    fn acknowledge(&mut self) {
        let Pending { slot, requests, .. } = self.pending.pop_front().expect("a slot is pending");
        let mut offset = slot.offset;
        for request in requests {
            let position = self.tail.partition.position(offset);
            offset += u64::from(request.count);
            request.finish(Ok(position));
        }
    }
}
