//! [`KeptOutcome`]: an outcome as a session keeps it, and its size.
//!
//! Sizes decide which outcomes are evicted, so they belong to the format. They must not depend on
//! the text of an error or on a fingerprint, because both can differ between releases. Each is at
//! least the size in a snapshot.

use leasehold_core::Bytes;
use leasehold_remote::protocol::{
    BatchOperation, BatchOperationKind, BatchResult, ErrorMessage, OutcomeResponse,
};
use prost::Message;

use crate::messages::CommandKind;

/// The size of an outcome with its number, its fingerprint and a version, in bytes.
const OUTCOME_BYTES: u64 = 80;
/// The size of a result of a batch with its version, in bytes.
const RESULT_BYTES: u64 = 32;
/// The size of the metadata of a value without its attributes, in bytes.
const METADATA_BYTES: u64 = 96;
/// The size that an attribute adds to its name and its value, in bytes.
const ATTRIBUTE_BYTES: u64 = 10;
/// The size of an error, in bytes.
const ERROR_BYTES: u64 = 208;
/// The length after which the message of an error is cut off, in bytes.
const MAX_ERROR_TEXT_BYTES: usize = 160;
/// The size of all values that a session keeps for one write, in bytes. An atomic batch can read
/// more.
pub(super) const MAX_KEPT_BYTES: usize = 64 << 10;

/// The outcome of a write.
#[derive(Clone, Debug)]
pub(super) struct KeptOutcome {
    /// A decoded outcome can need ten times the memory, and shares that of whole values.
    encoded: Bytes,
    bytes: u64,
    /// The CRC-32 of the request. `None` if an earlier release has written the snapshot.
    pub(super) fingerprint: Option<u32>,
}

impl KeptOutcome {
    pub(super) fn new(mut outcome: OutcomeResponse, fingerprint: Option<u32>) -> Self {
        let mut bytes = OUTCOME_BYTES + shorten(&mut outcome.error);
        for result in outcome.applied.iter_mut().flat_map(|applied| &mut applied.results) {
            bytes += RESULT_BYTES + shorten(&mut result.error);
            if let Some(value) = &result.value {
                let attributes = value.metadata.iter().flat_map(|metadata| &metadata.attributes);
                let attributes =
                    attributes.map(|(name, text)| ATTRIBUTE_BYTES + (name.len() + text.len()) as u64);
                bytes += METADATA_BYTES + value.content.len() as u64 + attributes.sum::<u64>();
            }
        }
        Self { encoded: outcome.encode_to_vec().into(), bytes, fingerprint }
    }

    /// Returns the size that counts towards the limit, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether the write was not performed, and must not be performed any more.
    pub(super) fn is_prevented(&self) -> bool {
        self.encoded.is_empty()
    }

    pub(super) fn response(&self) -> OutcomeResponse {
        OutcomeResponse::decode(self.encoded.clone()).expect("this type has encoded it")
    }
}

/// Returns a copy without the large values that a batch has read.
///
/// The response to a retried request then says only that the write was applied.
pub(super) fn without_large_values(outcome: &OutcomeResponse) -> OutcomeResponse {
    let mut kept = outcome.clone();
    let mut remaining_bytes = MAX_KEPT_BYTES;
    for result in kept.applied.iter_mut().flat_map(|applied| &mut applied.results) {
        let size = result.value.as_ref().map_or(0, |value| value.content.len());
        match remaining_bytes.checked_sub(size) {
            Some(remaining) => remaining_bytes = remaining,
            None => *result = BatchResult { is_too_large: true, ..BatchResult::default() },
        }
    }
    kept
}

/// Returns the largest size that a command can add to the sessions, in bytes.
///
/// Returns `None` if that depends on values that it reads.
pub(crate) fn max_outcome_bytes(command: &CommandKind) -> Option<u64> {
    let operations: &[BatchOperation] = match command {
        CommandKind::Batch(batch) | CommandKind::ConditionalBatch(batch) => &batch.operations,
        _ => &[],
    };
    let has_gets =
        operations.iter().any(|operation| matches!(operation.kind, Some(BatchOperationKind::Get(_))));
    let results = operations.len() as u64 * (RESULT_BYTES + METADATA_BYTES.max(ERROR_BYTES));
    (!has_gets).then_some(OUTCOME_BYTES + ERROR_BYTES + results)
}

/// Cuts off a long message, which can contain the input of a client. Returns the size of the error.
fn shorten(error: &mut Option<ErrorMessage>) -> u64 {
    let Some(ErrorMessage { message, .. }) = error else { return 0 };
    message.truncate(message.floor_char_boundary(MAX_ERROR_TEXT_BYTES));
    ERROR_BYTES
}
