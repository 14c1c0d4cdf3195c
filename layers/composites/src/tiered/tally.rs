//! Finds stubs without a cold value, in constant memory and without a request for each.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::atomic::{AtomicU64, Ordering},
};

use leasehold_core::Key;

use super::cold_name::ColdName;

const BUCKETS: usize = 4096;

/// Sums of hashes, in which each stub and its cold value cancel each other.
///
/// A bucket whose sum remains has a stub without a value, or a key that was written during the run.
#[derive(Debug)]
pub(super) struct Tally(Vec<AtomicU64>);

impl Tally {
    pub(super) fn new() -> Self {
        Self((0..BUCKETS).map(|_| AtomicU64::new(0)).collect())
    }

    /// Adds a stub of the hot store, or the cold value that a stub refers to.
    pub(super) fn toggle(&self, key: &Key, name: &ColdName) {
        self.bucket(key).fetch_xor(hash((key.as_str(), name.to_string())), Ordering::Relaxed);
    }

    pub(super) fn is_balanced(&self) -> bool {
        self.0.iter().all(|sum| sum.load(Ordering::Relaxed) == 0)
    }

    /// Returns `true` if the stub of `key` may lack its value.
    pub(super) fn suspects(&self, key: &Key) -> bool {
        self.bucket(key).load(Ordering::Relaxed) != 0
    }

    fn bucket(&self, key: &Key) -> &AtomicU64 {
        &self.0[hash(key.as_str()) as usize % BUCKETS]
    }
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
