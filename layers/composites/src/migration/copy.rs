//! Copies values to the new store.

use futures_util::stream::{Stream, TryStreamExt};
use leasehold_core::{
    Entry, ErrorKind, Key, ListOptions, OmittedNames, Result,
    job::Memory,
    pair_lists,
    safety::{LayerRecord, Membership, Phase, SNAPSHOT_HISTORY},
};
use parking_lot::Mutex;

use super::{records::refuse_second_encoding, stores::Stores};
use crate::scan;

/// The progress or the result of [`MigratingStore::copy`](super::MigratingStore::copy).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyStats {
    /// The number of values that were copied.
    pub copied: u64,
    /// The size of these values in bytes.
    pub copied_bytes: u64,
    /// The number of values that could not be copied.
    pub failed: u64,
    /// The number of tombstones that [`finish`](super::MigratingStore::finish) has deleted since.
    pub deleted_marks: u64,
}

/// The values that only the old store has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemainingValues {
    /// The number of values.
    pub values: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// The number of files, directories or objects without a valid key. They are never copied.
    pub omitted: u64,
}

impl Stores {
    pub(super) async fn copy_all(&self, stats: &Mutex<CopyStats>) -> Result<()> {
        if self.has_ended().await? {
            return Ok(());
        }
        refuse_second_encoding(&self.old, &self.new).await?;
        let memory = &Memory::default();
        let copy = |entry: Entry| async move {
            let mut reservation = memory.reserve(entry.metadata.size).await;
            match self.overlay.copy_value(&entry.key, Some(&mut reservation)).await {
                Ok(Some(bytes)) => {
                    let mut stats = stats.lock();
                    stats.copied += 1;
                    stats.copied_bytes += bytes;
                }
                Ok(None) => {}
                // The remaining values would fail, too.
                Err(error) if error.kind() == ErrorKind::StorageFull => return Err(error),
                Err(error) => {
                    tracing::warn!(key = %entry.key, %error, "a value could not be copied to the new store");
                    stats.lock().failed += 1;
                }
            }
            Ok(())
        };
        scan::visit_all(self.uncopied(None), copy).await?;
        if stats.lock().failed == 0 {
            LayerRecord::of_values(&self.old).await?.give_to(&self.new, true).await?;
            self.overlay.new.flush().await?;
            self.phase.advance(Phase::Copied).await?;
        }
        Ok(())
    }

    pub(super) async fn remaining(&self) -> Result<RemainingValues> {
        if self.has_ended().await? {
            return Ok(RemainingValues::default());
        }
        let add = async |sum: RemainingValues, entry: Entry| {
            Ok(RemainingValues { values: sum.values + 1, bytes: sum.bytes + entry.metadata.size, ..sum })
        };
        let omitted = OmittedNames::default();
        let sum = self.uncopied(Some(omitted.clone())).try_fold(RemainingValues::default(), add).await?;
        Ok(RemainingValues { omitted: omitted.count(), ..sum })
    }

    /// Returns the entries of the old store for which the new one has neither a value nor a
    /// tombstone.
    fn uncopied(&self, omitted: Option<OmittedNames>) -> impl Stream<Item = Result<Entry>> + Send {
        let mut options = ListOptions::default();
        options.omitted = omitted;
        let (old, new) = (self.overlay.old.list(options), self.overlay.new.list(ListOptions::default()));
        pair_lists(old, new).try_filter_map(async |pair| {
            let (Some(old), None) = pair else { return Ok(None) };
            Membership::check_is_not_inside(&self.old, &old.key).await?;
            let is_uncopied = !self.reserved.contains(&old.key)
                && !self.overlay.is_old_tombstone(&old).await?
                && !self.is_identity_below_layers(&old.key).await;
            Ok(is_uncopied.then_some(old))
        })
    }

    /// Returns `true` for the identity that a snapshot has written without the layers of the old
    /// store. `Encrypt` cannot read it, and it describes other values than those of the new store.
    async fn is_identity_below_layers(&self, key: &Key) -> bool {
        key.as_str() == SNAPSHOT_HISTORY
            && self.old.get(key).await.is_err_and(|error| error.kind() == ErrorKind::Corrupt)
    }
}
