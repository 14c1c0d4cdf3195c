//! What slots and segments share: checksums, and little-endian numbers.

use bytes::Bytes;
use crc_fast::CrcAlgorithm;

use super::MAX_NUMBER;

/// The size of a checksum.
pub const CHECKSUM_BYTES: usize = 4;

/// Appends the CRC-32C of `content` to it.
pub fn append_checksum(content: &mut Vec<u8>) {
    content.extend(checksum(content));
}

fn checksum(content: &[u8]) -> [u8; CHECKSUM_BYTES] {
    (crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, content) as u32).to_le_bytes()
}

/// Bytes that are decoded from the front. Each method returns `None` if too few remain.
#[derive(Debug)]
pub struct Input(pub Bytes);

#[expect(missing_docs, reason = "each method has the name of its result")]
impl Input {
    /// Returns the content before the checksum at the end of `bytes`, or `None` if it is wrong.
    pub fn verified(bytes: &Bytes) -> Option<Self> {
        let (content, stored) = bytes.split_last_chunk()?;
        (checksum(content) == *stored).then(|| Self(bytes.slice(..content.len())))
    }

    pub fn bytes(&mut self, length: usize) -> Option<Bytes> {
        (length <= self.0.len()).then(|| self.0.split_to(length))
    }

    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.first_chunk().copied()
    }

    pub fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// Decodes an offset or the number of a slot.
    pub fn number(&mut self) -> Option<u64> {
        self.u64().filter(|number| *number <= MAX_NUMBER)
    }

    /// Decodes a length of four bytes, and returns that many bytes.
    pub fn sized(&mut self) -> Option<Bytes> {
        let length = self.u32()?;
        self.bytes(length as usize)
    }
}
