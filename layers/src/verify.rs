//! The `Verify` layer: stores values with checksums and checks them on every read.

mod chunks;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use leasehold_core::{Environment, Error, ErrorKind, Key, Layer, Result, StorageAdapter, safety::Frame};

use crate::frame::{
    CHUNK_LOG2_DEFAULT, FrameCodec, FrameKind, FramedAdapter, Header, Threshold, chunk_log2, crc,
};
use chunks::VerifyChunks;

/// Stores every value with checksums and checks them on every read.
///
/// A value that has changed since the put is reported as [`Corrupt`](ErrorKind::Corrupt). This
/// detects accidental damage by disks, caches, proxies and truncated files. It does not detect
/// deliberate changes, because an attacker can compute new checksums. Use
/// [`Encrypt`](crate::Encrypt) against these.
///
/// Each chunk of 1 MiB has a CRC-64 that includes its position, and another checksum covers them
/// together. Reading the whole value detects any change, in a stream at the latest at its end.
/// Reading a range detects changes in the chunks that contain it.
///
/// Values that were stored without this layer are returned unchanged, unless they look like its own
/// by chance. With [`strict`](Verify::strict), they are reported as
/// [`Corrupt`](ErrorKind::Corrupt).
///
/// Versions, conditions, attributes and batches work as in the store below. `increment` is a loop
/// of conditional puts, so the store must support these. Keys and attributes have no checksums.
///
/// # Weakened capabilities
///
/// - The layer removes [`ExactListSizes`](leasehold_core::Capability::ExactListSizes), because
///   lists return the stored sizes.
/// - The largest possible value is smaller by the size of the frame around it. Other programs
///   cannot read the stored values.
/// - An atomic batch can only read a range that starts at the beginning or counts from the end. A
///   get that finds a damaged value does not undo the batch.
/// - A value that has lost both ends, or all but its first three bytes, looks like one that was
///   stored without this layer. Use [`strict`](Verify::strict) if there are no such values.
///
/// # Cost
///
/// - 80 bytes per value and 24 for each further chunk.
/// - A put or a get is one request. A `head` reads the last 8 KiB of the value. A range read does
///   the same and then reads only the chunks that contain the range. An increment is a get and a
///   conditional put.
/// - CPU time is that of the checksum, plus one copy on a put. Memory is used as in
///   [`Compress`](crate::Compress).
///
/// # Position in a stack
///
/// Next to the store, inside of [`Encrypt`](crate::Encrypt) and [`Compress`](crate::Compress):
/// `store.layer(Verify::new()).layer(Encrypt::new(keys)).layer(Compress::default())`. `Encrypt`
/// detects every change too, but only `Verify` below it can distinguish damage from a wrong key.
///
/// # Examples
///
/// ```
/// # use leasehold_core::{ErrorKind, Store};
/// # use leasehold_layers::Verify;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let below = Store::new(leasehold_memory::Memory::new());
/// let store = below.clone().layer(Verify::new());
/// store.put("k", "value").await?;
///
/// let mut stored = below.get("k").await?.unwrap().bytes().await?.to_vec();
/// stored[30] ^= 1; // a bit rots
/// below.put("k", stored).await?;
/// assert_eq!(store.get("k").await.unwrap_err().kind(), ErrorKind::Corrupt);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Verify {
    strict: bool,
    chunk_log2: u8,
    environment: Environment,
}

impl Default for Verify {
    fn default() -> Self {
        Self::new()
    }
}

impl Verify {
    /// Creates a layer that checks its own values and returns others unchanged.
    pub fn new() -> Self {
        Self { strict: false, chunk_log2: CHUNK_LOG2_DEFAULT, environment: Environment::default() }
    }

    /// Reports values that were stored without this layer as [`Corrupt`](ErrorKind::Corrupt).
    #[must_use]
    pub fn strict(mut self) -> Self {
        self.strict = true;
        self
    }

    /// Sets the size of the chunks that values are divided into.
    ///
    /// The size is rounded up to a power of two between 4 KiB and 16 MiB.
    #[must_use]
    pub fn chunk_bytes(mut self, bytes: usize) -> Self {
        self.chunk_log2 = chunk_log2(bytes);
        self
    }

    /// Sets the clock and the random number generator for the waits between attempts of
    /// `increment`.
    #[must_use]
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Sets a chunk size below the public minimum.
    #[cfg(test)]
    pub(crate) fn tiny_chunks(mut self, log2: u8) -> Self {
        self.chunk_log2 = log2;
        self
    }
}

impl Layer for Verify {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        let environment = self.environment.clone();
        Arc::new(FramedAdapter::new(self, environment, inner))
    }

    fn describe(&self) -> &'static str {
        "verify"
    }
}

impl FrameCodec for Verify {
    const KIND: FrameKind =
        FrameKind { magic: Frame::VERIFY_MAGIC, codec_header_bytes: 0, tag_bytes: crc::TAG_BYTES };

    type Chunks = VerifyChunks;

    fn frame(&self) -> Frame {
        Frame::Verify
    }

    fn chunk_log2(&self) -> u8 {
        self.chunk_log2
    }

    fn threshold(&self) -> Option<Threshold> {
        None
    }

    fn preserves_length(&self) -> bool {
        true
    }

    fn check_unframed(&self, _: &Key) -> Result<()> {
        if !self.strict {
            return Ok(());
        }
        let message = "the value has no checksum; check it and write it again, or read it without strict";
        Err(Error::new(ErrorKind::Corrupt, message))
    }

    fn chunks(&self, _: &Key, header: &Header) -> Result<VerifyChunks> {
        Ok(VerifyChunks { header: header.to_bytes(&Self::KIND).checksum })
    }
}
