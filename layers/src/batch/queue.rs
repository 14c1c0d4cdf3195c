//! The queue of writes. It does no I/O, starts no tasks and receives the time as an argument.
//!
//! A write passes through these states:
//!
//! 1. *Held* until its interval is over.
//! 2. *Ready* to be sent, or *blocked* while an earlier write to its key is ready or in flight.
//! 3. *In flight* as part of a batch.
//! 4. *Complete*, whether it succeeded or failed.
//!
//! At most one write per key is ready or in flight. This keeps the writes to a key in order, and a
//! batch never contains the same key twice.
//!
//! A *single* write is one that the store would send alone in any case. It waits for no batch.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    time::Duration,
};

use leasehold_core::{Bytes, DeleteOptions, Key, Operation, Precondition, PutOptions};

/// Each single write needs a connection. More of them exhaust the files of a process, and a limit
/// below the layer.
const MAX_SINGLES_IN_FLIGHT: usize = 256;

/// Limits that decide when a batch is sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLimits {
    /// The longest time that a ready write waits while another batch is in flight.
    pub(super) max_wait: Duration,
    pub(super) max_entries: usize,
    pub(super) max_bytes: u64,
    /// The largest number of batches in flight.
    pub(super) max_in_flight: usize,
}

/// The place that a request occupies while it is in flight.
#[derive(Clone, Copy, Debug)]
pub(super) enum Slot {
    Batch,
    Single,
}

/// A put or a delete.
#[derive(Clone, Debug)]
pub(super) enum WriteRequest {
    Put(Bytes, PutOptions),
    Delete(DeleteOptions),
}

impl WriteRequest {
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Put(bytes, _) => bytes.len() as u64,
            Self::Delete(_) => 0,
        }
    }

    pub(super) fn operation(&self, key: &Key) -> Operation {
        match self {
            Self::Put(bytes, options) => Operation::Put(key.clone(), bytes.clone().into(), options.clone()),
            Self::Delete(options) => Operation::Delete(key.clone(), options.clone()),
        }
    }

    pub(super) fn is_plain_delete(&self) -> bool {
        matches!(self, Self::Delete(options) if options.if_match.is_none())
    }

    fn is_plain_put(&self) -> bool {
        matches!(self, Self::Put(_, options) if options.precondition == Precondition::None)
    }
}

/// A write in the queue, with the callers that wait for its result.
///
/// It has several callers if it replaced earlier puts.
#[derive(Debug)]
pub(super) struct QueuedWrite<W> {
    pub(super) number: u64,
    pub(super) key: Key,
    pub(super) request: WriteRequest,
    pub(super) waiters: Vec<W>,
    is_single: bool,
    ready_since: Duration,
}

#[derive(Debug)]
pub(super) struct Queue<W> {
    limits: BatchLimits,
    coalesce: bool,
    last_number: u64,
    held: BTreeMap<(Duration, u64), QueuedWrite<W>>,
    ready: BTreeMap<u64, QueuedWrite<W>>,
    /// The single writes that are about to be sent. Their keys count them as in flight.
    singles: VecDeque<QueuedWrite<W>>,
    keys: HashMap<Key, KeyQueue<W>>,
    /// The numbers of all writes that are not complete.
    incomplete: BTreeSet<u64>,
    /// The size of all queued writes. The next two fields are the parts that are held and ready.
    total_size: QueueSize,
    held_size: QueueSize,
    ready_size: QueueSize,
    in_flight: usize,
    singles_in_flight: usize,
}

/// The incomplete writes of one key.
#[derive(Debug)]
struct KeyQueue<W> {
    /// All incomplete writes by number, with the end of the interval for those that are held.
    numbers: BTreeMap<u64, Option<Duration>>,
    /// The write that is in flight.
    in_flight: Option<u64>,
    /// The write that is ready.
    ready: Option<u64>,
    /// Writes that wait for the one that is ready or in flight.
    blocked: VecDeque<QueuedWrite<W>>,
}

/// A number of writes and the total size of their values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct QueueSize {
    pub(super) entries: usize,
    pub(super) bytes: u64,
}

impl QueueSize {
    fn add(&mut self, bytes: u64) {
        (self.entries, self.bytes) = (self.entries + 1, self.bytes + bytes);
    }

    fn remove(&mut self, bytes: u64) {
        (self.entries, self.bytes) = (self.entries - 1, self.bytes - bytes);
    }

    fn reaches(&self, limits: &BatchLimits) -> bool {
        self.entries >= limits.max_entries || self.bytes >= limits.max_bytes
    }
}

impl<W> Default for KeyQueue<W> {
    fn default() -> Self {
        Self { numbers: BTreeMap::new(), in_flight: None, ready: None, blocked: VecDeque::new() }
    }
}

impl<W> Queue<W> {
    pub(super) fn new(limits: BatchLimits, coalesce: bool) -> Self {
        Self {
            limits,
            coalesce,
            last_number: 0,
            held: BTreeMap::new(),
            ready: BTreeMap::new(),
            singles: VecDeque::new(),
            keys: HashMap::new(),
            incomplete: BTreeSet::new(),
            total_size: QueueSize::default(),
            held_size: QueueSize::default(),
            ready_size: QueueSize::default(),
            in_flight: 0,
            singles_in_flight: 0,
        }
    }

    /// Adds a write and holds it for `hold`. With `is_single`, it is sent alone.
    ///
    /// Returns the number of the write, or the number of the queued put that it replaced.
    pub(super) fn push(
        &mut self,
        key: Key,
        request: WriteRequest,
        waiter: W,
        now: Duration,
        hold: Duration,
        is_single: bool,
    ) -> u64 {
        let bytes = request.bytes();
        let (request, waiter) = match self.replace(&key, request, waiter) {
            Ok(number) => return number,
            Err(new) => new,
        };
        self.last_number += 1;
        let number = self.last_number;
        let due = (!hold.is_zero()).then(|| now.saturating_add(hold));
        let write = QueuedWrite {
            number,
            key: key.clone(),
            request,
            waiters: vec![waiter],
            is_single,
            ready_since: now,
        };
        self.keys.entry(key).or_default().numbers.insert(number, due);
        self.incomplete.insert(number);
        self.total_size.add(bytes);
        match due {
            Some(due) => {
                self.held_size.add(bytes);
                self.held.insert((due, number), write);
                if self.held_size.reaches(&self.limits) {
                    self.flush_all(now);
                }
            }
            None => self.make_ready(write, now),
        }
        number
    }

    /// Replaces the last queued put of `key` with this one, if both can be combined.
    fn replace(&mut self, key: &Key, request: WriteRequest, waiter: W) -> Result<u64, (WriteRequest, W)> {
        let Some((number, bytes_before)) = self.replaceable(key, &request) else {
            return Err((request, waiter));
        };
        let bytes = request.bytes();
        let key_queue = self.keys.get_mut(key).expect("the key has a queued write");
        let mut sizes = vec![&mut self.total_size];
        let write = match key_queue.numbers[&number] {
            Some(due) => {
                sizes.push(&mut self.held_size);
                self.held.get_mut(&(due, number))
            }
            None if key_queue.ready == Some(number) => {
                sizes.push(&mut self.ready_size);
                self.ready.get_mut(&number)
            }
            None => key_queue.blocked.back_mut(),
        };
        let write = write.expect("a queued write is where its key queue says");
        sizes.into_iter().for_each(|size| size.bytes = size.bytes - bytes_before + bytes);
        write.request = request;
        write.waiters.push(waiter);
        Ok(number)
    }

    /// Returns the number and size of the last write of `key` if `request` can replace it.
    fn replaceable(&self, key: &Key, request: &WriteRequest) -> Option<(u64, u64)> {
        if !self.coalesce || !request.is_plain_put() {
            return None;
        }
        let key_queue = self.keys.get(key)?;
        let (number, due) = key_queue.numbers.last_key_value()?;
        let write = match due {
            Some(due) => self.held.get(&(*due, *number)),
            None if key_queue.ready == Some(*number) => self.ready.get(number),
            None => key_queue.blocked.back(),
        };
        let before = &write.filter(|write| write.number == *number)?.request;
        before.is_plain_put().then(|| (*number, before.bytes()))
    }

    /// Marks a write as ready, or as blocked if another write to its key is ready or in flight.
    fn make_ready(&mut self, mut write: QueuedWrite<W>, now: Duration) {
        let key_queue = self.keys.get_mut(&write.key).expect("every incomplete write has a key queue");
        if let Some(due) = key_queue.numbers.get_mut(&write.number) {
            *due = None;
        }
        if key_queue.in_flight.is_some() || key_queue.ready.is_some() {
            key_queue.blocked.push_back(write);
            return;
        }
        if write.is_single {
            key_queue.in_flight = Some(write.number);
            return self.singles.push_back(write);
        }
        write.ready_since = now;
        key_queue.ready = Some(write.number);
        self.ready_size.add(write.request.bytes());
        self.ready.insert(write.number, write);
    }

    /// Returns the next batch, or `None` if nothing should be sent yet.
    ///
    /// If no batch is in flight, all ready writes are sent. Otherwise they wait for a batch to
    /// complete, unless there are enough for a full batch or one has waited too long.
    ///
    /// The batch occupies a slot until [`release_slot`](Queue::release_slot) is called.
    pub(super) fn next_batch(&mut self, now: Duration) -> Option<Vec<QueuedWrite<W>>> {
        self.release_due(now);
        let (_, oldest) = self.ready.first_key_value()?;
        let overdue = now.saturating_sub(oldest.ready_since) >= self.limits.max_wait;
        let enough = overdue || self.ready_size.reaches(&self.limits);
        if self.in_flight > 0 && (self.in_flight >= self.limits.max_in_flight || !enough) {
            return None;
        }
        let (mut writes, mut bytes) = (Vec::new(), 0);
        while let Some((_, write)) = self.ready.first_key_value() {
            let size = write.request.bytes();
            if writes.len() == self.limits.max_entries
                || (!writes.is_empty() && bytes + size > self.limits.max_bytes)
            {
                break;
            }
            bytes += size;
            self.total_size.remove(size);
            self.ready_size.remove(size);
            let (number, write) = self.ready.pop_first().expect("the loop condition saw an entry");
            let key_queue = self.keys.get_mut(&write.key).expect("every incomplete write has a key queue");
            (key_queue.ready, key_queue.in_flight) = (None, Some(number));
            writes.push(write);
        }
        self.in_flight += 1;
        Some(writes)
    }

    /// Returns the next single write or batch, with the slot that it occupies.
    pub(super) fn next_request(&mut self, now: Duration) -> Option<(Vec<QueuedWrite<W>>, Slot)> {
        self.release_due(now);
        let in_all_batches = self.limits.max_in_flight.saturating_mul(self.limits.max_entries);
        if self.singles_in_flight < MAX_SINGLES_IN_FLIGHT.min(in_all_batches)
            && let Some(write) = self.singles.pop_front()
        {
            self.total_size.remove(write.request.bytes());
            self.singles_in_flight += 1;
            return Some((vec![write], Slot::Single));
        }
        self.next_batch(now).map(|writes| (writes, Slot::Batch))
    }

    /// Removes the writes of a batch, whether they succeeded or failed.
    pub(super) fn complete<'a>(&mut self, writes: impl IntoIterator<Item = (&'a Key, u64)>, now: Duration) {
        for (key, number) in writes {
            self.incomplete.remove(&number);
            let Some(key_queue) = self.keys.get_mut(key) else { continue };
            key_queue.numbers.remove(&number);
            key_queue.in_flight = None;
            if let Some(next) = key_queue.blocked.pop_front() {
                self.make_ready(next, now);
            } else if key_queue.numbers.is_empty() {
                self.keys.remove(key);
            }
        }
    }

    /// Frees the slot of a request.
    pub(super) fn release_slot(&mut self, slot: Slot) {
        match slot {
            Slot::Batch => self.in_flight -= 1,
            Slot::Single => self.singles_in_flight -= 1,
        }
    }

    /// Returns when to call [`next_batch`](Queue::next_batch) again if nothing else happens.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        let held = self.held.first_key_value().map(|((due, _), _)| *due);
        let overdue = self
            .ready
            .first_key_value()
            .map(|(_, write)| write.ready_since.saturating_add(self.limits.max_wait));
        // If all slots are occupied, only a completed batch can make progress.
        let overdue = overdue.filter(|_| self.in_flight < self.limits.max_in_flight);
        held.into_iter().chain(overdue).min()
    }

    /// Returns the size of all queued writes, without those in flight.
    pub(super) fn size(&self) -> QueueSize {
        self.total_size
    }

    /// Returns the number of the last write of `key` that is not complete.
    pub(super) fn last_incomplete(&self, key: &Key) -> Option<u64> {
        self.keys.get(key)?.numbers.last_key_value().map(|(number, _)| *number)
    }

    /// Returns `true` if a write of `key` with this number or a lower one is not complete.
    pub(super) fn has_incomplete(&self, key: &Key, number: u64) -> bool {
        self.keys
            .get(key)
            .and_then(|key_queue| key_queue.numbers.first_key_value())
            .is_some_and(|(first, _)| *first <= number)
    }

    /// Returns the number of the most recent write.
    pub(super) fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Returns `true` if all writes up to `number` are complete.
    pub(super) fn is_complete(&self, number: u64) -> bool {
        self.incomplete.first().is_none_or(|first| *first > number)
    }

    /// Ends the interval of all held writes of `key` up to `number`.
    pub(super) fn flush_key(&mut self, key: &Key, number: u64, now: Duration) {
        let numbers = self.keys.get(key).map(|key_queue| key_queue.numbers.range(..=number));
        let held = numbers.into_iter().flatten().filter_map(|(number, due)| Some(((*due)?, *number)));
        held.collect::<Vec<_>>().into_iter().for_each(|position| self.release_held(position, now));
    }

    /// Ends the interval of all held writes.
    pub(super) fn flush_all(&mut self, now: Duration) {
        while let Some((position, _)) = self.held.first_key_value() {
            self.release_held(*position, now);
        }
    }

    fn release_due(&mut self, now: Duration) {
        while let Some((position, _)) = self.held.first_key_value().filter(|((due, _), _)| *due <= now) {
            self.release_held(*position, now);
        }
    }

    fn release_held(&mut self, position: (Duration, u64), now: Duration) {
        if let Some(write) = self.held.remove(&position) {
            self.held_size.remove(write.request.bytes());
            self.make_ready(write, now);
        }
    }
}
