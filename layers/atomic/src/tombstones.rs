//! [`Tombstones`]: the tombstones that a handle knows, so that its lists need not read them.

use std::{collections::BTreeSet, hash::Hash};

use leasehold_core::{Key, Version};
use parking_lot::Mutex;
use siphasher::sip128::{Hasher128, SipHasher24};

/// The number of tombstones that a handle remembers. They need about 3 MB.
const MAX_TOMBSTONES: usize = 100_000;

/// Hashes of keys and their versions in the store.
///
/// An entry never becomes wrong, because a version always names the same bytes. A key with an
/// intent is no tombstone, because a commit changes its value and not its version.
#[derive(Debug, Default)]
pub(crate) struct Tombstones(Mutex<BTreeSet<u128>>);

impl Tombstones {
    pub(crate) fn contains(&self, key: &Key, version: &Version) -> bool {
        self.0.lock().contains(&hash(key, version))
    }

    pub(crate) fn insert(&self, key: &Key, version: &Version) {
        let (hash, mut hashes) = (hash(key, version), self.0.lock());
        if hashes.insert(hash) && hashes.len() > MAX_TOMBSTONES {
            // The neighbour is a random entry. If the oldest one were removed, a list of more
            // tombstones would find none of them.
            let neighbour = hashes.range(..hash).next_back().or(hashes.last()).copied();
            hashes.remove(&neighbour.expect("the set is full"));
        }
    }
}

fn hash(key: &Key, version: &Version) -> u128 {
    let mut hasher = SipHasher24::new();
    (key.as_str(), version.as_str()).hash(&mut hasher);
    hasher.finish128().as_u128()
}
