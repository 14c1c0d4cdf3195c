//! The stores of a migration.

use std::sync::Arc;

use leasehold_core::{Capability, Result, Store, safety::Phase};

use crate::{
    overlay::{OldStoreUse, Overlay, VersionTags},
    phase_record::PhaseRecord,
    reserved_attributes::ReservedAttributes,
    reserved_keys::ReservedKeys,
};

#[derive(Debug)]
pub(super) struct Stores {
    pub(super) old: Store,
    pub(super) new: Store,
    pub(super) overlay: Overlay,
    /// The record in the new store.
    pub(super) phase: Arc<PhaseRecord>,
    pub(super) reserved: ReservedKeys,
}

impl Stores {
    pub(super) fn new(old: &Store, new: &Store, reserved: ReservedKeys, phase: PhaseRecord) -> Self {
        let phase = Arc::new(phase);
        let overlay = Overlay {
            old: old.adapter().clone(),
            new: new.adapter().clone(),
            has_exact_sizes: new.capabilities().supports(Capability::ExactListSizes),
            old_use: OldStoreUse::UntilEnd(phase.clone()),
            tags: VersionTags::only_old(),
            attributes: ReservedAttributes::new(&reserved),
            environment: new.environment().clone(),
        };
        Self { old: old.clone(), new: new.clone(), overlay, phase, reserved }
    }

    pub(super) async fn has_ended(&self) -> Result<bool> {
        Ok(self.phase.read().await? == Phase::Ended)
    }

    /// Returns the record of this migration in the old store.
    pub(super) async fn old_record(&self) -> Result<Option<PhaseRecord>> {
        Ok(PhaseRecord::open(&self.old).await?.filter(|record| record.id == self.phase.id))
    }
}
