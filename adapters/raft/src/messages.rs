//! The messages between members, and the form of log entries and snapshots.
//!
//! They are part of the [format](crate::format) of a cluster. Numbers and types never change,
//! because the members of a cluster can have different versions.

#[rustfmt::skip]
mod generated;

use leasehold_core::Error;

pub(crate) use self::generated::{change_request::Change, command_message::Kind as CommandKind, *};

impl WriteResponse {
    /// Returns the response to a command that the leader does not add to its log.
    pub(crate) fn refusal(error: &Error) -> Self {
        Self { outcome: Some(error.into()), ..Self::default() }
    }
}
