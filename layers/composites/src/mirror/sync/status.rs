//! How far a replica is behind its primary.

use std::{
    pin::pin,
    time::{Duration, SystemTime},
};

use futures_util::future::{Either, select};
use leasehold_core::{Error, ErrorKind};

use crate::mirror::{READ_TIMEOUT, replica::Replica};

/// The state of one replica, as [`MirrorStore::status`](crate::MirrorStore::status) returns it.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[doc(alias = "replica")]
pub struct CopyStatus {
    /// The name of the primary.
    pub home: String,
    /// The name of the replica.
    pub copy: String,
    /// The number of keys that this process has written and not copied yet.
    pub due_keys: usize,
    /// How long the oldest of these keys is waiting.
    pub oldest_due: Option<Duration>,
    /// Whether so many keys were due that some were forgotten. A sync copies them soon.
    pub needs_pass: bool,
    /// The time at which any process has last compared all keys and copied those that differed.
    pub last_pass: Option<SystemTime>,
    /// The reason why the replica cannot be read, or does not follow this primary.
    pub error: Option<Error>,
    /// A description of what the last sync has missed, if it has missed anything.
    pub missed: Option<String>,
    /// The number of keys that the last sync could not copy.
    pub failed: u64,
    /// The number of names in the primary that the last sync left out, because they are not valid
    /// keys.
    pub omitted: u64,
}

impl CopyStatus {
    /// Returns `true` if a sync has copied everything, and no problem is known since.
    pub fn is_complete(&self) -> bool {
        self.last_pass.is_some() && self.missed.is_none() && self.error.is_none()
    }
}

impl Replica {
    pub(crate) async fn status(&self) -> CopyStatus {
        let backlog = self.due.backlog(self.environment.clock.monotonic());
        let records = async { Ok((self.link.sync_record().await?, self.link.report().await?)) };
        let ((record, report), error) = match records.await {
            Ok(records) => (records, self.refusal().await),
            Err(error) => (Default::default(), Some(error)),
        };
        CopyStatus {
            home: self.primary.to_string(),
            copy: self.store.to_string(),
            due_keys: backlog.keys,
            oldest_due: backlog.oldest,
            needs_pass: backlog.has_overflowed,
            last_pass: record.and_then(|record| record.last_sync()),
            error,
            missed: report.missed(),
            failed: report.failed,
            omitted: report.omitted,
        }
    }

    /// Returns the reason why the deletion guard refuses the primary. An outage of the primary is
    /// no fault of the replica.
    async fn refusal(&self) -> Option<Error> {
        let check = pin!(self.link.check_gate());
        match select(check, self.environment.clock.sleep(READ_TIMEOUT)).await {
            Either::Left((Err(error), _)) if error.kind() == ErrorKind::InvalidInput => Some(error),
            _ => None,
        }
    }
}
