//! Separates the snapshots of a store from the newer ones of its clones.

use std::{collections::HashSet, time::SystemTime};

use crate::{Snapshot, lineage::Family, origin::Instance};

/// The snapshots that count for one store, returned by
/// [`Histories::of_store`](crate::Histories::of_store).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct OwnSnapshots {
    /// Its part, from the oldest snapshot on. If the store has saved within 35 days, the part ends
    /// with its own last snapshot.
    pub part: Vec<Snapshot>,
    /// The newer complete snapshots of its clones, if it has saved within 35 days.
    pub of_clones: Vec<Snapshot>,
    /// Whether its clones have saved twice since, and it has never saved after a clone. One of them
    /// may then be the store after a move.
    pub may_have_moved: bool,
}

impl OwnSnapshots {
    /// Divides `part` for the store that is `own`. `history` has the snapshots of all its parts.
    pub(crate) fn new(
        part: &[Snapshot],
        history: &[&Snapshot],
        own: Option<Instance>,
        now: SystemTime,
    ) -> Self {
        let last = part.iter().rfind(|it| it.instance() == own).filter(|last| last.is_recent(now));
        let Some((own, last)) = own.zip(last) else { return Self { part: part.to_vec(), ..Self::default() } };
        let younger = |snapshot: &Snapshot| snapshot.instance().filter(|it| it.since > own.since);
        let family = Family::new(history);
        let is_clone = |it: &Instance| {
            let is_sibling = own.parent.is_some() && it.parent == own.parent;
            it.since > own.since && !is_sibling && family.lineage_of([*it]).contains(last)
        };
        let clones: HashSet<_> = family.instances().filter(is_clone).collect();
        let follows_clone = |it: &Snapshot| it.origin.as_ref().is_some_and(|origin| origin.follows_clone);
        let has_taken_turns = clones.iter().any(|clone| clone.since < last.generation())
            || part.iter().any(|it| it.instance() == Some(own) && follows_clone(it));
        let mut newer = history.to_vec();
        newer.retain(|it| {
            it.generation() > last.generation() && it.instance().is_some_and(|it| clones.contains(&it))
        });
        newer.sort_by_key(|it| it.generation());
        // The first snapshot of a clone may be pruned.
        let is_second = |it: &&Snapshot| younger(it).is_some_and(|clone| clone.since < it.generation());
        let may_have_moved = !has_taken_turns && (newer.len() > 1 || newer.iter().any(is_second));
        let of_clones = Vec::from_iter(newer.into_iter().filter(|it| it.is_complete()).cloned());
        let part = part.iter().filter(|it| younger(it).is_none()).cloned().collect();
        Self { part, may_have_moved: may_have_moved && !of_clones.is_empty(), of_clones }
    }

    /// Returns the snapshots of which a check judges the newest. They include those of the clones
    /// if the store may have moved.
    pub fn to_check(&self) -> Vec<Snapshot> {
        self.part.iter().chain(self.of_clones.iter().filter(|_| self.may_have_moved)).cloned().collect()
    }
}
