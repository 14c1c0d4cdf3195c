//! Finds the stores from which a clone was copied, through any number of copies.

use std::collections::{HashMap, HashSet};

use crate::{Snapshot, origin::Instance};

/// The stores that have a snapshot in one history, by their ids.
pub(crate) struct Family(HashMap<u32, Instance>);

/// Some stores, and those from which they were copied.
#[derive(Default)]
pub(crate) struct Lineage {
    instances: HashSet<Instance>,
    /// The generation before which the parents are unknown, because their snapshots are pruned.
    known_since: u64,
}

impl Family {
    pub(crate) fn new(history: &[&Snapshot]) -> Self {
        Self(history.iter().filter_map(|it| it.instance()).map(|it| (it.id, it)).collect())
    }

    pub(crate) fn instances(&self) -> impl Iterator<Item = Instance> {
        self.0.values().copied()
    }

    pub(crate) fn lineage_of(&self, clones: impl IntoIterator<Item = Instance>) -> Lineage {
        let mut lineage = Lineage::default();
        for mut child in clones {
            while lineage.instances.insert(child) {
                match child.parent.and_then(|id| self.0.get(&id)) {
                    Some(parent) => child = *parent,
                    None => lineage.known_since = lineage.known_since.max(child.since),
                }
            }
        }
        lineage
    }
}

impl Lineage {
    /// Returns `true` if a snapshot of the same history is of one of these stores, or may be.
    pub(crate) fn contains(&self, snapshot: &Snapshot) -> bool {
        snapshot.instance().is_some_and(|instance| self.instances.contains(&instance))
            || snapshot.source_id().is_some() && snapshot.generation() < self.known_since
    }
}
