//! [`Queue`]: the calls that wait for a slot of one partition.

use std::collections::VecDeque;

use leasehold_core::Error;
use tokio::sync::mpsc::UnboundedReceiver;

use super::{request::Request, round::Pending};
use crate::{
    body::stamp,
    cursor::Cursor,
    partition::{Partition, max_body_bytes},
    slot::{Kind, Slot},
};

/// The calls of a writer for one partition, in their order.
pub(super) struct Queue {
    partition: Partition,
    channel: UnboundedReceiver<Request>,
    /// The calls that were taken from the channel.
    pub(super) calls: VecDeque<Request>,
}

impl Queue {
    pub(super) fn new(partition: Partition, channel: UnboundedReceiver<Request>) -> Self {
        Self { partition, channel, calls: VecDeque::new() }
    }

    /// Waits for a call, unless there is one. Returns `false` if the channel has ended.
    pub(super) async fn wait(&mut self) -> bool {
        while self.calls.is_empty() {
            let Some(request) = self.channel.recv().await else { return false };
            self.push(request);
        }
        true
    }

    /// Takes the calls that are in the channel.
    pub(super) fn receive(&mut self) {
        while let Ok(request) = self.channel.try_recv() {
            self.push(request);
        }
    }

    /// Returns `true` if the calls fill a slot.
    pub(super) fn is_full(&self) -> bool {
        self.calls.iter().map(|call| call.body.len()).sum::<usize>() >= max_body_bytes(&self.partition.store)
    }

    /// Moves the first calls into the slot at `cursor`. Returns `None` if there is no call, or if
    /// the first one expects another offset.
    pub(super) fn take_slot(&mut self, cursor: Cursor, confirmed: Cursor) -> Option<Pending> {
        let store = &self.partition.store;
        let (max_bytes, mut requests, mut bytes, mut count) = (max_body_bytes(store), Vec::new(), 0, 0);
        while let Some(request) = self.calls.pop_front_if(|next| {
            bytes + next.body.len() <= max_bytes
                && next.at.is_none_or(|at| at == cursor.offset + u64::from(count))
        }) {
            (bytes, count) = (bytes + request.body.len(), count + request.count);
            requests.push(request);
        }
        if requests.is_empty() {
            return None;
        }
        let bodies: Vec<_> = requests.iter().map(|request| request.body.clone()).collect();
        let slot = Slot::new(Kind::Messages(count), cursor, confirmed, &bodies, stamp(store.environment()));
        Some(Pending { slot, requests, may_exist: false })
    }

    /// Rejects the calls that have arrived.
    pub(super) fn reject(&mut self, error: &Error) {
        self.receive();
        self.calls.drain(..).for_each(|request| request.reject(error));
    }

    /// Ends the channel, and returns all remaining calls.
    pub(super) async fn close(mut self) -> Vec<Request> {
        self.channel.close();
        while let Some(request) = self.channel.recv().await {
            self.calls.push_back(request);
        }
        self.calls.into()
    }

    fn push(&mut self, request: Request) {
        if let Err(error) = request.check_generation(self.partition.position(0).generation) {
            return request.reject(&error);
        }
        let is_other = |number: &u32| *number != self.partition.position(0).partition;
        match request.partition.filter(is_other) {
            Some(number) => request.reject(&Error::invalid_input(format!(
                "this writer owns {}; take over partition {number} to append there",
                self.partition
            ))),
            None => self.calls.push_back(request),
        }
    }
}
