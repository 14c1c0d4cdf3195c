//! [`AffectedKeys`]: counts keys, and has the first of them.

use leasehold_core::Key;

/// The number of keys to which something happened, and the first of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AffectedKeys {
    count: u64,
    first: Vec<Key>,
}

impl AffectedKeys {
    /// The largest number of keys that [`first`](Self::first) returns.
    const MAX_KEYS: usize = 100;

    /// Returns the number of keys.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the first keys in byte order, at most 100.
    pub fn first(&self) -> &[Key] {
        &self.first
    }

    pub(crate) fn add(&mut self, key: Key) {
        self.count += 1;
        let position = self.first.partition_point(|other| *other < key);
        self.first.insert(position, key);
        self.first.truncate(Self::MAX_KEYS);
    }
}
