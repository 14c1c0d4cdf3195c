//! Keeps a late write to the source of a move from being visible first, and lost afterwards.
//!
//! A suspended process can write to the source while a copy of the previous value is in flight.
//! That copy would replace the write. So while values are copied, callers see only the new store:
//! each call first copies its key, and the first copy that arrives decides.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use leasehold_core::{Error, ErrorKind, Key, Precondition, Result};

use super::{
    leased_table::{Placement, TableReader},
    table::MovePhase,
};

impl TableReader {
    /// Performs `read` for a key whose value can still be in the source of a move.
    ///
    /// Returns `None` if the move has advanced meanwhile, so that the read must be retried.
    pub(super) async fn read_moving<T, F: Future<Output = Result<T>>>(
        &self,
        key: &Key,
        read: impl FnOnce(Arc<Placement>) -> F,
    ) -> Result<Option<T>> {
        // This read can write, so it needs a valid table before it starts.
        let table = self.current().await?;
        let placement = table.placement(key);
        let settled = placement.settle(key).await;
        let result = read(placement.clone()).await;
        // The value of the source lasts only if no process has started to copy.
        if !placement.accepts_writes() && self.read().await?.table.generation != table.table.generation {
            return Ok(None);
        }
        // Values must stay readable if the new store is full, or this process may only read.
        if settled.is_err() && placement.may_have_late_write(key).await? {
            settled?;
        }
        if self.confirm_read(&table).await? { result.map(Some) } else { Ok(None) }
    }
}

impl Placement {
    /// Gives the new store a value or a tombstone for `key`, if values are being copied.
    pub(super) async fn settle(&self, key: &Key) -> Result<()> {
        let is_copying = self.moved.is_some_and(|moved| moved.phase == MovePhase::Copying);
        if !is_copying || self.overlay.new.head(key).await?.is_some() {
            return Ok(());
        }
        let written = match self.overlay.copy_value(key, None).await {
            Ok(None) => self.overlay.put_tombstone(key, Precondition::Absent).await,
            copied => copied.map(drop),
        };
        match written {
            // The outcome of the copy is not that of the call, which has changed nothing so far.
            Err(error) if error.is_indeterminate() => {
                let message = "the partition of this key is being moved, and its copy has failed; retry";
                Err(Error::new(ErrorKind::Unavailable, message).with_source(error))
            }
            Err(error) if error.is_conflict() => Ok(()),
            result => result,
        }
    }

    /// Returns `true` if the source has a value for `key` that may be younger than this phase.
    async fn may_have_late_write(&self, key: &Key) -> Result<bool> {
        let since = Duration::from_secs(self.moved.map_or(0, |moved| moved.since));
        let is_older =
            |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).is_ok_and(|time| time < since);
        Ok(self.overlay.old.head(key).await?.is_some_and(|stored| !stored.modified.is_some_and(is_older)))
    }
}
