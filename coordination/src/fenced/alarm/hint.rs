//! The stored format of a hint: the key `TIME-HASH-ID`, whose value names the cell.

use std::{
    fmt,
    time::{SystemTime, UNIX_EPOCH},
};

use leasehold_core::{Bytes, Key, Result, versioned};
use serde::{Deserialize, Serialize};

use crate::shards::ShardId;

const FORMAT: u32 = 1;

/// Milliseconds since 1970. The name of a hint has room for those until the year 5138.
pub(crate) type Millis = u64;

pub(super) fn clamp(millis: u128) -> Millis {
    millis.min(99_999_999_999_999) as Millis
}

pub(super) fn millis(time: SystemTime) -> Millis {
    clamp(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis())
}

/// A stored request that the owner of a cell looks at it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hint {
    pub(crate) time: Millis,
    /// The [`hash`] of the cell's name.
    pub(super) hash: u64,
    /// A random number, so that a late delete meets no other hint.
    id: u64,
}

/// Returns the CRC-32 of `name`, which decides its shard, followed by that of its reverse.
///
/// A sweep compares hashes instead of names. Among a million cells, 32 bits would be ambiguous.
pub(super) fn hash(name: &str) -> u64 {
    let reverse = Vec::from_iter(name.bytes().rev());
    u64::from(crc32fast::hash(name.as_bytes())) << 32 | u64::from(crc32fast::hash(&reverse))
}

impl Hint {
    pub(super) fn new(cell: &str, time: Millis, id: u64) -> Self {
        Self { time, hash: hash(cell), id }
    }

    /// Returns `None` if `name` is not that of a hint.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let mut parts = name.split('-');
        let mut next = |radix| u64::from_str_radix(parts.next()?, radix).ok();
        let hint = Self { time: next(10)?, hash: next(16)?, id: next(16)? };
        (hint.to_string() == name).then_some(hint)
    }

    /// Returns the shard of the cell; see [`ShardId::of`].
    pub(crate) fn shard(self, count: u32) -> ShardId {
        ShardId::new((self.hash >> 32) as u32 % count)
    }
}

impl fmt::Display for Hint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:014}-{:016x}-{:016x}", self.time, self.hash, self.id)
    }
}

/// The value of a hint.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Target {
    pub(crate) cell: Key,
    /// Whether the cell was already missing at an earlier hint.
    pub(crate) is_last: bool,
}

#[derive(Serialize, Deserialize)]
struct StoredTarget {
    cell: String,
    last: bool,
}

impl Target {
    pub(super) fn encode(&self) -> Result<Bytes> {
        versioned::encode(FORMAT, &StoredTarget { cell: self.cell.to_string(), last: self.is_last })
    }

    pub(super) fn decode(json: &[u8]) -> Result<Self> {
        let StoredTarget { cell, last } = versioned::decode("the hint of an alarm", json, FORMAT)?;
        Ok(Self { cell: Key::from_stored(cell)?, is_last: last })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // The hashes are those of Python's `zlib`.
    #[test]
    fn hint_format_matches_the_sample() {
        let (hint, name) = (
            Hint::new("123456789", 1_800_000_000_000, 7),
            "01800000000000-cbf43926015f0201-0000000000000007",
        );
        assert_eq!((&*hint.to_string(), Hint::parse(name)), (name, Some(hint)));
        assert_eq!((hint.shard(1000), Hint::parse(&name[1..])), (ShardId::of("123456789", 1000), None));
        let target = Target { cell: Key::new("ada").unwrap(), is_last: false };
        let sample = r#"{"format":1,"cell":"ada","last":false}"#;
        assert_eq!(
            (target.encode().unwrap(), Target::decode(sample.as_bytes()).unwrap()),
            (sample.into(), target)
        );
    }
}
