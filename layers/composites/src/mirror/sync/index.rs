//! The index that lets a sync skip the keys whose entries in both lists have not changed.
//!
//! It contains a fingerprint of each pair of entries that a sync has found equal. That fact stays
//! true, so an old, damaged or missing index only costs requests.
//!
//! The replica stores the index in parts, in the order of the keys. A part is the line
//! `leasehold-mirror-index/1`, a line with its last key, and 8 bytes for each fingerprint.

use std::{
    collections::HashSet,
    hash::Hasher,
    time::{SystemTime, UNIX_EPOCH},
};

use leasehold_core::{Capability, ErrorKind, Key, Metadata, Result};
use leasehold_formats::jobs::INDEX_OF;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use crate::mirror::replica::link::Link;

const MAGIC: &[u8] = b"leasehold-mirror-index/1\n";
/// The size of the largest part that is read, in bytes.
const MAX_PART_BYTES: u64 = 1 << 20;

/// The parts of one index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexLocation {
    /// 0 or 1. A sync reads one slot and writes the other.
    slot: u8,
    parts: u64,
}

/// Reads the index of the previous sync and writes the next one. One part is in memory.
pub(crate) struct Index<'a> {
    link: &'a Link,
    previous: IndexLocation,
    parts_read: u64,
    part: Part,
    /// The parts that were written so far.
    pub(crate) next: IndexLocation,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Part {
    last_key: Vec<u8>,
    fingerprints: HashSet<u64>,
}

impl<'a> Index<'a> {
    pub(crate) fn new(link: &'a Link, previous: IndexLocation) -> Self {
        let next = IndexLocation { slot: u8::from(previous.slot == 0), parts: 0 };
        Self { link, previous, parts_read: 0, part: Part::default(), next }
    }

    /// Returns `true` if the previous sync has stored `fingerprint`. The keys must ascend.
    pub(crate) async fn contains(&mut self, key: &Key, fingerprint: u64) -> Result<bool> {
        while *self.part.last_key < *key.as_bytes() && self.parts_read < self.previous.parts {
            self.part = match self.read_part().await {
                Err(error) if error.kind() == ErrorKind::Corrupt => None,
                part => part?,
            }
            .unwrap_or_default();
            self.parts_read += 1;
        }
        Ok(self.part.fingerprints.contains(&fingerprint))
    }

    /// Stores the fingerprints of the keys after the previous part, up to `last_key`.
    pub(crate) async fn append(&mut self, last_key: &Key, fingerprints: &[u64]) -> Result<()> {
        if !fingerprints.is_empty() {
            self.link
                .replica
                .put(self.key(self.next.slot, self.next.parts), encode(last_key, fingerprints))
                .await?;
            self.next.parts += 1;
        }
        Ok(())
    }

    async fn read_part(&self) -> Result<Option<Part>> {
        match self.link.replica.get(self.key(self.previous.slot, self.parts_read)).await? {
            Some(object) if object.metadata.size <= MAX_PART_BYTES => Ok(decode(&object.bytes().await?)),
            _ => Ok(None),
        }
    }

    fn key(&self, slot: u8, part: u64) -> String {
        format!("{}{INDEX_OF}{}/{slot}-{part}", self.link.folder, self.link.name)
    }
}

/// Returns the fingerprint of a key with its entry in the list of the primary, and its value in the
/// replica.
///
/// `stored` can be from a list or from a `head`. So only what both have in common counts.
pub(crate) fn fingerprint(link: &Link, key: &Key, primary: Option<&Metadata>, stored: &Metadata) -> u64 {
    let has_size = link.replica.capabilities().supports(Capability::ExactListSizes);
    let mut hasher = SipHasher13::new();
    let mut add = |text: &str, numbers: [u64; 2]| {
        hasher.write(&(text.len() as u64).to_le_bytes());
        hasher.write(text.as_bytes());
        numbers.iter().for_each(|number| hasher.write(&number.to_le_bytes()));
    };
    add(key, [0, 0]);
    add(stored.version.as_str(), [if has_size { stored.size } else { 0 }, seconds(stored.modified)]);
    if let Some(primary) = primary {
        add(primary.version.as_str(), [primary.size, seconds(primary.modified)]);
    }
    hasher.finish()
}

/// Returns a time in seconds since 1970, or 0 if it is not known. HTTP headers are not more exact.
pub(crate) fn seconds(time: Option<SystemTime>) -> u64 {
    time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()).map_or(0, |time| time.as_secs())
}

fn encode(last_key: &Key, fingerprints: &[u64]) -> Vec<u8> {
    let mut bytes = [MAGIC, last_key.as_bytes(), b"\n"].concat();
    bytes.extend(fingerprints.iter().flat_map(|fingerprint| fingerprint.to_le_bytes()));
    bytes
}

fn decode(bytes: &[u8]) -> Option<Part> {
    let bytes = bytes.strip_prefix(MAGIC)?;
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let number = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().expect("a chunk has 8 bytes"));
    let fingerprints = bytes[end + 1..].chunks_exact(8).map(number).collect();
    Some(Part { last_key: bytes[..end].to_vec(), fingerprints })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_matches_the_sample() {
        let sample = b"leasehold-mirror-index/1\na/b\n\x0a\x01\0\0\0\0\0\0";
        assert_eq!(encode(&Key::new("a/b").unwrap(), &[266]), sample);
        assert_eq!(decode(sample), Some(Part { last_key: b"a/b".to_vec(), fingerprints: [266].into() }));
        assert_eq!(decode(b"leasehold-mirror-index/2\na/b\n"), None);
    }
}
