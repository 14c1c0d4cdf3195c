//! An append that waits for its slot, and the choice of its partition.

use std::{hash::Hasher, time::Duration};

use leasehold_core::{Bytes, Error, Result};
use siphasher::sip::SipHasher24;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::Position;

/// The messages of one call.
#[derive(Debug)]
pub(super) struct Request {
    /// The encoded messages.
    pub(super) body: Bytes,
    pub(super) count: u32,
    /// The [`hash`] of each key.
    pub(super) hashes: Vec<u64>,
    /// The partition that the caller has chosen.
    pub(super) partition: Option<u32>,
    /// The offset that the first message must get.
    pub(super) at: Option<u64>,
    /// The generation to which that offset belongs.
    pub(super) generation: Option<u32>,
    pub(super) linger: Duration,
    /// The place in the order of the writer's calls.
    pub(super) sequence: u64,
    pub(super) reply: oneshot::Sender<Result<Position>>,
    /// The share of the writer's buffer.
    pub(super) permit: Option<OwnedSemaphorePermit>,
}

impl Request {
    pub(super) fn finish(self, result: Result<Position>) {
        // The caller may have been cancelled.
        let _ = self.reply.send(result);
    }

    /// Reports that nothing was appended because of `error`, whose own outcome may be unknown.
    pub(super) fn reject(self, error: &Error) {
        self.finish(Err(match error.is_indeterminate() {
            true => Error::new(error.kind(), format!("nothing was appended: {}", error.message())),
            false => error.clone(),
        }));
    }

    /// Checks that the request may be appended to the generation `current`.
    pub(super) fn check_generation(&self, current: u32) -> Result<()> {
        match self.generation {
            Some(expected) if expected != current => Err(Error::conflict(format!(
                "the generation of the log is {current}, not {expected}; read the log and decide again"
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the partition among `count`. `any` is for a request that can use each of them.
    pub(super) fn partition(&self, count: u32, any: u64) -> Result<u32> {
        let select = |hash: &u64| (hash % u64::from(count)) as u32;
        let mut selected = self.hashes.iter().map(select);
        let problem = match (self.partition, selected.next()) {
            (Some(number), _) if number < count => return Ok(number),
            (Some(number), _) => format!("the log has no partition {number}; use 0 to {}", count - 1),
            (None, Some(first)) if selected.all(|other| other == first) => return Ok(first),
            (None, Some(_)) => {
                "the keys of one append belong to different partitions; append each key alone".into()
            }
            (None, None) if self.at.is_none() || count == 1 => return Ok(select(&any)),
            (None, None) => "an offset belongs to one partition; set a key or the partition".into(),
        };
        Err(Error::invalid_input(problem))
    }
}

/// Returns the SipHash-2-4 of `key`, with a key of zeros.
///
/// **The function must never change:** messages with one key would be in several partitions.
pub(super) fn hash(key: &[u8]) -> u64 {
    let mut hasher = SipHasher24::new();
    hasher.write(key);
    hasher.finish()
}
