//! The keys of a log, and the formats of a partition.
//!
//! The folder of a log is [`LOGS`] and its name. That of a partition adds `GENERATION/PARTITION/`.

pub mod cursor;
pub mod root;
#[cfg(feature = "checksums")]
pub mod segment;
#[cfg(feature = "checksums")]
pub mod slot;
#[cfg(feature = "checksums")]
pub mod wire;

use crate::KnownKey;

/// The start of the keys of all logs in a namespace.
pub const LOGS: &str = "_cluster/logs/";
/// The start of the keys of all blocks in a block store.
pub const BLOCKS: &str = "_cluster/blocks/";
/// The key of the settings in the folder of a log. It sorts after all other keys there.
pub const SETTINGS: &str = "settings";
/// The key of the root in the folder of a partition.
pub const ROOT: &str = "root";
/// The folder of the slots of a partition.
pub const SLOTS: &str = "slots/";
/// The folder of the segments of a partition.
pub const SEGMENTS: &str = "segments/";
/// The folder of a partition to which a repair moves the keys after a gap.
pub const CUT: &str = "cut/";

/// The version of slots, of segments, and of records without later fields.
pub const FORMAT: u8 = 1;
/// The version of a record with block stores, or with the state of a group.
pub const EXTENDED_FORMAT: u8 = 2;
/// The version of settings whose retention removes consumed messages. No record has a later one.
pub const NEWEST_FORMAT: u8 = 3;
/// The limit of stored offsets and slot numbers. Sums of them cannot overflow.
pub const MAX_NUMBER: u64 = 1 << 62;

/// Returns the key of a slot in the folder of a `partition`.
pub fn slot_key(partition: &str, number: u64) -> String {
    format!("{partition}{SLOTS}{number:020}")
}

/// Parses the name of a key in [`SLOTS`]. Returns `None` if it is no number of a slot.
pub fn slot_number(name: &str) -> Option<u64> {
    name.parse().ok().filter(|number| *number <= MAX_NUMBER)
}

/// Returns `true` for a segment, a block, and a slot that is not known to close its partition.
pub fn has_messages(key: &str, value: &[u8]) -> bool {
    match KnownKey::of(key) {
        Some((_, KnownKey::Slot(_))) => !value.starts_with(b"LHSL\x01\x02"),
        Some((_, KnownKey::Segment(_))) => true,
        _ => log_of_block(key).is_some(),
    }
}

/// Returns the id of the log whose block has `key`, or `None` for any other key.
pub fn log_of_block(key: &str) -> Option<&str> {
    // The generation, the partition and the name of the segment follow the id.
    let log = key.rsplitn(4, '/').nth(3)?;
    let (blocks, id) = log.split_at(log.rfind('/')? + 1);
    crate::namespace_of(blocks, BLOCKS).map(|_| id)
}
