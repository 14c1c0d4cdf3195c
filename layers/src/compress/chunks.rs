//! Encodes and decodes the chunks of one compressed value.

use std::sync::Arc;

use leasehold_core::Result;

use super::{Codec, contexts::ContextPools};
use crate::frame::{ChunkCodec, ChunkContext, ChunkHeader, ChunkPosition, FrameTag, corrupt_frame, crc};

#[derive(Clone)]
pub(crate) struct CompressChunks {
    /// `None` if the chunks are stored uncompressed.
    pub(super) codec: Option<Codec>,
    pub(super) level: i32,
    pub(super) pools: Arc<ContextPools>,
    /// The checksum of the frame header. The tag of the footer covers it.
    pub(super) header: u64,
}

impl ChunkCodec for CompressChunks {
    fn encode(
        &self,
        position: ChunkPosition,
        raw: &[u8],
        context: ChunkContext<'_>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let mut append = |data: &[u8], encoded| {
            context.reserve(size_of::<ChunkHeader>() + data.len() + crc::TAG_BYTES, out);
            crc::append_chunk(
                position.number,
                ChunkHeader::new(data.len(), encoded, position.last),
                data,
                out,
            );
        };
        let Some(codec) = self.codec else {
            append(raw, false);
            return Ok(());
        };
        self.pools.compress(codec, self.level, raw.len(), |compressor| match compressor.compress(raw) {
            Some(compressed) => append(compressed, true),
            None => append(raw, false),
        })
    }

    fn check(&self, position: ChunkPosition, chunk: &[u8]) -> Result<()> {
        crc::verify_chunk(position.number, chunk).map(drop)
    }

    fn decode(
        &self,
        position: ChunkPosition,
        chunk: &[u8],
        raw_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let compressed = crc::verify_chunk(position.number, chunk)?;
        let codec = self
            .codec
            .ok_or_else(|| corrupt_frame("a chunk is compressed although the header names no codec"))?;
        self.pools.decompress(|decompressor| decompressor.decompress(codec, compressed, raw_bytes, out))
    }

    fn tag(&self, covered: &[u8]) -> FrameTag {
        crc::footer_tag(self.header, covered)
    }

    fn verify_tag(&self, covered: &[u8], tag: &[u8]) -> Result<()> {
        crc::verify_footer(self.header, covered, tag)
    }
}
