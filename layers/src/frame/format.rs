//! The bytes of a frame.
//!
//! ```text
//! header   magic 8 · version 1 · codec 1 · log₂ of the chunk size 1 · flags 1 · value length 8
//!          · codec header · checksum 4
//! chunk    chunk header 4 (stored length, encoded?, last?) · data · tag
//! index    for each chunk: chunk header 4 · first 8 bytes of its tag
//! footer   value length 8 · number of chunks 4 · version 1 · codec 1 · log₂ of the chunk size 1
//!          · flags 1 · codec header · tag · magic 8
//! ```
//!
//! Numbers are little-endian. A frame has at least one chunk, and all chunks but the last are full.
//! The lengths of the codec header and of the tags depend on the [`FrameKind`].
//!
//! The footer repeats the header, so that a range can be read from the end alone. Its tag covers
//! the header, the index and the two numbers.

use leasehold_core::{Bytes, Error, ErrorKind, Result};

/// The format version that is written and read.
pub(super) const VERSION: u8 = 1;
pub(super) const MAGIC_BYTES: usize = 8;
/// The length of version, codec, log₂ of the chunk size and flags.
pub(super) const SHAPE_BYTES: usize = 4;
pub(super) const HEADER_CHECK_BYTES: usize = 4;
/// The length of the longest codec header.
pub(crate) const MAX_CODEC_HEADER_BYTES: usize = 36;
/// The length of the longest tag.
pub(crate) const MAX_TAG_BYTES: usize = 16;
pub(super) const CHUNK_HEADER_BYTES: usize = 4;
/// The number of bytes of each tag that the index contains.
const ENTRY_TAG_BYTES: usize = 8;
pub(super) const ENTRY_BYTES: usize = CHUNK_HEADER_BYTES + ENTRY_TAG_BYTES;
/// The value length in the header of a stream whose length was not known at its start.
pub(super) const UNKNOWN: u64 = u64::MAX;

/// The allowed chunk sizes, as base-2 logarithms.
///
/// The upper limit bounds the memory that a forged frame can make its reader allocate for a chunk.
pub(super) const CHUNK_LOG2: std::ops::RangeInclusive<u8> = 4..=24;
/// The largest number of chunks in a value. Their index takes 12 MiB.
pub(super) const MAX_CHUNKS: u64 = 1 << 20;

/// Returns the error for a damaged frame.
pub(crate) fn corrupt_frame(reason: &str) -> Error {
    let message = format!(
        "the stored value is damaged: {reason}; restore it from a backup, or in a mirror with `leasehold mirror \
         verify --heal`"
    );
    Error::new(ErrorKind::Corrupt, message)
}

/// The properties that distinguish the frames of one layer from those of others.
#[derive(Debug)]
pub(crate) struct FrameKind {
    /// The first and last bytes of each frame.
    ///
    /// They do not occur in text, and no two kinds have the same byte at the same position.
    pub(crate) magic: [u8; MAGIC_BYTES],
    /// The length of the codec header.
    pub(crate) codec_header_bytes: usize,
    /// The length of the tags.
    pub(crate) tag_bytes: usize,
}

impl FrameKind {
    /// Returns `true` if at least half of the magic bytes match.
    ///
    /// A frame whose magic is slightly damaged must not be read as an unframed value.
    fn resembles_magic(&self, bytes: &[u8]) -> bool {
        let same = self.magic.iter().zip(bytes).filter(|(magic, byte)| magic == byte).count();
        2 * same >= MAGIC_BYTES
    }

    pub(super) fn starts_like_frame(&self, start: &[u8]) -> bool {
        self.resembles_magic(start)
    }

    pub(super) fn ends_like_frame(&self, end: &[u8]) -> bool {
        end.len() >= MAGIC_BYTES && self.resembles_magic(&end[end.len() - MAGIC_BYTES..])
    }

    /// Returns `true` if a value starts or ends like a frame.
    ///
    /// Such a value is stored inside of a frame, so a stored value that looks like a frame is one.
    pub(super) fn looks_like(&self, value: &[u8]) -> bool {
        self.starts_like_frame(value) || self.ends_like_frame(value)
    }

    pub(super) const fn header_bytes(&self) -> usize {
        MAGIC_BYTES + SHAPE_BYTES + 8 + self.codec_header_bytes + HEADER_CHECK_BYTES
    }

    pub(super) const fn footer_bytes(&self) -> usize {
        8 + 4 + SHAPE_BYTES + self.codec_header_bytes + self.tag_bytes + MAGIC_BYTES
    }

    /// The bytes that a chunk takes in addition to its data, including its index entry.
    pub(super) const fn chunk_overhead(&self) -> u64 {
        (CHUNK_HEADER_BYTES + self.tag_bytes + ENTRY_BYTES) as u64
    }

    pub(super) const fn fixed_bytes(&self) -> u64 {
        (self.header_bytes() + self.footer_bytes()) as u64
    }

    /// Returns the length of the frame if the chunks are stored without compression.
    pub(super) fn framed_bytes(&self, value_len: u64, chunk_size: u64) -> u64 {
        self.fixed_bytes() + chunk_count(value_len, chunk_size) * self.chunk_overhead() + value_len
    }

    /// Returns the length of the value in a frame of `stored_len` bytes without compression.
    ///
    /// Returns `None` if no frame has this length.
    pub(super) fn value_bytes(&self, stored_len: u64, chunk_size: u64) -> Option<u64> {
        let all = stored_len.checked_sub(self.fixed_bytes())?;
        let count = all.div_ceil(chunk_size + self.chunk_overhead()).max(1);
        let value_len = all.checked_sub(count * self.chunk_overhead())?;
        (self.framed_bytes(value_len, chunk_size) == stored_len).then_some(value_len)
    }

    /// Returns the length of the longest value whose frame fits into `stored_len` bytes.
    pub(super) fn max_value_bytes(&self, stored_len: u64, chunk_size: u64) -> u64 {
        let all = stored_len.saturating_sub(self.fixed_bytes());
        let each = chunk_size + self.chunk_overhead();
        let rest = (all % each).saturating_sub(self.chunk_overhead());
        (all / each).saturating_mul(chunk_size).saturating_add(rest).min(MAX_CHUNKS * chunk_size)
    }
}

/// Returns the number of chunks in a value. An empty value has one.
pub(super) fn chunk_count(value_len: u64, chunk_size: u64) -> u64 {
    value_len.div_ceil(chunk_size).max(1)
}

/// Returns the length of chunk `number` before encoding.
pub(super) fn chunk_bytes(number: u64, value_len: u64, chunk_size: u64) -> u64 {
    value_len.saturating_sub(number * chunk_size).min(chunk_size)
}

/// The header of a chunk: the length of its data and two flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkHeader(u32);

impl ChunkHeader {
    const ENCODED: u32 = 1 << 31;
    const LAST: u32 = 1 << 30;

    pub(crate) fn new(stored: usize, encoded: bool, last: bool) -> Self {
        let flag = |set: bool, flag| if set { flag } else { 0 };
        Self(stored as u32 | flag(encoded, Self::ENCODED) | flag(last, Self::LAST))
    }

    pub(super) fn parse(bytes: &[u8]) -> Self {
        Self(u32_at(bytes, 0))
    }

    pub(crate) fn to_bytes(self) -> [u8; CHUNK_HEADER_BYTES] {
        self.0.to_le_bytes()
    }

    pub(super) fn stored_len(self) -> usize {
        (self.0 & !(Self::ENCODED | Self::LAST)) as usize
    }

    pub(super) fn is_encoded(self) -> bool {
        self.0 & Self::ENCODED != 0
    }

    pub(super) fn is_last(self) -> bool {
        self.0 & Self::LAST != 0
    }

    /// Returns the length of the whole chunk, or an error if the header is not valid.
    ///
    /// `value_len` is the length before encoding. Encoded data is never longer.
    pub(super) fn chunk_len(self, value_len: u64, last: bool, kind: &FrameKind) -> Result<usize> {
        if self.is_last() != last {
            return Err(corrupt_frame("its last chunk is not at the expected position"));
        }
        if self.stored_len() as u64 > value_len
            || (!self.is_encoded() && (self.stored_len() as u64) < value_len)
        {
            return Err(corrupt_frame("the length of a chunk is impossible"));
        }
        Ok(CHUNK_HEADER_BYTES + self.stored_len() + kind.tag_bytes)
    }
}

/// The tag of a chunk or footer, padded with zeros.
pub(crate) type FrameTag = [u8; MAX_TAG_BYTES];

/// Data that a layer stores in the header and the footer, padded with zeros.
pub(crate) type CodecHeader = [u8; MAX_CODEC_HEADER_BYTES];

/// Returns the index entry of a chunk.
pub(super) fn entry(chunk: &[u8], kind: &FrameKind) -> [u8; ENTRY_BYTES] {
    let mut entry = [0; ENTRY_BYTES];
    entry[..CHUNK_HEADER_BYTES].copy_from_slice(&chunk[..CHUNK_HEADER_BYTES]);
    let tag = &chunk[chunk.len() - kind.tag_bytes..];
    entry[CHUNK_HEADER_BYTES..].copy_from_slice(&tag[..ENTRY_TAG_BYTES]);
    entry
}

/// Returns the data of a chunk without its header and tag.
pub(super) fn data(chunk: &Bytes, kind: &FrameKind) -> Bytes {
    chunk.slice(CHUNK_HEADER_BYTES..chunk.len() - kind.tag_bytes)
}

pub(super) fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes(bytes[offset..offset + 4].try_into().expect("the slice has four bytes"))
}

pub(super) fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(bytes[offset..offset + 8].try_into().expect("the slice has eight bytes"))
}
