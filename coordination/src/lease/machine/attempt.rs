//! One conditional write of a lease record, retried until its outcome is known.

use std::time::Duration;

use leasehold_core::{Error, Precondition, Version};

use super::step::{Command, Now};
use crate::{age::unix_millis, lease::record::Record};

/// A conditional write that may have been sent several times.
///
/// Each retry has the same operation ID and the same precondition, so the write is applied at
/// most once. If an earlier copy is applied first, the retry conflicts, and the next read
/// finds the operation ID in the record. If the retry is applied first, the earlier copy can
/// never be applied, because the version it expects does not return.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) record: Record,
    base: Precondition,
    /// The boot time before the first copy was sent.
    pub(crate) first_sent: Duration,
    /// The boot time before the last copy was sent.
    pub(crate) last_sent: Duration,
    /// `true` if an earlier copy may have been applied, or may still be applied.
    pub(crate) unknown: bool,
}

/// The outcome of an attempt according to the stored record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Resolution {
    /// The stored record is the one that was written.
    Applied,
    /// The record has not changed since the attempt was made. Send it again.
    Pending,
    /// Another write has replaced the record. This one was not applied, or was replaced already.
    Superseded,
}

impl Attempt {
    pub(crate) fn new(record: Record, base: Precondition, now: &Now) -> Self {
        let sent = now.boottime;
        Self { record, base, first_sent: sent, last_sent: sent, unknown: false }
    }

    /// Returns the command that sends the write now.
    pub(crate) fn send<T>(&mut self, now: &Now, within: Duration) -> Command<T> {
        self.last_sent = now.boottime;
        // If this copy is acknowledged, the lease is valid from this time on.
        self.record.written_ms = Some(unix_millis(now.wall));
        Command::Write { bytes: self.record.encode(), precondition: self.base.clone(), within }
    }

    /// Records a failure. Returns `true` if it proves that the write was not applied.
    pub(crate) fn failed(&mut self, error: &Error) -> bool {
        self.unknown |= error.is_indeterminate();
        error.is_conflict() && !self.unknown
    }

    /// Compares the attempt with the stored record.
    pub(crate) fn resolve(&self, stored: Option<(&Record, &Version)>) -> Resolution {
        match (stored, &self.base) {
            (Some((record, _)), _) if record.operation == self.record.operation => Resolution::Applied,
            (None, Precondition::Absent) => Resolution::Pending,
            (Some((_, version)), Precondition::Matches(base)) if version == base => Resolution::Pending,
            _ => Resolution::Superseded,
        }
    }

    /// Marks `error` as indeterminate if the write may have been applied.
    pub(crate) fn qualify(&self, error: Error) -> Error {
        if self.unknown { error.indeterminate() } else { error }
    }
}
