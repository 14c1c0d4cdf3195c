//! The concurrent values of one key, with a dotted version vector. This file does no I/O.
//!
//! See Preguiça et al., *Dotted Version Vectors: Logical Clocks for Optimistic Replication*, 2010.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_core::Bytes;
use serde::{Deserialize, Serialize};

/// The identity of one write. Reads return the value with the greatest dot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Dot {
    /// The time in microseconds since 1970, or more if the record had a later stamp.
    pub(super) stamp: u64,
    pub(super) region: String,
    /// A random number. A store that was replaced by an old clone can issue a stamp twice.
    pub(super) nonce: u64,
    /// Whether the place of the write among those of its region is unknown. It then has its own
    /// entry in the vector, so no other write is taken for its successor.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) detached: bool,
}

impl Dot {
    /// Returns `true` if a record that has seen this write has also seen `other`.
    fn covers(&self, other: &Self) -> bool {
        self == other || !self.detached && !other.detached && self.region == other.region && self > other
    }
}

/// A value of a caller.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Content {
    pub(super) bytes: Bytes,
    pub(super) attributes: BTreeMap<String, String>,
}

/// All that one region knows about a key. The default stands for a key that was never written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Record {
    /// The version vector: the last write of each region, and all detached ones.
    pub(super) seen: BTreeSet<Dot>,
    /// The writes that nothing has replaced. `None` is a tombstone.
    pub(super) values: BTreeMap<Dot, Option<Content>>,
}

impl Record {
    /// Creates the record of a value that was stored without one.
    pub(super) fn adopt(dot: Dot, content: Content) -> Self {
        let mut record = Self::default();
        record.insert(Dot { detached: true, ..dot }, Some(content));
        record
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns the write that reads return.
    pub(super) fn current(&self) -> Option<(&Dot, &Option<Content>)> {
        self.values.last_key_value()
    }

    /// Returns the writes that differ from the current one, the latest first.
    pub(super) fn siblings(&self) -> impl Iterator<Item = (&Dot, &Option<Content>)> {
        let current = self.current().map(|(_, content)| content);
        self.values.iter().rev().filter(move |(_, content)| Some(*content) != current)
    }

    /// Returns the record after a put or a delete. The stamp of `dot` is the time of the clock.
    ///
    /// The write replaces the current value, and earlier writes of its region. The siblings of
    /// other regions stay, because no read has returned them.
    pub(super) fn write(&self, dot: Dot, content: Option<Content>) -> Self {
        let kept = self.siblings().filter(|(sibling, _)| sibling.region != dot.region);
        let values = kept.map(|(dot, content)| (dot.clone(), content.clone())).collect();
        let mut next = Self { seen: self.seen.clone(), values };
        next.insert_as_current(dot, content);
        next
    }

    /// Returns the record with one more value, which reads return. It replaces no other.
    pub(super) fn recover(&self, dot: Dot, content: Content) -> Self {
        let mut next = self.clone();
        next.insert_as_current(Dot { detached: true, ..dot }, Some(content));
        next
    }

    /// Returns the record with only the value of `chosen`. `dot` is used if that is a sibling.
    pub(super) fn resolve(&self, chosen: &Dot, dot: Dot) -> Self {
        // Without a new write, two regions that choose different values would remove both.
        let mut next = match self.siblings().find(|(sibling, _)| *sibling == chosen) {
            Some((_, content)) => self.write(dot, content.clone()),
            None => self.clone(),
        };
        next.values = next.values.pop_last().into_iter().collect();
        next
    }

    /// Returns the record with the writes of both, except those that one of them has replaced.
    pub(super) fn join(&self, other: &Self) -> Self {
        let mut joined = Self::default();
        for (one, other) in [(self, other), (other, self)] {
            one.seen.iter().for_each(|dot| joined.see(dot));
            let kept =
                one.values.iter().filter(|(dot, _)| other.values.contains_key(dot) || !other.has_seen(dot));
            joined.values.extend(kept.map(|(dot, content)| (dot.clone(), content.clone())));
        }
        joined
    }

    /// Works like [`join`](Self::join) for the record that is stored in `region`.
    ///
    /// No record knows a later write of a region than the one in its own store, unless that store
    /// was replaced by an old clone. Its value may then be an old one, or a new one from a clock
    /// that is behind. So the value is kept as a sibling.
    ///
    /// The result is valid only if it is stored on the condition that this record has not changed.
    pub(super) fn receive(&self, region: &str, other: &Self) -> Self {
        let mut joined = self.join(other);
        for (dot, content) in self.values.iter().filter(|(dot, _)| dot.region == region) {
            let detached = Dot { detached: true, ..dot.clone() };
            if !joined.seen.contains(dot) && !joined.has_seen(&detached) {
                joined.insert(detached, content.clone());
            }
        }
        joined
    }

    fn has_seen(&self, dot: &Dot) -> bool {
        self.seen.iter().any(|seen| seen.covers(dot))
    }

    fn see(&mut self, dot: &Dot) {
        if !self.has_seen(dot) {
            self.seen.retain(|seen| !dot.covers(seen));
            self.seen.insert(dot.clone());
        }
    }

    fn insert_as_current(&mut self, dot: Dot, content: Option<Content>) {
        let least = self.seen.last().map_or(0, |last| last.stamp.saturating_add(1));
        self.insert(Dot { stamp: dot.stamp.max(least), ..dot }, content);
    }

    fn insert(&mut self, dot: Dot, content: Option<Content>) {
        self.see(&dot);
        self.values.insert(dot, content);
    }
}
