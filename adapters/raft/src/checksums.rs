//! [`Checksums`]: the checksums that the values of a member had after recent log entries.

use std::collections::BTreeMap;

use leasehold_core::Key;
use leasehold_memory::StoredValue;

/// The number of log entries between two recorded checksums. It is the same on all members.
pub(crate) const INTERVAL: u64 = 1_000;
/// The number of checksums that are kept for members that lag.
const MAX_CHECKSUMS: usize = 100;

/// Checksums by the numbers of their log entries.
#[derive(Debug, Default)]
pub(crate) struct Checksums(BTreeMap<u64, u32>);

impl Checksums {
    /// Keeps the checksum if members compare it after this log entry.
    pub(crate) fn record(&mut self, index: u64, checksum: u32) {
        if index.is_multiple_of(INTERVAL) {
            self.0.insert(index, checksum);
        }
        if self.0.len() > MAX_CHECKSUMS {
            self.0.pop_first();
        }
    }

    pub(crate) fn get(&self, index: u64) -> Option<u32> {
        self.0.get(&index).copied()
    }

    pub(crate) fn latest(&self) -> Option<(u64, u32)> {
        self.0.last_key_value().map(|(index, checksum)| (*index, *checksum))
    }
}

/// Returns the hash of a key, its version and its content.
///
/// The result must never change, because the members of a cluster can have different versions.
pub(crate) fn hash(key: &Key, value: &StoredValue) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for part in [key.as_bytes(), b"\0", value.version.as_str().as_bytes(), b"\0", &value.bytes] {
        hasher.update(part);
    }
    hasher.finalize()
}
