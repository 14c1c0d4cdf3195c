//! Describes the table, and plans moves that balance it.

use std::ops::Range;

use super::table::{MovePhase, PARTITIONS, Table};

/// A range of partitions in the same store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionRange {
    /// The partitions.
    pub partitions: Range<u16>,
    /// The index of the store, counted from 0.
    pub store: usize,
    /// The index of the store that still has some of the values, during a move.
    pub source: Option<usize>,
    /// Whether deleted keys leave a tombstone, because the partitions were moved a short time ago.
    /// [`run_moves`](super::PartitionedStore::run_moves) ends this after
    /// [`min_wait`](super::Partitioned::min_wait).
    pub leaves_marks: bool,
}

/// Partitions that should be in another store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedMove {
    /// The partitions.
    pub partitions: Range<u16>,
    /// The index of the store that has them, counted from 0.
    pub from: usize,
    /// The index of the store that should have them.
    pub to: usize,
}

pub(super) fn describe(table: &Table) -> Vec<PartitionRange> {
    let describe = |(partitions, assignment): (Range<u16>, &super::table::Assignment)| {
        let moved = assignment.moved.filter(|moved| moved.phase <= MovePhase::Copying);
        PartitionRange {
            partitions,
            store: assignment.store,
            source: moved.map(|moved| moved.source),
            leaves_marks: assignment.moved.is_some(),
        }
    };
    table.iter().map(describe).collect()
}

/// Returns the smallest moves after which each store has the same number of partitions, or one
/// more.
pub(super) fn balance(table: &Table, stores: usize) -> Vec<PlannedMove> {
    let mut counts = vec![0; stores];
    for (partitions, assignment) in table.iter() {
        counts[assignment.store] += partitions.len();
    }
    // The stores that have the most now keep the remainder.
    let mut order: Vec<_> = (0..stores).collect();
    order.sort_by_key(|store| std::cmp::Reverse(counts[*store]));
    let (share, remainder) = (usize::from(PARTITIONS) / stores, usize::from(PARTITIONS) % stores);
    let mut targets = vec![share; stores];
    for store in order.into_iter().take(remainder) {
        targets[store] += 1;
    }
    let mut moves = Vec::new();
    for (partitions, assignment) in table.iter() {
        let from = assignment.store;
        let mut start = partitions.start;
        while counts[from] > targets[from] && start < partitions.end {
            let Some(to) = (0..stores).find(|store| counts[*store] < targets[*store]) else { break };
            let excess = (counts[from] - targets[from]).min(targets[to] - counts[to]);
            let end = partitions.end.min(start + excess as u16);
            let moved = usize::from(end - start);
            (counts[from], counts[to]) = (counts[from] - moved, counts[to] + moved);
            moves.push(PlannedMove { partitions: start..end, from, to });
            start = end;
        }
    }
    moves
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{super::table::Assignment, *};

    #[test]
    fn plan_balances_stores_with_few_moves() {
        let mut table = Table::new(1, None, Duration::from_secs(60));
        for stores in [3, 4, 7] {
            let mut moved = 0;
            for PlannedMove { partitions, from, to } in balance(&table, stores) {
                moved += partitions.len();
                table = table.with_changes(&partitions, |range| {
                    assert_eq!(range.store, from);
                    Some(Assignment { store: to, ..range.clone() })
                });
            }
            let share = usize::from(PARTITIONS) / stores;
            assert!((0..stores).all(|store| [share, share + 1].contains(&count(&table, store))));
            // Only the partitions of new stores are moved.
            assert!(moved <= usize::from(PARTITIONS) - share, "{moved}");
        }
        assert_eq!(balance(&table, 7), []);
    }

    fn count(table: &Table, store: usize) -> usize {
        table.iter().filter(|(_, range)| range.store == store).map(|(partitions, _)| partitions.len()).sum()
    }
}
