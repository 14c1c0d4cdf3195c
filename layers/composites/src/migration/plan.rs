//! Describes what a migration would do.

use futures_util::stream::TryStreamExt;
use leasehold_core::{ListOptions, OmittedNames, Result, Store, safety::Membership};

use super::{
    Migration, RemainingValues,
    records::{Records, refuse_second_encoding},
    stores::Stores,
};
use crate::{reserved_keys::FOLDER, size_limits::check_fits};

/// The result of [`Migration::plan`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MigrationPlan {
    /// Whether a process has opened the migration before.
    pub has_started: bool,
    /// Whether the migration has ended.
    pub has_ended: bool,
    /// The values that a copy would write to the new store.
    pub remaining: RemainingValues,
    /// The number of tombstones that the end would delete from the new store.
    pub marks: u64,
}

impl Migration {
    /// Returns what remains to be done. Writes nothing, and does not start the migration.
    ///
    /// # Errors
    /// The errors of [`open`](Self::open). Before the start, also
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a value is too large for the
    /// new store.
    ///
    /// # Cost
    /// One list of the old store, and two of the new one. Before the start, also a short read of
    /// each value if the new store has other layers.
    pub async fn plan(&self) -> Result<MigrationPlan> {
        self.check_capabilities()?;
        let Some(records) = Records::read(&self.old, &self.new).await? else {
            refuse_second_encoding(&self.old, &self.new).await?;
            let remaining = all_values(&self.old, &self.new).await?;
            return Ok(MigrationPlan { remaining, ..MigrationPlan::default() });
        };
        let has_ended = records.has_ended();
        let stores = Stores::new(&self.old, &self.new, records.reserved_keys(), records.new);
        let (remaining, marks) = (stores.remaining().await?, stores.count_tombstones().await?);
        Ok(MigrationPlan { has_started: true, has_ended, remaining, marks })
    }
}

async fn all_values(store: &Store, new: &Store) -> Result<RemainingValues> {
    let (omitted, mut sum) = (OmittedNames::default(), RemainingValues::default());
    let mut options = ListOptions::default();
    options.omitted = Some(omitted.clone());
    let mut entries = store.adapter().list(options);
    while let Some(entry) = entries.try_next().await? {
        Membership::check_is_not_inside(store, &entry.key).await?;
        if !entry.key.starts_with(FOLDER) {
            check_fits(store, &entry, new).await?;
            sum.values += 1;
            sum.bytes += entry.metadata.size;
        }
    }
    Ok(RemainingValues { omitted: omitted.count(), ..sum })
}
