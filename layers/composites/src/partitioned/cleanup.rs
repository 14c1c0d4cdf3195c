//! Deletes what a move leaves behind: the values in their former store, and tombstones.

use leasehold_core::{
    Capability, DeleteOptions, Entry, Key, Metadata, Result,
    job::Memory,
    safety::{Evidence, Gate},
};
use parking_lot::Mutex;

use super::{MoveStats, PartitionedStore, leased_table::LeasedTable};
use crate::{overlay::Overlay, scan::visit_all};

impl PartitionedStore {
    /// Deletes the values of moved partitions from the stores that had them.
    pub(super) async fn clean_sources(
        &self,
        table: &LeasedTable,
        gates: &[Gate],
        stats: &Mutex<MoveStats>,
    ) -> Result<()> {
        let memory = &Memory::default();
        for (index, gate) in gates.iter().enumerate() {
            let delete = |entry: Entry| async move {
                let placement = table.placement(&entry.key);
                if placement.copied_from() != Some(index) {
                    return Ok(());
                }
                let _memory = memory.reserve(entry.metadata.size).await;
                self.check_table(table).await?;
                self.delete_original(table, &entry.key, gate, stats).await
            };
            visit_all(self.entries(index), delete).await?;
        }
        Ok(())
    }

    /// Deletes a value from its former store, after it was found in the new one.
    async fn delete_original(
        &self,
        table: &LeasedTable,
        key: &Key,
        gate: &Gate,
        stats: &Mutex<MoveStats>,
    ) -> Result<()> {
        let overlay = &table.placement(key).overlay;
        let Some(original) = overlay.old.head(key).await? else { return Ok(()) };
        let options = match overlay.old.capabilities().supports(Capability::ConditionalDelete) {
            true => DeleteOptions::matching(original.version.clone()),
            false => DeleteOptions::default(),
        };
        let Some(evidence) = evidence(overlay, key, original, stats).await? else { return Ok(()) };
        self.check_table(table).await?;
        match gate.delete(key, options, evidence).await {
            // Another process has deleted it.
            Err(error) if error.is_conflict() && overlay.old.head(key).await?.is_none() => return Ok(()),
            result => result?,
        }
        let mut stats = stats.lock();
        stats.deleted += 1;
        stats.kept += u64::from(evidence == Evidence::Unproven);
        Ok(())
    }

    /// Deletes the tombstones of the moves that end. Without conditional deletes, they stay.
    pub(super) async fn delete_tombstones(
        &self,
        table: &LeasedTable,
        gates: &[Gate],
        stats: &Mutex<MoveStats>,
    ) -> Result<()> {
        for (index, gate) in gates.iter().enumerate() {
            let delete = |entry: Entry| async move {
                let placement = table.placement(&entry.key);
                let overlay = &placement.overlay;
                if placement.store == index
                    && placement.is_ending()
                    && overlay.has_conditional_delete()
                    && let Some(version) = overlay.tombstone_version(&entry).await?
                    && overlay.expire_tombstone(gate, &entry.key, version).await?
                {
                    stats.lock().deleted_marks += 1;
                }
                Ok(())
            };
            visit_all(self.entries(index), delete).await?;
        }
        Ok(())
    }
}

/// Returns why `original` may be deleted, or `None` if another process has deleted it.
///
/// The table is no proof that the value was copied: the new store may be an old clone by now.
async fn evidence(
    overlay: &Overlay,
    key: &Key,
    mut original: Metadata,
    stats: &Mutex<MoveStats>,
) -> Result<Option<Evidence>> {
    if overlay.attributes.is_tombstone(&original) {
        return Ok(Some(Evidence::NoValue));
    }
    let mut moved = overlay.new.head(key).await?;
    // In this phase, a delete leaves a tombstone. So the store has lost the value.
    if moved.is_none() {
        if overlay.copy_value(key, None).await?.is_some() {
            stats.lock().copied += 1;
        }
        overlay.new.flush().await?;
        moved = overlay.new.head(key).await?;
    }
    overlay.translate_old(&mut original);
    Ok(moved.map(|moved| {
        match overlay.is_copy_of(&moved, &original.version) && moved.size == original.size {
            true => Evidence::Superseded,
            // Usually a caller has written the key. A value from before the move looks the same.
            false => Evidence::Unproven,
        }
    }))
}
