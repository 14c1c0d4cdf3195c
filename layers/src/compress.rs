//! The `Compress` layer: stores values compressed.

mod chunks;
mod codec;
mod contexts;
#[cfg(test)]
mod tests;

use std::{fmt, str::FromStr, sync::Arc};

use leasehold_core::{
    Environment, Error, Key, Layer, MAX_COUNTER_BYTES, Result, StorageAdapter, safety::Frame,
};

pub use codec::Codec;

use crate::frame::{
    CHUNK_LOG2_DEFAULT, FrameCodec, FrameKind, FramedAdapter, Header, Threshold, chunk_log2, corrupt_frame,
    crc,
};
use chunks::CompressChunks;
use contexts::ContextPools;

/// Stores values compressed if that makes them smaller.
///
/// Values of up to 1,024 bytes are stored unchanged, and so are values that would shrink by less
/// than 5 %. Counters therefore stay plain, and `increment` uses the native operation of the store.
/// The records of locks and sequences stay plain at any size.
///
/// The layer reads values of all codecs, whichever it writes with, and values that were stored
/// without it. A compressed value is stored as a *frame*, which contains its codec, length and
/// checksums. A damaged frame is reported as [`Corrupt`](leasehold_core::ErrorKind::Corrupt). A
/// value that looks like a frame is stored inside of one.
///
/// Versions, conditions, attributes and batches work as in the store below.
///
/// # Weakened capabilities
///
/// - The layer removes [`ExactListSizes`](leasehold_core::Capability::ExactListSizes), because
///   lists return the stored sizes.
/// - The largest possible value is smaller by the size of a frame.
/// - An atomic batch can only read a range that starts at the beginning or counts from the end. A
///   get that finds a damaged value does not undo the batch.
/// - Other programs cannot read compressed values. An ETag that is derived from the content can
///   differ for equal values, because versions of a codec can produce different bytes.
/// - An older value that looks like a frame by chance is reported as damaged. This affects no text
///   and at most 1 in 30 million random values.
///
/// # Cost
///
/// - A put or a get is one request. A get needs a second one if the value was streamed with an
///   unknown size and the store streams it back.
/// - A `head` reads the last 8 KiB of the value. A range read does the same and then reads only the
///   chunks that contain the range. For a large uncompressed value, it also reads the first bytes
///   at the same time.
/// - A range read in a batch reads the whole value.
/// - CPU time is that of the codec plus a checksum. Work on more than 64 KiB runs on a blocking
///   thread if there is a Tokio runtime.
/// - A value of up to 8 MiB is in memory twice. A longer one takes one chunk (1 MiB) on each side.
///   A forged frame makes its reader allocate at most 16 MiB for each of two chunks and 12 MiB for
///   an index.
///
/// # Position in a stack
///
/// Outside of [`Encrypt`](crate::Encrypt) and [`Verify`](crate::Verify), because encrypted data
/// cannot be compressed:
/// `store.layer(Verify::new()).layer(Encrypt::new(keys)).layer(Compress::default())`. Inside of a
/// [`Cache`](crate::Cache), so that it holds decompressed values. Outside of
/// [`Retry`](crate::Retry), so that a retry does not compress the value again.
///
/// # Examples
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_layers::{Codec, Compress};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let below = Store::new(leasehold_memory::Memory::new());
/// // Alternatively: Compress::default(), or "gzip:9".parse()?
/// let store = below.clone().layer(Compress::new(Codec::Lz4));
///
/// store.put("page", "all work and no play ".repeat(1000)).await?;
/// assert!(below.head("page").await?.unwrap().size < 1000);
/// assert_eq!(store.head("page").await?.unwrap().size, 21_000);
/// assert_eq!(store.get("page").range(4..8).await?.unwrap().text().await?, "work");
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Compress {
    codec: Codec,
    level: i32,
    threshold: Threshold,
    chunk_log2: u8,
    pools: Arc<ContextPools>,
}

impl Default for Compress {
    /// Returns a layer that writes with zstd at level 1.
    fn default() -> Self {
        Self::new(Codec::Zstd)
    }
}

impl Compress {
    /// Creates a layer that writes with `codec` at its default level. It reads all codecs.
    pub fn new(codec: Codec) -> Self {
        Self {
            codec,
            level: codec.default_level(),
            threshold: Threshold::DEFAULT,
            chunk_log2: CHUNK_LOG2_DEFAULT,
            pools: Arc::default(),
        }
    }

    /// Sets the compression level: 1 to 22 for zstd, 1 to 9 for gzip, and 1 for lz4.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the codec does not have
    /// this level.
    pub fn level(self, level: i32) -> Result<Self> {
        self.codec.check_level(level)?;
        Ok(Self { level, pools: Arc::default(), ..self })
    }

    /// Sets the size above which values are compressed. Smaller values are stored unchanged.
    ///
    /// The default is 1,024 bytes. The minimum is 64 bytes, the length of the longest counter.
    #[must_use]
    pub fn min_size(mut self, bytes: usize) -> Self {
        self.threshold.min_size = bytes.max(MAX_COUNTER_BYTES);
        self
    }

    /// Stores a value unchanged if compression saves less than this percentage of its size.
    #[must_use]
    pub fn min_savings_percent(mut self, percent: u8) -> Self {
        self.threshold.min_savings_percent = percent.min(100);
        self
    }

    /// Sets the size of the chunks that values are divided into.
    ///
    /// The size is rounded up to a power of two between 4 KiB and 16 MiB. Smaller chunks make small
    /// range reads cheaper, but compress less.
    #[must_use]
    pub fn chunk_bytes(mut self, bytes: usize) -> Self {
        self.chunk_log2 = chunk_log2(bytes);
        self
    }

    /// Sets a chunk size below the public minimum.
    #[cfg(test)]
    pub(crate) fn tiny_chunks(mut self, log2: u8) -> Self {
        self.chunk_log2 = log2;
        self
    }
}

impl FromStr for Compress {
    type Err = Error;

    /// Parses the name of a codec with an optional level: `zstd`, `zstd:3`, `gzip:9`, `lz4`.
    fn from_str(text: &str) -> Result<Self> {
        match text.split_once(':') {
            None => Ok(Self::new(text.parse()?)),
            Some((codec, level)) => {
                let refuse = || {
                    Error::invalid_input(format!(
                        "{level:?} is not a compression level; use a number, as in zstd:3"
                    ))
                };
                Self::new(codec.parse()?).level(level.parse().map_err(|_| refuse())?)
            }
        }
    }
}

impl fmt::Debug for Compress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Compress({}:{})", self.codec, self.level)
    }
}

impl Layer for Compress {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        Arc::new(FramedAdapter::new(self, Environment::default(), inner))
    }

    fn describe(&self) -> &'static str {
        "compress"
    }
}

impl FrameCodec for Compress {
    const KIND: FrameKind =
        FrameKind { magic: Frame::COMPRESS_MAGIC, codec_header_bytes: 0, tag_bytes: crc::TAG_BYTES };

    type Chunks = CompressChunks;

    fn frame(&self) -> Frame {
        Frame::Compress
    }

    fn chunk_log2(&self) -> u8 {
        self.chunk_log2
    }

    fn threshold(&self) -> Option<Threshold> {
        Some(self.threshold)
    }

    fn preserves_length(&self) -> bool {
        false
    }

    fn check_unframed(&self, _: &Key) -> Result<()> {
        Ok(())
    }

    fn codec_id(&self, encoded: bool) -> u8 {
        if encoded { self.codec.id() } else { Codec::STORED }
    }

    fn chunks(&self, _: &Key, header: &Header) -> Result<CompressChunks> {
        let codec = match header.codec {
            Codec::STORED => None,
            id => Some(Codec::of(id).ok_or_else(|| corrupt_frame("its codec is unknown"))?),
        };
        Ok(CompressChunks {
            codec,
            level: self.level,
            pools: self.pools.clone(),
            header: header.to_bytes(&Self::KIND).checksum,
        })
    }
}
