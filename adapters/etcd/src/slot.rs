//! The operation slot: finds out whether a write was applied whose response was lost.
//!
//! Each write also stores its own id in the slot, in the same transaction, and only if the slot
//! still is the one that the client knows. A slot is identified by the revision that created it.
//!
//! After a lost response, the client deletes the slot. From then on, etcd refuses the write if it
//! arrives late. The history of the slot up to its deletion contains the ids of all applied writes.

use std::time::Duration;

use leasehold_core::{Bytes, Environment};
use parking_lot::Mutex;
use tonic::Status;

use crate::{
    client::Client,
    error::Failure,
    keyspace::Keyspace,
    messages::{
        Compare, DeleteRangeRequest, Op, PutRequest, RangeRequest, TxnRequest, WatchCreateRequest,
        WatchResponse,
    },
};

/// The number of slots of a store. Clients that share one work correctly, but retry more writes.
const SLOTS: u64 = 256;
/// The time after which the slot is read again before a write.
///
/// The history to search starts when the slot was last seen. An old part of it may be deleted.
const MAX_UNSEEN: Duration = Duration::from_secs(60);
/// The value of [`Event::type`](crate::messages::Event) after a delete.
const DELETE: i32 = 1;

/// The slot of a client.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) name: Bytes,
    /// A random text that starts the id of each write.
    client: String,
    state: Mutex<SlotState>,
}

#[derive(Debug, Default)]
struct SlotState {
    epoch: Option<Epoch>,
    writes: u64,
}

/// The time from the creation of a slot to its deletion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Epoch {
    /// The revision that created the slot.
    pub(crate) created: i64,
    /// A revision at which the slot still existed.
    seen: i64,
    /// The time at which this was known.
    seen_at: Duration,
}

impl Slot {
    pub(crate) fn new(keyspace: &Keyspace, environment: &Environment) -> Self {
        let number = environment.random.next_u64() % SLOTS;
        Self {
            name: keyspace.own_name(&format!("slots/{number:02x}")),
            client: format!("{:016x}", environment.random.next_u64()),
            state: Mutex::default(),
        }
    }

    /// Returns a new id for a write.
    pub(crate) fn next_id(&self) -> Bytes {
        let mut state = self.state.lock();
        state.writes += 1;
        format!("{}-{}", self.client, state.writes).into()
    }

    /// Returns the current epoch. Creates the slot if it does not exist.
    pub(crate) async fn epoch(&self, client: &Client) -> Result<Epoch, Failure> {
        let now = client.environment.clock.monotonic();
        if let Some(epoch) = self.state.lock().epoch
            && now < epoch.seen_at + MAX_UNSEEN
        {
            return Ok(epoch);
        }
        let read = || RangeRequest { key: self.name.clone(), ..RangeRequest::default() };
        let create = TxnRequest {
            compare: vec![Compare::created_by(self.name.clone(), 0)],
            success: vec![Op::Put(PutRequest { key: self.name.clone(), value: Bytes::new() }).into()],
            failure: vec![],
        };
        loop {
            let response = client.call_idempotent(read()).await?;
            if let Some(slot) = response.kvs.first() {
                let seen = response.header.unwrap_or_default().revision;
                let epoch = Epoch { created: slot.create_revision, seen, seen_at: now };
                self.state.lock().epoch = Some(epoch);
                return Ok(epoch);
            }
            // Can be retried, because only the first one creates the slot.
            client.call_idempotent(create.clone()).await?;
        }
    }

    /// Records that the slot existed at `revision`.
    pub(crate) fn advance(&self, client: &Client, epoch: Epoch, revision: i64) {
        if let Some(current) = &mut self.state.lock().epoch
            && current.created == epoch.created
            && current.seen < revision
        {
            current.seen = revision;
            current.seen_at = client.environment.clock.monotonic();
        }
    }

    /// Forgets the epoch, because the slot was deleted.
    pub(crate) fn end(&self, epoch: Epoch) {
        let mut state = self.state.lock();
        if state.epoch.is_some_and(|current| current.created == epoch.created) {
            state.epoch = None;
        }
    }

    /// Returns the revision of the write `id`, or `None` if it was not applied. In that case it
    /// never will be.
    pub(crate) async fn resolve(
        &self,
        client: &Client,
        epoch: Epoch,
        id: &Bytes,
    ) -> Result<Option<i64>, Failure> {
        // Can be retried, because a new slot is created by another revision.
        let delete = TxnRequest {
            compare: vec![Compare::created_by(self.name.clone(), epoch.created)],
            success: vec![Op::Delete(DeleteRangeRequest { key: self.name.clone() }).into()],
            failure: vec![],
        };
        client.call_idempotent(delete).await?;
        self.end(epoch);
        let mut retry = client.retry();
        loop {
            match self.find(client, epoch, id).await {
                Err(failure) if failure.is_transient() && retry.wait().await => {}
                result => return result,
            }
        }
    }

    /// Reads the history of a deleted slot.
    async fn find(&self, client: &Client, epoch: Epoch, id: &Bytes) -> Result<Option<i64>, Failure> {
        let watch = WatchCreateRequest {
            key: self.name.clone(),
            range_end: Bytes::new(),
            start_revision: epoch.seen + 1,
        };
        let mut history = client.watch(watch).await?;
        loop {
            let next = tokio::time::timeout(client.timeout, history.message()).await;
            match next.map_err(|_| client.timed_out())?? {
                Some(response) if response.compact_revision != 0 => return Err(Failure::Compacted),
                Some(response) if !response.canceled => {
                    if let Some(result) = search(&response, epoch, id) {
                        return Ok(result);
                    }
                }
                _ => return Err(Status::unavailable("the watch has ended").into()),
            }
        }
    }
}

/// Searches the write `id` in a part of the history. Returns `None` if the next part is needed.
fn search(response: &WatchResponse, epoch: Epoch, id: &Bytes) -> Option<Option<i64>> {
    for event in &response.events {
        let Some(slot) = &event.kv else { continue };
        if event.r#type == DELETE || slot.create_revision != epoch.created {
            return Some(None);
        }
        if slot.value == id {
            return Some(Some(slot.mod_revision));
        }
    }
    None
}
