//! Lets programs write to the old store again.

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Error, Key, ListOptions, Result, Store,
    safety::{Identity, Origin, Phase, Role, SNAPSHOT_HISTORY},
};
use leasehold_formats::log::BLOCKS;

use super::{Migration, records::Records, stores::Stores};
use crate::{
    agreement::has_keys, phase_record::PhaseRecord, reserved_keys::is_origin, same_value::has_same_content,
};

/// The release of the old store of a migration, after which it accepts writes and locks again.
///
/// It deletes no value in either store. If the migration has not ended, the release cancels it.
/// Stop all processes that use the migration before that.
#[derive(Debug)]
#[must_use = "the store is released by `apply`"]
pub struct Release {
    old: PhaseRecord,
    /// The record of the new store, if the migration is cancelled.
    new: Option<PhaseRecord>,
    has_ended: bool,
}

impl Release {
    /// Checks that `old` can be released, without the new store. Writes nothing.
    ///
    /// Returns `None` if the store is not the old store of a migration, or was released before.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the new store may have the
    ///   only copy of values, unless `is_new_store_lost` is set. Use [`Migration::plan_release`].
    /// - The error of the store.
    pub async fn plan(old: &Store, is_new_store_lost: bool) -> Result<Option<Self>> {
        let record = PhaseRecord::open_outermost(old)
            .await?
            .filter(|record| matches!(record.role, Role::Old | Role::OldOffline));
        let Some(record) = record else { return Ok(None) };
        let phase = record.last_known();
        let may_be_used = record.role != Role::OldOffline && !matches!(phase, Phase::New | Phase::Ended);
        if may_be_used && !is_new_store_lost {
            let message = "the migration has not ended, and only the new store has the values that were \
                           written since its start; give the new store, too (or --new-store-lost if it is lost)";
            return Err(Error::invalid_input(message).with_store(old));
        }
        Ok(Some(Self { old: record, new: None, has_ended: phase == Phase::Ended }))
    }

    /// Returns `true` if the migration has not ended, so that the release cancels it.
    pub fn cancels(&self) -> bool {
        !self.has_ended
    }

    /// Releases the old store.
    ///
    /// If the migration has ended, its logs cannot delete in block stores until they are adopted,
    /// and it starts a new history of snapshots.
    ///
    /// # Errors
    /// The first error of a store. Plan the release again then.
    pub async fn apply(self) -> Result<()> {
        if self.has_ended {
            separate(&self.old.store).await?;
            // Processes that still open the migration need the ID in the record.
            self.old.advance(Phase::Ended).await?;
            return self.old.set_role(Role::Released).await;
        }
        if let Some(new) = &self.new {
            // With this role, an interrupted release can be retried without the new store.
            self.old.set_role(Role::OldOffline).await?;
            // The old store would seem to have gone back behind the snapshots of the migration.
            let (old, history) = (&self.old.store, Key::new(SNAPSHOT_HISTORY)?);
            if new.store.head(&history).await?.is_some()
                && !has_same_content(&**old.adapter(), &**new.store.adapter(), &history).await?
            {
                old.delete(&history).await?;
            }
            // Its values name the ids and the blocks of the old store.
            if has_keys(&new.store).await? {
                Identity::derive(&new.store).await?;
            }
            new.delete().await?;
        }
        self.old.delete().await
    }
}

/// Leaves the blocks and the snapshots that both stores name to the new one.
///
/// The logs in `old` then count as clones, and its next snapshot starts a new history.
async fn separate(old: &Store) -> Result<()> {
    let mut entries = old.list("").all().stream();
    while let Some(entry) = entries.try_next().await? {
        if let Some(folder) = Origin::folder_of(&entry.key).filter(|folder| folder.contains(BLOCKS)) {
            Origin::new(old, folder).revoke().await?;
        } else if entry.key.as_str() == SNAPSHOT_HISTORY
            || entry.key.ends_with(&format!("/{SNAPSHOT_HISTORY}"))
        {
            old.delete(entry.key).await?;
        }
    }
    Ok(())
}

impl Migration {
    /// Checks that the old store can be released. Writes nothing.
    ///
    /// Returns `None` if it is not the old store of a migration, or was released before.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the migration has not ended
    ///   and keys were written or deleted through it.
    /// - The errors of [`open`](Self::open).
    ///
    /// # Cost
    /// Before the end, a list of the new store and one request for each of its keys.
    pub async fn plan_release(&self) -> Result<Option<Release>> {
        let Some(mut release) = Release::plan(&self.old, true).await? else { return Ok(None) };
        let Some(records) = Records::read(&self.old, &self.new).await? else { return Ok(Some(release)) };
        release.has_ended = records.has_ended();
        if !release.has_ended {
            let reserved = records.reserved_keys();
            Stores::new(&self.old, &self.new, reserved, records.new).check_only_copies().await?;
            release.new = PhaseRecord::open(&self.new).await?;
        }
        Ok(Some(release))
    }
}

impl Stores {
    /// Checks that the new store has only copies of values that the old store still has.
    async fn check_only_copies(&self) -> Result<()> {
        let mut entries = self.overlay.new.list(ListOptions::default());
        while let Some(entry) = entries.try_next().await? {
            // A backup job writes these, and no program.
            if self.reserved.contains(&entry.key)
                || is_origin(&entry.key)
                || entry.key.as_str() == SNAPSHOT_HISTORY
            {
                continue;
            }
            let Some(stored) = self.overlay.new.head(&entry.key).await? else { continue };
            let is_copy = self.overlay.attributes.copied_from(&stored.attributes).is_some();
            if !is_copy || self.overlay.old.head(&entry.key).await?.is_none() {
                return Err(Error::invalid_input(format!(
                    "only the new store has the last change of {:?}, so the migration cannot be cancelled; \
                     finish it",
                    entry.key
                )));
            }
        }
        Ok(())
    }
}
