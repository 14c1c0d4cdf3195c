//! The traits that a layer implements to store its values in frames.

use std::fmt;

use leasehold_core::{
    Attributes, Key, Result,
    safety::{Frame, InternalFolder},
};
use leasehold_formats::record::{Layers, Record};

use super::{
    NO_CODEC_HEADER,
    format::{CodecHeader, FrameKind, FrameTag},
    header::Header,
};

/// The position of a chunk in its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkPosition {
    pub(crate) number: u32,
    pub(crate) last: bool,
}

/// The parts of the frame next to a chunk, so that one allocation has space for all of them.
#[derive(Clone, Copy)]
pub(crate) struct ChunkContext<'a> {
    /// The bytes before the chunk: the frame header for the first chunk, otherwise none.
    pub(crate) prefix: &'a [u8],
    /// The number of bytes after the chunk: index and footer for the last chunk, otherwise 0.
    pub(crate) following_bytes: usize,
}

impl ChunkContext<'_> {
    /// Allocates space for a chunk of `bytes` and the parts next to it, and appends the prefix.
    pub(crate) fn reserve(self, bytes: usize, out: &mut Vec<u8>) {
        let needed = self.prefix.len() + bytes + self.following_bytes;
        if self.following_bytes > 0 {
            out.reserve_exact(needed)
        } else {
            out.reserve(needed)
        };
        out.extend_from_slice(self.prefix);
    }
}

/// Describes how a layer converts values to frames.
pub(crate) trait FrameCodec: Clone + fmt::Debug + Send + Sync + 'static {
    /// Identifies the frames of this layer.
    const KIND: FrameKind;

    /// Encodes and decodes the chunks of one value.
    type Chunks: ChunkCodec;

    /// Returns the form that new values receive.
    fn frame(&self) -> Frame;

    /// Returns the check value of the key that encrypts, if the layer has one.
    fn key_check(&self) -> Option<u64> {
        None
    }

    /// Returns the base-2 logarithm of the chunk size for new frames.
    fn chunk_log2(&self) -> u8;

    /// Returns when a value gets a frame, or `None` if every value gets one.
    ///
    /// With a threshold, counters always are stored without a frame.
    fn threshold(&self) -> Option<Threshold>;

    /// Returns `true` if encoded chunks are as long as the original data.
    fn preserves_length(&self) -> bool;

    /// Returns an error if this layer does not accept values without a frame.
    fn check_unframed(&self, key: &Key) -> Result<()>;

    /// Returns the codec id for a new frame. `encoded` is `false` if the chunks are to be stored
    /// unchanged.
    fn codec_id(&self, _encoded: bool) -> u8 {
        0
    }

    /// Returns the codec header for a new frame, and the attributes to store with it.
    fn start_frame(&self, _: &Key, attributes: Attributes) -> Result<(CodecHeader, Attributes)> {
        Ok((NO_CODEC_HEADER, attributes))
    }

    /// Returns the size of the largest attributes if the store accepts `stored` bytes of them.
    fn max_attributes_bytes(&self, stored: usize) -> usize {
        stored
    }

    /// Returns the chunk codec for a frame with this header.
    fn chunks(&self, key: &Key, header: &Header) -> Result<Self::Chunks>;
}

/// The key of a value and the codec header of its new frame.
///
/// It cannot be cloned, because the codec header of `Encrypt` contains a nonce. A nonce that is
/// used for two frames would reveal their values.
pub(crate) struct NewFrame {
    pub(super) key: Key,
    pub(super) codec_header: CodecHeader,
}

/// The conditions under which a value is stored in a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Threshold {
    /// Values of up to this size are stored unchanged.
    pub(crate) min_size: usize,
    /// The frame must be smaller than the value by this percentage.
    pub(crate) min_savings_percent: u8,
}

impl Threshold {
    pub(crate) const DEFAULT: Self = Self { min_size: 1024, min_savings_percent: 5 };

    /// Returns the size up to which the value of `key` is stored unchanged.
    ///
    /// Processes without the layer must be able to use the same locks, sequences and offsets.
    pub(crate) fn min_size_of(self, key: &Key) -> usize {
        if !InternalFolder::is_coordination(key) {
            self.min_size
        } else if Record::any(key, |rules| rules.layers == Layers::Uncompressed) {
            usize::MAX
        } else {
            self.min_size.max(Self::DEFAULT.min_size)
        }
    }

    pub(crate) fn is_met_by(self, raw: usize, framed: usize) -> bool {
        framed as u64 * 100 <= raw as u64 * u64::from(100 - self.min_savings_percent.min(100)) && framed < raw
    }
}

/// Encodes and decodes the chunks of one value, in any order. It is cheap to clone.
pub(crate) trait ChunkCodec: Clone + Send + Sync + 'static {
    /// Appends a complete chunk: header, data and tag. The data is never longer than `raw`.
    fn encode(
        &self,
        position: ChunkPosition,
        raw: &[u8],
        context: ChunkContext<'_>,
        out: &mut Vec<u8>,
    ) -> Result<()>;

    /// Checks a chunk whose header says that its data is stored unchanged.
    fn check(&self, position: ChunkPosition, chunk: &[u8]) -> Result<()>;

    /// Checks a chunk whose header says that its data is encoded, and appends the decoded data.
    ///
    /// Returns an error if the decoded data is not `raw_bytes` long.
    fn decode(
        &self,
        position: ChunkPosition,
        chunk: &[u8],
        raw_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<()>;

    /// Returns the tag of the footer.
    fn tag(&self, covered: &[u8]) -> FrameTag;

    /// Checks the tag of the footer.
    fn verify_tag(&self, covered: &[u8], tag: &[u8]) -> Result<()>;

    /// Returns the caller's attributes from those that are stored with the frame.
    fn decode_attributes(&self, stored: Attributes) -> Result<Attributes> {
        Ok(stored)
    }
}
