//! The table that assigns partitions to stores, and its stored format.

use std::{hash::Hasher, ops::Range, time::Duration};

use leasehold_core::{Error, ErrorKind, Key, Result, safety::InternalFolder, versioned};
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

use crate::reserved_keys::is_origin;

/// The number of partitions. It never changes, because the partition of a key depends on it.
pub(super) const PARTITIONS: u16 = 16_384;
/// The name of the function that computes the partition of a key. See [`partition`].
const HASH: &str = "siphash-2-4";
const FORMAT: u32 = 1;
/// The longest lease during a move. Each phase of the move takes this time.
const MOVE_LEASE_MS: u64 = 3_000;
/// The names below which coordinators store their records. Their keys stay in the first store: a
/// delayed write could otherwise be lost during a move, and two processes could hold a lock.
const PINNED: [&str; 2] = [InternalFolder::Cluster.name(), InternalFolder::Locks.name()];

/// The table as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Table {
    format: u32,
    hash: String,
    /// The number of segments at the start of a key that decide about its partition. `None` means
    /// all.
    pub(super) segments: Option<usize>,
    /// The number of times that the ranges have changed.
    pub(super) generation: u64,
    /// The number of changes. It makes each table different. Otherwise a process could replace one
    /// that was changed twice.
    #[serde(default)]
    changes: u64,
    /// How long a process can use the table without reading it again, in milliseconds.
    lease_ms: u64,
    /// The lease while no partitions move.
    normal_lease_ms: u64,
    /// The longest lease of the tables that processes can still use besides this one.
    previous_lease_ms: u64,
    /// Sorted by the first partition. Each range ends where the next one starts.
    pub(super) ranges: Vec<Assignment>,
}

/// The store of a range of partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Assignment {
    pub(super) from: u16,
    pub(super) store: usize,
    /// Set while the partitions move to `store`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) moved: Option<Move>,
}

/// A move of partitions from another store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Move {
    pub(super) source: usize,
    pub(super) phase: MovePhase,
    /// The time of the last phase, in seconds since 1970.
    pub(super) since: u64,
}

/// The phases of a move. At any moment, processes use at most two neighbouring phases. So a process
/// can still be in the phase before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum MovePhase {
    /// Writes wait, because others may still write to the source.
    Closing,
    /// Writes go to the new store. Values that it does not have are read from the source.
    Copying,
    /// The new store has all values. Deletes leave tombstones, because a copy could still be late.
    Copied,
    /// No copy can be late any more. The tombstones are deleted.
    Ending,
}

impl Table {
    /// Returns a table that divides the partitions evenly between stores.
    pub(super) fn new(stores: usize, segments: Option<usize>, lease: Duration) -> Self {
        let first = |store: usize| (store * usize::from(PARTITIONS) / stores) as u16;
        let ranges = (0..stores).map(|store| Assignment { from: first(store), store, moved: None }).collect();
        let lease_ms = lease.as_millis() as u64;
        Self {
            format: FORMAT,
            hash: HASH.into(),
            segments,
            generation: 0,
            changes: 0,
            lease_ms,
            normal_lease_ms: lease_ms,
            previous_lease_ms: lease_ms,
            ranges,
        }
    }

    /// Returns the table with the lease for the time during a move, or for the time after it.
    pub(super) fn with_lease(&self, is_moving: bool) -> Self {
        let lease_ms = match is_moving {
            true => self.normal_lease_ms.min(MOVE_LEASE_MS),
            false => self.normal_lease_ms,
        };
        let previous_lease_ms = self.previous_lease_ms.max(self.lease_ms);
        Self { lease_ms, previous_lease_ms, ..self.clone() }
    }

    /// Returns `true` if the lease is that of a move, and no range has changed since it became so.
    pub(super) fn was_shortened_last(&self) -> bool {
        self.previous_lease_ms > self.lease_ms
    }

    /// Returns the table as it is stored after `last`.
    pub(super) fn following(self, last: &Self) -> Self {
        // Several ranges can change at once.
        let generation = self.generation.min(last.generation + 1);
        Self { generation, changes: last.changes + 1, ..self }
    }

    /// Returns how long a process can use the table after it has started to read it. This is 1 %
    /// less than the lease, because its clock may be slow.
    pub(super) fn validity(&self) -> Duration {
        Duration::from_millis(self.lease_ms).mul_f64(0.99)
    }

    /// Returns how long this table must have existed before its ranges can change again. After
    /// that, no process uses an older one.
    ///
    /// This is more than the previous lease, because clocks can be fast and timers late.
    pub(super) fn change_delay(&self) -> Duration {
        Duration::from_millis(self.previous_lease_ms).mul_f64(1.05)
    }

    /// Checks that this version can use the table with a number of stores.
    pub(super) fn check(&self, stores: usize) -> Result<()> {
        versioned::check("the table of partitions", self.format.into(), FORMAT)?;
        if self.hash != HASH {
            let message = "the table of partitions has another hash; use the same version in all processes";
            return Err(Error::new(ErrorKind::Corrupt, message));
        }
        let used = |range: &Assignment| range.store.max(range.moved.map_or(0, |moved| moved.source));
        let needed = self.ranges.iter().map(used).max().unwrap_or_default() + 1;
        if needed > stores {
            let message =
                format!("{needed} stores have partitions, but only {stores} are given; add the others");
            return Err(Error::invalid_input(message));
        }
        Ok(())
    }

    /// Returns `true` if the store with this index has partitions, or had them before a move.
    pub(super) fn uses(&self, store: usize) -> bool {
        self.ranges
            .iter()
            .any(|range| range.store == store || range.moved.is_some_and(|moved| moved.source == store))
    }

    /// Returns the ranges with the partitions of each.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<u16>, &Assignment)> {
        let ends = self.ranges.iter().skip(1).map(|next| next.from).chain([PARTITIONS]);
        self.ranges.iter().zip(ends).map(|(range, end)| (range.from..end, range))
    }

    /// Returns a table in which `change` has replaced the assignments within `partitions`.
    pub(super) fn with_changes(
        &self,
        partitions: &Range<u16>,
        change: impl Fn(&Assignment) -> Option<Assignment>,
    ) -> Self {
        let mut ranges: Vec<Assignment> = Vec::new();
        for (range, assignment) in self.iter() {
            let start = partitions.start.clamp(range.start, range.end);
            let end = partitions.end.clamp(start, range.end);
            for (part, is_inside) in
                [(range.start..start, false), (start..end, true), (end..range.end, false)]
            {
                if part.is_empty() {
                    continue;
                }
                let unchanged = Assignment { from: part.start, ..assignment.clone() };
                let changed = if is_inside { change(&unchanged) } else { None };
                ranges.push(changed.unwrap_or(unchanged));
            }
        }
        ranges.dedup_by(|next, last| (next.store, next.moved) == (last.store, last.moved));
        let generation = self.generation + u64::from(ranges != self.ranges);
        Self { generation, previous_lease_ms: self.lease_ms, ranges, ..self.clone() }
    }
}

/// Returns the partition of a key: the SipHash-2-4 of its bytes with a key of zeros, modulo the
/// number of partitions.
///
/// With `segments`, only the first ones count, without a slash at the end. **The function must
/// never change:** keys would be searched for in other stores.
pub(super) fn partition(key: &Key, segments: Option<usize>) -> u16 {
    let bytes = key.as_bytes();
    let mut slashes = bytes.iter().enumerate().filter(|(_, byte)| **byte == b'/');
    let end = segments.and_then(|segments| slashes.nth(segments - 1));
    let mut hasher = SipHasher24::new();
    hasher.write(&bytes[..end.map_or(bytes.len(), |(end, _)| end)]);
    (hasher.finish() % u64::from(PARTITIONS)) as u16
}

/// Returns `true` if a key belongs to a lock, to the records of a cluster, or to an origin.
///
/// Unlike for [`InternalFolder`], the last segment counts, too. **The result must never change for
/// a key that a release writes.**
pub(super) fn is_pinned(key: &Key) -> bool {
    key.as_bytes().contains(&b'_')
        && (key.segments().any(|segment| PINNED.contains(&segment)) || is_origin(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(table: &Table) -> Vec<(u16, usize)> {
        table.ranges.iter().map(|range| (range.from, range.store)).collect()
    }

    #[test]
    fn partitions_match_the_samples() {
        let partition = |key: &str, segments| partition(&Key::new(key).unwrap(), segments);
        for (key, expected) in [("a", 8777), ("users/42", 14309), ("é", 8472)] {
            assert_eq!(partition(key, None), expected, "{key}");
        }
        assert_eq!(partition("users/42/name", Some(2)), partition("users/42", None));
        assert_eq!(partition("users", Some(2)), partition("users", None));
    }

    #[test]
    fn table_format_matches_the_sample() {
        let moved = Move { source: 0, phase: MovePhase::Copying, since: 7 };
        let start = |range: &Assignment| Some(Assignment { store: 1, moved: Some(moved), ..range.clone() });
        let table = Table::new(2, Some(1), Duration::from_secs(60)).with_changes(&(0..9), start);
        let sample = concat!(
            r#"{"format":1,"hash":"siphash-2-4","segments":1,"generation":1,"changes":0,"lease_ms":60000,"normal_lease_ms":60000,"previous_lease_ms":60000,"ranges":["#,
            r#"{"from":0,"store":1,"moved":{"source":0,"phase":"copying","since":7}},"#,
            r#"{"from":9,"store":0},{"from":8192,"store":1}]}"#
        );
        assert_eq!(leasehold_core::Json(table).to_bytes().unwrap(), sample);
    }

    #[test]
    fn changes_split_and_join_ranges() {
        let assign = |table: &Table, partitions: Range<u16>, store| {
            table.with_changes(&partitions, |range| Some(Assignment { store, ..range.clone() }))
        };
        let table = assign(&Table::new(2, None, Duration::from_secs(60)), 100..200, 1);
        assert_eq!(ranges(&table), [(0, 0), (100, 1), (200, 0), (8192, 1)]);
        let table = assign(&table, 150..9000, 2);
        assert_eq!(ranges(&table), [(0, 0), (100, 1), (150, 2), (9000, 1)]);
        let table = assign(&table, 0..PARTITIONS, 0);
        assert_eq!(ranges(&table), [(0, 0)]);
        assert_eq!(table.iter().next().unwrap().0, 0..PARTITIONS);
    }

    #[test]
    fn change_waits_for_the_longest_lease_in_use() {
        let [long, short] = [60, 3].map(Duration::from_secs);
        let table = Table::new(1, None, long).with_lease(true);
        assert!(table.validity() < short && table.change_delay() > long);
        let table = table.with_changes(&(0..1), |_| None);
        assert!(table.change_delay() > short && table.change_delay() < long);
        assert!(table.with_lease(false).validity() > short);
    }

    #[test]
    fn table_that_was_changed_twice_is_another_one() {
        let table = Table::new(1, None, Duration::from_secs(3));
        let changed = table.with_lease(true).following(&table);
        let restored = changed.with_lease(true).following(&changed);
        assert!(restored != table && restored != changed);
        let changes = [0..1, 1..2].into_iter().fold(table.clone(), |table, partitions| {
            table.with_changes(&partitions, |range| Some(Assignment { store: 1, ..range.clone() }))
        });
        assert_eq!(changes.following(&table).generation, 1);
    }

    #[test]
    fn keys_of_locks_and_clusters_are_pinned() {
        for (text, expected) in
            [("a/b", false), ("_locks/a", true), ("app/_cluster/nodes", true), ("a_locks", false)]
        {
            assert_eq!(is_pinned(&Key::new(text).unwrap()), expected, "{text}");
        }
    }
}
