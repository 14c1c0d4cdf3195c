//! What the stored formats of a log share: their version, checksums, and little-endian numbers.

use crc_fast::CrcAlgorithm;
use leasehold_core::{Bytes, Error, ErrorKind, Result};

/// The version of slots, of segments, and of records without later fields.
pub(crate) const FORMAT: u8 = 1;
/// The version of a record with block stores, or with the state of a group.
pub(crate) const EXTENDED_FORMAT: u8 = 2;
/// The version of settings whose retention removes consumed messages. No record has a later one.
pub(crate) const NEWEST_FORMAT: u8 = 3;
/// The limit of stored offsets and slot numbers. Sums of them cannot overflow.
pub(crate) const MAX_NUMBER: u64 = 1 << 62;
/// The size of a checksum.
pub(crate) const CHECKSUM_BYTES: usize = 4;

/// Returns the error for stored data that is not as it was written.
pub(crate) fn damaged(fact: impl AsRef<str>) -> Error {
    let advice = "check the layers of the store, or see \"Damage\" in docs/log.md";
    Error::new(ErrorKind::Corrupt, format!("{}; {advice}", fact.as_ref()))
}

/// Returns the error for a state in which further appends would reuse offsets.
pub(crate) fn needs_cut(fact: impl AsRef<str>) -> Error {
    let advice = "stop all programs that use the log, and run `leasehold log repair --cut` for it";
    Error::new(ErrorKind::Corrupt, format!("{}; {advice}", fact.as_ref()))
}

/// Returns `None` instead of the error for a damaged value.
pub(crate) fn unless_damaged<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::Corrupt => Ok(None),
        result => result.map(Some),
    }
}

/// Appends the CRC-32C of `content` to it.
pub(crate) fn append_checksum(content: &mut Vec<u8>) {
    content.extend(checksum(content));
}

fn checksum(content: &[u8]) -> [u8; CHECKSUM_BYTES] {
    (crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, content) as u32).to_le_bytes()
}

/// Bytes that are decoded from the front. Each method returns `None` if too few remain.
#[derive(Debug)]
pub(crate) struct Input(pub(crate) Bytes);

impl Input {
    /// Returns the content before the checksum at the end of `bytes`, or `None` if it is wrong.
    pub(crate) fn verified(bytes: &Bytes) -> Option<Self> {
        let (content, stored) = bytes.split_last_chunk()?;
        (checksum(content) == *stored).then(|| Self(bytes.slice(..content.len())))
    }

    pub(crate) fn bytes(&mut self, length: usize) -> Option<Bytes> {
        (length <= self.0.len()).then(|| self.0.split_to(length))
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.first_chunk().copied()
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// Decodes an offset or the number of a slot.
    pub(crate) fn number(&mut self) -> Option<u64> {
        self.u64().filter(|number| *number <= MAX_NUMBER)
    }

    /// Decodes a length of four bytes, and returns that many bytes.
    pub(crate) fn sized(&mut self) -> Option<Bytes> {
        let length = self.u32()?;
        self.bytes(length as usize)
    }
}
