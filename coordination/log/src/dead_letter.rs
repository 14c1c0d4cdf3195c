//! [`DeadLetter`]: the note that says where a message has failed, and why.
//!
//! The note is JSON, and follows the only message of a slot. Programs that do not know it read the
//! message and ignore the rest. Compaction and backups copy whole slots, so they keep it.

use leasehold_core::Result;
use serde::{Deserialize, Serialize};

use crate::{Log, Message, Position, body::encoded_size, partition::max_body_bytes};

/// The origin of a message that has used all its attempts, and the cause of the last failure.
///
/// A message that leaves no space for it within the limit of an append has no such note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The name of the log that has the original message.
    pub log: String,
    /// The name of the group in which the message has failed.
    pub group: String,
    /// The position of the original message.
    pub position: Position,
    /// The number of its attempts.
    pub attempts: u32,
    /// The text that the worker has passed to [`Batch::fail`](crate::Batch::fail).
    ///
    /// It is `None` if the worker has dropped the batch, has lost the partition, or has crashed.
    pub cause: Option<String>,
}

impl DeadLetter {
    /// Appends `message` with this note to `log`.
    pub(crate) async fn append(self, message: Message, log: &Log) -> Result<Position> {
        let note = serde_json::to_vec(&self).expect("a note has only numbers and texts");
        let mut letter = Message { note: note.into(), ..message };
        if encoded_size(std::slice::from_ref(&letter)) > max_body_bytes(log.store()) {
            tracing::warn!(note = ?self, "the message is too large for a dead letter with its origin and cause");
            letter.note.clear();
        }
        // A shared writer could put a further message behind the note.
        let writer = log.writer();
        let position = writer.append(letter).await?;
        writer.close().await;
        Ok(position)
    }

    /// Decodes the bytes after a message. Returns `None` if they are no note.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Box<Self>> {
        // Most slots have none, and an error of the parser would allocate.
        if bytes.is_empty() { None } else { serde_json::from_slice(bytes).ok() }
    }
}
