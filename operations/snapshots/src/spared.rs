//! Chooses the snapshots that a prune through a clone or a restored store must not delete.

use std::{collections::HashSet, time::SystemTime};

use leasehold_core::{Result, Store, safety::Identity};

use crate::{
    Histories, Snapshot,
    lineage::Family,
    origin::{Instance, read_record},
    source::if_readable,
};

/// Returns the ids of the snapshots that the rules must not delete through `source`.
///
/// `default_name` is the name of `source` until it has saved.
pub(crate) async fn find_spared(
    histories: &Histories,
    source: &Store,
    default_name: &str,
    now: SystemTime,
) -> Result<HashSet<String>> {
    // A clone spares more than an original.
    let is_clone = if_readable(Identity::is_clone(source).await)?.unwrap_or(true);
    let own_part = histories.part_of(source).await?.unwrap_or_default();
    let record = read_record(source).await?;
    let history = histories.with_id(record.as_ref().map(|record| &*record.id));
    let own = record.as_ref().and_then(|record| record.instance_of(source, is_clone));
    let parent = own.map_or_else(|| Some(record.as_ref()?.last_saver()?.id), |own| own.parent);
    let last = own_part.iter().rfind(|it| own.is_some() && it.instance() == own);
    let name = last.map_or(default_name, |last| &last.source);

    // The source may be for staging, so another store may only be waiting for its timer.
    let recent = Vec::from_iter(history.iter().filter(|it| it.is_recent(now)));
    let other = |snapshot: &Snapshot| snapshot.instance().filter(|instance| Some(*instance) != own);
    let live: HashSet<_> = recent.iter().filter_map(|it| other(it)).collect();
    let has_live_original = recent.iter().any(|it| !it.is_of_a_copy());
    // A volume that is copied for each run keeps its name. Its copies would never be pruned.
    let named = recent.iter().filter(|it| it.source != name).filter_map(|it| other(it));
    let lineage = Family::new(&history).lineage_of(named);
    let is_spared = |old: &Snapshot| {
        other(old).is_some_and(|instance| live.contains(&instance))
            || !old.is_of_a_copy() && has_live_original
            || (own.is_none() || old.instance() != own) && lineage.contains(old)
    };
    let adopted: HashSet<_> =
        history.iter().filter(|it| !it.is_of_a_copy()).filter_map(|it| it.instance()).collect();
    let is_earlier_copy = |old: &Snapshot| {
        let is_earlier = |it: Instance| it.parent == parent && own.is_none_or(|own| it.since < own.since);
        let is_in_history = history.first().is_some_and(|it| it.source_id() == old.source_id());
        parent.is_some()
            && is_in_history
            && other(old).is_some_and(|it| is_earlier(it) && !adopted.contains(&it))
    };
    let mut spared = HashSet::new();
    for part in histories.parts() {
        // A read-only clone gives its snapshots no identity.
        let is_own = part.last() == own_part.last()
            || is_clone && part.last().is_some_and(|it| it.is_of_a_copy() && it.source_id().is_none());
        let is_covered = |old: &Snapshot| match is_clone {
            true => (is_own || is_earlier_copy(old)) && !is_spared(old),
            false => is_own,
        };
        spared.extend(part.iter().filter(|it| !is_covered(it)).map(|it| it.id.clone()));
    }
    Ok(spared)
}
