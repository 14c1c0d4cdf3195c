//! [`Transfers`]: the snapshots that this member sends and receives.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

use crate::engine::{IncomingSnapshot, Progress};

/// The transfers of snapshots between this member and the others.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// The last entry of the snapshot of each member that receives one, or has not caught up since.
    receivers: Mutex<HashMap<u64, u64>>,
    /// Has a clone for each snapshot that this member receives.
    incoming: Arc<()>,
    pub(crate) snapshot: IncomingSnapshot,
}

impl Transfers {
    /// Reports that `member` receives a snapshot that ends with the entry `last`.
    pub(crate) fn start_sending(&self, member: u64, last: u64) {
        self.receivers.lock().insert(member, last);
    }

    /// Reports that the snapshot has not reached `member`.
    pub(crate) fn fail_sending(&self, member: u64) {
        self.receivers.lock().remove(&member);
    }

    /// Returns the last entry that no receiver of a snapshot needs. Returns `None` if there is no
    /// receiver.
    ///
    /// Without the later entries, a receiver needs another snapshot, whose transfer takes as long.
    pub(crate) fn last_unneeded(&self, progress: &Progress) -> Option<u64> {
        let mut receivers = self.receivers.lock();
        receivers.retain(|member, last| {
            // The member can have left, or another one can be the leader.
            let Some(stored) = progress.stored.as_ref().and_then(|all| all.get(member)) else { return false };
            *last = stored.unwrap_or(0).max(*last);
            *stored < Some(progress.snapshot) && *last >= progress.purged
        });
        receivers.values().min().copied()
    }

    /// Reports that this member receives a snapshot, until the result is dropped.
    pub(crate) fn start_receiving(&self) -> Arc<()> {
        self.incoming.clone()
    }

    pub(crate) fn is_receiving(&self) -> bool {
        Arc::strong_count(&self.incoming) > 1
    }
}
