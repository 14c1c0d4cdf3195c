//! The commit record: one conditional write of it commits or aborts a batch.

use leasehold_core::{Bytes, Key, Result};
use serde::{Deserialize, Serialize};

use crate::{
    id::Id,
    marker::{FORMAT, decode_record},
};

/// The number of commit records of a store. They are reused, and never deleted.
pub(crate) const RECORDS: u16 = 1024;
/// The number of earlier decisions that a record keeps.
const MAX_PREVIOUS: usize = 8;
/// The size of a record without its keys, in bytes.
const MAX_FIXED_BYTES: u64 = 448;

/// The latest decision of a commit record. The default is a record that does not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    format: u64,
    /// The number of decisions so far.
    pub(crate) sequence: u64,
    /// The batch that is committed at `sequence`, or `None` after an abort.
    pub(crate) id: Option<Id>,
    /// The earlier values of `id`, the latest one first.
    previous: Vec<Option<Id>>,
    /// The keys of the committed batch. They may still have its intents.
    pub(crate) keys: Vec<Key>,
}

/// What a record shows about a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Pending,
    Committed,
    Aborted,
    /// The record was decided too often since, or is older than the batch.
    Unknown,
}

impl Record {
    /// Returns the next record, which commits this batch and aborts all others that wait for it.
    pub(crate) fn committing(&self, batch: Id, keys: Vec<Key>) -> Self {
        Self { id: Some(batch), keys, ..self.aborting() }
    }

    /// Returns the next record, which aborts all batches that wait for it.
    pub(crate) fn aborting(&self) -> Self {
        let previous = self.ids().take(MAX_PREVIOUS).collect();
        Self { format: FORMAT, sequence: self.next_sequence(), id: None, previous, keys: Vec::new() }
    }

    /// Returns the sequence at which the record decides a batch that begins now.
    pub(crate) fn next_sequence(&self) -> u64 {
        self.sequence.saturating_add(1)
    }

    /// Returns the decision on a batch whose intents have this sequence.
    pub(crate) fn decision(&self, batch: Id, sequence: u64) -> Decision {
        if sequence == self.next_sequence() {
            return Decision::Pending;
        }
        let age = self.sequence.checked_sub(sequence).and_then(|age| usize::try_from(age).ok());
        match age.and_then(|age| self.ids().nth(age)) {
            Some(id) if id == Some(batch) => Decision::Committed,
            Some(_) => Decision::Aborted,
            None => Decision::Unknown,
        }
    }

    /// Returns the size that a record with these keys has at most, in bytes.
    pub(crate) fn max_size<'a>(keys: impl Iterator<Item = &'a Key>) -> u64 {
        let escapes = |key: &Key| key.bytes().filter(|byte| matches!(byte, b'"' | b'\\')).count();
        MAX_FIXED_BYTES + keys.map(|key| (key.len() + escapes(key) + r#""","#.len()) as u64).sum::<u64>()
    }

    pub(crate) fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("a record consists of numbers and text").into()
    }

    pub(crate) fn decode(json: &[u8]) -> Result<Self> {
        decode_record(json)
    }

    /// Returns the decisions that the record has, the latest one first.
    fn ids(&self) -> impl Iterator<Item = Option<Id>> {
        (self.sequence > 0).then_some(self.id).into_iter().chain(self.previous.iter().copied())
    }
}
