//! Limits the size of all keys and values.
//!
//! A write is checked before it reaches the log, against the limit of the member that has received
//! it. So members can have different limits, and still apply all entries in the same way.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_core::{Error, ErrorKind, Key, Result, safety::InternalFolder};
use leasehold_formats::log::{LOGS, SEGMENTS, SLOTS};
use leasehold_memory::State;
use leasehold_remote::protocol::{BatchOperation, BatchOperationKind};

use crate::messages::CommandKind;

/// The size that each key adds to its length, for its version and its time, in bytes.
const KEY_OVERHEAD_BYTES: u64 = 64;
/// The size that the records of coordination can always reach, in bytes.
const MIN_RECORD_BYTES: u64 = 1 << 20;
/// The length of the longest number that an increment writes.
const NUMBER_BYTES: u64 = 20;

/// The sizes that [`State`] does not count, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// The size of the keys, without those that the first release has created. They could make a
    /// cluster full when it is upgraded.
    pub(crate) key_bytes: u64,
    /// The size of the records of locks, elections and ids, with their keys.
    record_bytes: u64,
}

/// The sizes that commands can add, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Growth {
    /// The size of all keys and values.
    pub(crate) bytes: u64,
    /// The part of it that belongs to the records of locks, elections and ids.
    pub(crate) record_bytes: u64,
}

impl Growth {
    /// Returns the growth if all keys are new. A delete in flight can make that true.
    pub(crate) fn at_most(command: &CommandKind) -> Self {
        let mut growth = Self::default();
        for (key, bytes) in writes(command) {
            let bytes = bytes.map_or(0, |bytes| key_bytes(&key) + bytes);
            growth.bytes += bytes;
            if is_record(&key) {
                growth.record_bytes += bytes;
            }
        }
        growth
    }
}

impl Usage {
    /// Returns the sizes of those `keys` that exist.
    pub(crate) fn of<'a>(values: &State, keys: impl IntoIterator<Item = &'a Key>) -> Self {
        let mut usage = Self::default();
        for key in keys {
            let Some(bytes) = value_bytes(values, key) else { continue };
            usage.key_bytes += key_bytes(key);
            if is_record(key) {
                usage.record_bytes += key_bytes(key) + bytes;
            }
        }
        usage
    }

    /// Returns the usage of a snapshot, which stores only [`key_bytes`](Self::key_bytes).
    pub(crate) fn restore(values: &State, key_bytes: u64) -> Self {
        let records = values.values().map(|(key, _)| key).filter(|key| is_record(key));
        Self { key_bytes, ..Self::of(values, records) }
    }

    /// Records a command, whose keys had the usage `before` and have the usage `after`.
    pub(crate) fn update(&mut self, before: Self, after: Self, counts_keys: bool) {
        let counted = if counts_keys { after.key_bytes } else { after.key_bytes.min(before.key_bytes) };
        self.key_bytes = (self.key_bytes + counted).saturating_sub(before.key_bytes);
        self.record_bytes = (self.record_bytes + after.record_bytes).saturating_sub(before.record_bytes);
    }

    /// Checks that the cluster has the capacity for a command, beside those `in_flight`.
    ///
    /// # Errors
    /// Returns [`StorageFull`](ErrorKind::StorageFull) if it does not.
    pub(crate) fn check(
        self,
        values: &State,
        command: &CommandKind,
        in_flight: Growth,
        max_bytes: u64,
    ) -> Result<()> {
        let mut sizes = BTreeMap::new();
        for (key, bytes) in writes(command).filter_map(|(key, bytes)| Some((key, bytes?))) {
            let largest: &mut u64 = sizes.entry(key).or_default();
            *largest = bytes.max(*largest);
        }
        let (mut growth, mut creates_key) = (0, false);
        for (key, bytes) in &sizes {
            let old = value_bytes(values, key);
            creates_key |= old.is_none();
            growth += old.map_or(key_bytes(key) + bytes, |old| bytes.saturating_sub(old));
        }
        // Without a reserve, the values of a full cluster could not even grow by a digit.
        let reserve = if creates_key { 0 } else { max_bytes / 8 };
        let fits =
            values.bytes() + self.key_bytes + in_flight.bytes + growth <= max_bytes.saturating_add(reserve);
        // The job that deletes values may need a lock, so other values cannot use this reserve.
        let fits_as_record = sizes.keys().all(is_record)
            && self.record_bytes + in_flight.record_bytes + growth <= MIN_RECORD_BYTES.max(max_bytes / 8);
        if growth == 0 || fits || fits_as_record {
            return Ok(());
        }
        let message = format!(
            "the cluster is limited to {max_bytes} bytes of keys and values; delete something first, or \
             increase `max_state`"
        );
        Err(Error::new(ErrorKind::StorageFull, message))
    }
}

/// Returns whether a key can use the reserve for locks. The messages of logs would exhaust it.
fn is_record(key: &Key) -> bool {
    let has_messages = key.contains(LOGS)
        && [SLOTS, SEGMENTS].iter().any(|it| key.rsplit('/').nth(1) == it.strip_suffix('/'));
    InternalFolder::is_coordination(key) && !has_messages
}

/// Returns the keys that a command can change.
pub(crate) fn written_keys(command: &CommandKind) -> BTreeSet<Key> {
    writes(command).map(|(key, _)| key).collect()
}

/// Returns the valid keys that a command writes. The size of the value is `None` for a delete.
fn writes(command: &CommandKind) -> impl Iterator<Item = (Key, Option<u64>)> {
    let (operations, increment): (&[BatchOperation], _) = match command {
        CommandKind::Write(request) => (request.operation.as_slice(), None),
        CommandKind::Batch(request) | CommandKind::ConditionalBatch(request) => (&request.operations, None),
        CommandKind::Increment(request) => (&[], Some((&request.key, Some(NUMBER_BYTES)))),
        CommandKind::StartSession(_) | CommandKind::Outcome(_) | CommandKind::Limited(_) => (&[], None),
    };
    let operations = operations.iter().filter_map(|operation| match operation.kind.as_ref()? {
        BatchOperationKind::Get(_) | BatchOperationKind::Condition(_) => None,
        BatchOperationKind::Delete(target) => Some((&target.key, None)),
        BatchOperationKind::Put(put) => {
            let target = put.target.as_ref()?;
            let attributes = target.attributes.iter().map(|(name, value)| name.len() + value.len());
            Some((&target.key, Some((put.content.len() + attributes.sum::<usize>()) as u64)))
        }
    });
    operations.chain(increment).filter_map(|(key, bytes)| Some((Key::from_stored(key).ok()?, bytes)))
}

fn key_bytes(key: &Key) -> u64 {
    key.as_str().len() as u64 + KEY_OVERHEAD_BYTES
}

fn value_bytes(values: &State, key: &Key) -> Option<u64> {
    values.head(key).map(|metadata| metadata.size + metadata.attributes.bytes() as u64)
}
