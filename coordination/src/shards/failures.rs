//! Reports the errors of a background task, which has no caller to return them to.

use leasehold_core::{ErrorKind, Result};

use super::events::{EventQueue, ShardEvent};
use crate::outage::OutageLog;

/// The errors that one task has reported since its last success.
#[derive(Debug, Default)]
pub(super) struct Failures {
    outage: OutageLog,
    /// The text of the last permanent error.
    reported: Option<String>,
}

impl Failures {
    /// Reports the result of one round: an outage to the log, a permanent error also to `events`.
    pub(super) fn report(&mut self, result: Result<()>, events: &EventQueue) {
        match result {
            Ok(()) => {
                self.outage.succeeded();
                self.reported = None;
            }
            Err(error) if error.is_outage() => self.outage.failed(&error),
            // Another node was faster, or has replaced this one.
            Err(error) if error.is_conflict() || error.kind() == ErrorKind::Fenced => {}
            Err(error) => {
                let text = Some(error.to_string());
                if self.reported != text {
                    self.reported = text;
                    tracing::error!(%error, "shards cannot be assigned");
                    events.push(ShardEvent::Failed(error));
                }
            }
        }
    }
}
