//! Divides a history into the parts of the stores that have taken turns in it.
//!
//! A store that starts after the last snapshot of another one may be that store after a move, so it
//! continues that part. Two stores whose times overlap are never in one part.

use crate::{Snapshot, origin::Instance};

/// The snapshots of one instance.
struct Span {
    instance: Instance,
    /// The generation of the newest one.
    last: u64,
    /// Whether that one is of a clone.
    is_clone: bool,
    snapshots: Vec<Snapshot>,
}

impl Span {
    fn overlaps(&self, other: &Self) -> bool {
        self.instance.since <= other.last && other.instance.since <= self.last
    }

    fn is_parent_of(&self, other: &Self) -> bool {
        other.instance.parent == Some(self.instance.id)
    }
}

/// Returns the parts of `history`, and their snapshots, in no particular order.
pub(crate) fn parts(history: Vec<Snapshot>) -> Vec<Vec<Snapshot>> {
    let mut spans = spans(history);
    // The snapshots from before a move belong to the adopted store, and not to one for staging.
    spans.sort_by_key(|span| (span.is_clone, span.instance.since));
    let mut parts: Vec<Vec<Span>> = Vec::new();
    for span in spans {
        let has_parent = |part: &[Span]| part.iter().any(|other| other.is_parent_of(&span));
        let is_orphan = !parts.iter().any(|part| has_parent(part));
        // A new copy for staging continues the previous one. Otherwise the parts would multiply.
        let has_sibling = |part: &[Span]| part.iter().any(|it| it.instance.parent == span.instance.parent);
        let is_alike = |part: &[Span]| part.last().is_some_and(|last| last.is_clone == span.is_clone);
        let continued = parts
            .iter_mut()
            .filter(|part| !part.iter().any(|other| other.overlaps(&span)))
            .filter(|part| is_orphan || has_parent(part) || has_sibling(part))
            .max_by_key(|part| (is_alike(part), has_parent(part)));
        match continued {
            Some(part) => part.push(span),
            None => parts.push(vec![span]),
        }
    }
    parts.into_iter().map(|part| part.into_iter().flat_map(|span| span.snapshots).collect()).collect()
}

/// Returns the index of the part that a restore into a third store uses, or `None` if in doubt.
///
/// That is the part of the original, if at most one snapshot of the others is newer.
pub(crate) fn original(parts: &[Vec<Snapshot>]) -> Option<usize> {
    let newest = || parts.iter().map(|part| part.last().expect("a part has a snapshot"));
    // Generations also count the snapshots that are pruned.
    let last = newest().map(Snapshot::generation).max()?;
    let current = newest().enumerate().filter(|(_, it)| !it.is_of_a_copy() && last - it.generation() <= 1);
    let current: Vec<_> =
        current.map(|(index, it)| (it.instance().map_or(0, |it| it.since), index)).collect();
    // An adopted clone has replaced its original, whose timer may fire once more. If that keeps
    // saving, the clone may be for staging.
    let &(since, youngest) = current.iter().max()?;
    let keeps_saving = |index: usize| parts[index].iter().filter(|it| it.generation() > since).count() > 1;
    current.iter().all(|&(_, index)| index == youngest || !keeps_saving(index)).then_some(youngest)
}

fn spans(history: Vec<Snapshot>) -> Vec<Span> {
    // Snapshots without an instance come first, and show only the turns of a store and its clones.
    let has_turns = history
        .iter()
        .filter_map(|snapshot| snapshot.origin.as_ref())
        .any(|origin| origin.instance.is_none() && origin.follows_clone);
    let mut spans: Vec<Span> = Vec::new();
    for snapshot in history {
        let is_clone = snapshot.is_of_a_copy();
        let (instance, last) = match snapshot.instance() {
            Some(instance) => (instance, snapshot.generation()),
            None => (Instance { id: (has_turns && is_clone).into(), ..Instance::default() }, 0),
        };
        match spans.iter_mut().rfind(|span| span.instance == instance) {
            Some(span) => {
                (span.last, span.is_clone) = (last, is_clone);
                span.snapshots.push(snapshot);
            }
            None => spans.push(Span { instance, last, is_clone, snapshots: vec![snapshot] }),
        }
    }
    spans
}
