//! The cells that are in memory, and the calls that wait for them.

use std::{
    any::TypeId,
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Weak},
    time::Duration,
};

use leasehold_core::{Bytes, StorageAdapter, Version};
use parking_lot::Mutex;

use super::{
    draft::Parsed,
    group::Call,
    lru::{Id, Lru},
};
use crate::{
    Ttl,
    fenced::{alarm::Hint, store::RecordVersion},
    request_limit::{MIN_REQUESTS, RequestLimit},
    task::Task,
};

pub(crate) const DEFAULT_MAX_CELL_BYTES: usize = 256 << 20;

/// The limit of the calls that wait for one cell.
pub(super) const MAX_WAITING_CALLS: usize = 16_384;

/// The memory of a record beside its key and its JSON. Most of it is the history in its header.
const RECORD_BYTES: usize = 1024;

/// The memory that is counted for a parsed value, in sizes of its JSON.
const PARSED_FACTOR: usize = 8;

/// The stored state of a cell.
#[derive(Clone)]
pub(super) struct Record {
    /// A lease can fence several stores, which can have the same key.
    pub(super) adapter: Weak<dyn StorageAdapter>,
    pub(super) base: Option<RecordVersion>,
    /// `None` if the cell has no value.
    pub(super) json: Option<Bytes>,
    /// A type that knows each field of `json`.
    pub(super) known_to: Option<TypeId>,
    /// The boot time of the last request that found or wrote this version.
    pub(super) checked_at: Duration,
    /// Whether the cell has put it. Only then is it certain that no earlier write can still arrive.
    pub(super) is_sealed: bool,
    /// A stored hint of this ownership, on which the next put can rely.
    pub(super) hint: Option<Hint>,
}

impl Record {
    pub(super) fn version(&self) -> Option<&Version> {
        self.base.as_ref().map(|base| &base.version)
    }

    fn json_bytes(&self) -> usize {
        self.json.as_ref().map_or(0, Bytes::len)
    }
}

/// The cells of the ownerships that share a limit of bytes.
///
/// The size of a value of the program's type is unknown. So three quarters of the limit are for
/// JSON, and only the cells that were used last also keep their parsed value.
pub(crate) struct CellCache(Mutex<State>);

struct State {
    records: Lru<Arc<Record>>,
    /// An entry counts only while `records` has the same id, and is replaced with it.
    parsed: Lru<Parsed>,
    queues: BTreeMap<Id, Queue>,
    ownerships: u64,
}

/// The calls of a cell that has a task.
struct Queue {
    calls: VecDeque<Call>,
    task: Task,
    /// Whether another write of the key has ended since the task sent its last request.
    is_outdated: bool,
}

impl CellCache {
    pub(crate) fn new(max_bytes: usize) -> Arc<Self> {
        let state = State { records: Lru::new(), parsed: Lru::new(), queues: BTreeMap::new(), ownerships: 0 };
        let cache = Arc::new(Self(Mutex::new(state)));
        cache.set_max_bytes(max_bytes);
        cache
    }

    pub(super) fn set_max_bytes(&self, max_bytes: usize) {
        let mut state = self.0.lock();
        state.records.set_max_bytes(max_bytes / 4 * 3);
        state.parsed.set_max_bytes(max_bytes / 4);
    }

    pub(super) fn get(&self, id: &Id) -> Option<(Arc<Record>, Option<Parsed>)> {
        let mut state = self.0.lock();
        Some((state.records.get(id)?.clone(), state.parsed.get(id).cloned()))
    }

    /// Keeps the result of parsing `record`, if that is still the entry of the cell.
    pub(super) fn set_parsed(&self, id: &Id, record: &Arc<Record>, parsed: Parsed) {
        let mut state = self.0.lock();
        if state.records.get(id).is_some_and(|entry| Arc::ptr_eq(entry, record)) {
            let bytes = RECORD_BYTES + size_of_val(&*parsed) + record.json_bytes() * PARSED_FACTOR;
            state.parsed.insert(id, parsed, bytes);
        }
    }

    /// Records that the task of the cell is about to send a request.
    pub(super) fn start_request(&self, id: &Id) {
        self.0.lock().queues.get_mut(id).expect("a task has a queue").is_outdated = false;
    }

    /// Keeps the result of the last request, unless another write may have followed it.
    pub(super) fn insert(&self, id: &Id, record: Arc<Record>) {
        let mut state = self.0.lock();
        if !state.queues[id].is_outdated {
            let bytes = RECORD_BYTES + id.1.len() + record.json_bytes();
            state.records.insert(id, record, bytes);
            state.parsed.remove(id);
        }
    }

    /// Lets the next call read the store.
    pub(super) fn remove(&self, id: &Id) {
        let mut state = self.0.lock();
        state.records.remove(id);
        state.parsed.remove(id);
        if let Some(queue) = state.queues.get_mut(id) {
            queue.is_outdated = true;
        }
    }

    /// Adds a call to the queue of a cell, and returns the task that serves it. Returns `None` if
    /// the queue is full.
    pub(super) fn push(&self, id: &Id, call: Call, new_task: impl FnOnce() -> Task) -> Option<Task> {
        // It is dropped after the lock, because its function can own anything.
        let _cancelled;
        let mut state = self.0.lock();
        if let Some(queue) = state.queues.get_mut(id) {
            if queue.calls.len() >= MAX_WAITING_CALLS {
                if !queue.calls[0].is_cancelled() {
                    return None;
                }
                _cancelled = queue.calls.pop_front();
            }
            queue.calls.push_back(call);
            return Some(queue.task.clone());
        }
        let task = new_task();
        state
            .queues
            .insert(id.clone(), Queue { calls: [call].into(), task: task.clone(), is_outdated: false });
        drop(state);
        task.start();
        Some(task)
    }

    /// Returns whether the task of a cell has calls. Otherwise it must end.
    pub(super) fn continues(&self, id: &Id) -> bool {
        let mut state = self.0.lock();
        let is_empty = state.queues[id].calls.is_empty();
        if is_empty {
            state.queues.remove(id);
        }
        !is_empty
    }

    pub(super) fn waiting(&self, id: &Id) -> usize {
        self.0.lock().queues[id].calls.len()
    }

    /// Takes the calls that can share the next put.
    pub(super) fn next_group(&self, id: &Id) -> Vec<Call> {
        let mut state = self.0.lock();
        let calls = &mut state.queues.get_mut(id).expect("a task has a queue").calls;
        let count = calls.iter().skip(1).take_while(|call| call.can_share_put_with(&calls[0])).count();
        calls.drain(..=count).collect()
    }
}

/// The cells of one ownership, as its fenced stores use them.
#[derive(Clone)]
pub(in crate::fenced) struct Cells {
    cache: Arc<CellCache>,
    ownership: u64,
    pub(super) ttl: Ttl,
    /// It also covers the other requests of these stores.
    pub(in crate::fenced) limit: RequestLimit,
}

impl Cells {
    pub(super) fn cache(&self) -> &CellCache {
        &self.cache
    }

    pub(super) fn id(&self, path: String) -> Id {
        (self.ownership, path.into())
    }

    /// Returns a guard for a write that bypasses the cell. It removes the entry when the write has
    /// ended or is cancelled.
    pub(in crate::fenced) fn other_write(&self, path: String) -> OtherWrite<'_> {
        OtherWrite(&self.cache, self.id(path))
    }
}

pub(in crate::fenced) struct OtherWrite<'a>(&'a CellCache, Id);

impl Drop for OtherWrite<'_> {
    fn drop(&mut self) {
        self.0.remove(&self.1);
    }
}

/// The cells of a lease, a lock or a shard. Dropping it frees their memory.
pub(crate) struct OwnedCells(Cells);

impl OwnedCells {
    /// Creates the cells of an ownership that shares no limit.
    pub(crate) fn new(ttl: Ttl) -> Self {
        Self::sharing(CellCache::new(DEFAULT_MAX_CELL_BYTES), &RequestLimit::new(MIN_REQUESTS), ttl)
    }

    pub(crate) fn sharing(cache: Arc<CellCache>, limit: &RequestLimit, ttl: Ttl) -> Self {
        let ownership = {
            let mut state = cache.0.lock();
            state.ownerships += 1;
            state.ownerships
        };
        Self(Cells { cache, ownership, ttl, limit: limit.for_ttl(ttl) })
    }

    pub(in crate::fenced) fn handle(&self) -> Cells {
        self.0.clone()
    }
}

impl Drop for OwnedCells {
    fn drop(&mut self) {
        let mut state = self.0.cache.0.lock();
        state.records.remove_ownership(self.0.ownership);
        state.parsed.remove_ownership(self.0.ownership);
    }
}
