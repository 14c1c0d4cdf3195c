//! The format of a cluster: one version number for its files, its messages and their effects.
//!
//! | part of format 1 | definition |
//! |---|---|
//! | `state/identity` | `identity.rs` |
//! | `state/access` | `access.rs` |
//! | `state/log-end` | `log_end.rs` |
//! | `state/incarnations` | `incarnations.rs` |
//! | `state/recovery` | `recovery/record.rs` |
//! | `state/snapshots%/` | `engine/snapshot_parts.rs`, and the messages in `messages.rs` |
//! | `log/*.wal` | the records of `raft-log` 0.4.6 around the messages in `messages.rs` |
//! | the service `leasehold.v1.Member` | `messages.rs` |
//! | the effect of each command | `replica.rs` and `sessions.rs` |
//!
//! Format 2 adds the command `ConditionalBatch`. It changes no other file than the log.
//! Neither does format 3, which adds the command `Limited` and the sizes in `sessions/outcome.rs`.
//!
//! Commands and sessions contain messages of `leasehold.v1.Store`. These belong to the format, too.
//! The tests of this module fail if one of them changes.
//!
//! # Changes
//!
//! A field that older members can ignore needs no new format. Every other change does:
//!
//! 1. Increase [`SUPPORTED`]. Opening a directory never changes its format.
//! 2. Give the new number to the commands that need it, in [`CommandKind::format`]. The leader
//!    accepts them only after all members have reported that they support it.
//! 3. If older members cannot use the state after such a command, give the number to the identity
//!    and the snapshots of a member that has applied it.
//!
//! The first release ignores these numbers. So a command of a later format must also have a new
//! kind, and an identity of a later format must lack `has_log`. That release stops at both.

use std::collections::HashMap;

use leasehold_core::{Error, ErrorKind, Result, versioned};
use parking_lot::Mutex;

use crate::messages::{CommandKind, CommandMessage, Member};

/// The format that all releases support. A missing number, or 0, means this one.
pub(crate) const FIRST: u32 = 1;
/// The format in which a batch can have conditions.
pub(crate) const CONDITIONS: u32 = 2;
/// The format in which a command can evict outcomes.
pub(crate) const OUTCOME_LIMIT: u32 = 3;
/// The newest format that this release supports.
pub(crate) const SUPPORTED: u32 = OUTCOME_LIMIT;

/// Checks that this release supports the format of `what`.
pub(crate) fn check(what: &str, format: u32) -> Result<()> {
    // The request that meets this error is valid, and another member may be able to serve it.
    versioned::check(what, format.max(FIRST).into(), SUPPORTED)
        .map_err(|error| Error::new(ErrorKind::Unexpected, error.message()))
}

impl CommandKind {
    /// Returns the format that a member must support to apply the command.
    pub(crate) fn format(&self) -> u32 {
        match self {
            Self::StartSession(_)
            | Self::Batch(_)
            | Self::Increment(_)
            | Self::Outcome(_)
            | Self::Write(_) => FIRST,
            Self::ConditionalBatch(_) => CONDITIONS,
            Self::Limited(_) => OUTCOME_LIMIT,
        }
    }
}

impl CommandMessage {
    /// Creates a command with the format that it needs, and without a time.
    pub(crate) fn new(kind: CommandKind) -> Self {
        Self { time: 0, format: kind.format(), kind: Some(kind), counts_keys: true }
    }
}

/// The newest formats that the members support, by their ids.
///
/// Each response to a leader contains one, and so does each greeting. So a new leader also knows
/// the format of a member that has just failed.
#[derive(Debug, Default)]
pub(crate) struct MemberFormats(Mutex<HashMap<u64, u32>>);

impl MemberFormats {
    /// Records the latest report of a member. It is lower than the one before after a downgrade.
    pub(crate) fn set(&self, id: u64, format: u32) {
        self.0.lock().insert(id, format.max(FIRST));
    }

    /// Returns `None` if the member has not reported its format.
    pub(crate) fn get(&self, id: u64) -> Option<u32> {
        self.0.lock().get(&id).copied()
    }

    /// Checks that all `members` support `format`. A member without a report may not.
    pub(crate) fn check_all(&self, members: &[(u64, Member)], format: u32) -> Result<()> {
        let Some((_, member)) = members.iter().find(|(id, _)| self.get(*id).unwrap_or(FIRST) < format) else {
            return Ok(());
        };
        Err(Error::invalid_input(format!(
            "the operation needs format {format}, which member {:?} has not reported; run it with a newer \
             version of leasehold",
            member.name
        )))
    }
}

#[cfg(test)]
mod tests;
