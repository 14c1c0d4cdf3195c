//! The frame format of `Compress`, `Verify` and `Encrypt`, and the adapter that reads and writes
//! it.
//!
//! A frame contains a value in chunks, so that a range can be read without the rest.
//!
//! - `codec`: the traits that the three layers implement.
//! - `format`, `header`, `footer`, `crc`: the stored bytes.
//! - `encode`, `decode`, `layout`: convert values to frames and back, without a store.
//! - `adapter` and the modules `read`, `range`, `write` and `batch`: the storage adapter.

mod adapter;
mod batch;
mod buffer;
mod codec;
#[cfg_attr(
    not(any(feature = "compress", feature = "verify")),
    expect(dead_code, reason = "`Encrypt` has other tags")
)]
pub(crate) mod crc;
mod decode;
mod encode;
mod footer;
mod format;
mod header;
mod layout;
mod offload;
mod range;
mod read;
mod streams;
#[cfg(test)]
pub(crate) mod tests;
mod write;

pub(crate) use adapter::FramedAdapter;
pub(crate) use codec::{ChunkCodec, ChunkContext, ChunkPosition, FrameCodec, NewFrame, Threshold};
pub(crate) use format::{
    ChunkHeader, CodecHeader, FrameKind, FrameTag, MAX_CODEC_HEADER_BYTES, corrupt_frame,
};
pub(crate) use header::Header;
#[cfg(feature = "compress")]
pub(crate) use offload::MAX_INLINE_BYTES;

/// The size of the first read for a `head` or a range.
///
/// It is enough for a whole small value, or for the footer and the index of up to 670 chunks.
pub(crate) const TAIL_BYTES: u64 = 8 << 10;

/// The largest value that is encoded and decoded in one buffer. Larger ones are streamed in chunks.
pub(crate) const MAX_WHOLE_BYTES: u64 = 8 << 20;

/// Returns the base-2 logarithm of the chunk size for `bytes`: rounded up, from 4 KiB to 16 MiB.
pub(crate) fn chunk_log2(bytes: usize) -> u8 {
    bytes.clamp(4 << 10, 1 << *format::CHUNK_LOG2.end()).next_power_of_two().trailing_zeros() as u8
}

/// The codec header of layers that need none.
pub(crate) const NO_CODEC_HEADER: CodecHeader = [0; MAX_CODEC_HEADER_BYTES];

/// The default chunk size is 1 MiB.
pub(crate) const CHUNK_LOG2_DEFAULT: u8 = 20;
