//! The `Encrypt` layer: stores values encrypted and authenticated.

mod attributes;
mod chunks;
mod key_ring;
#[cfg(test)]
mod tests;

use std::{fmt, sync::Arc};

use leasehold_core::{
    Attributes, Environment, Error, ErrorKind, Key, Layer, Result, StorageAdapter,
    safety::{FOLDER, Frame},
};

pub use key_ring::KeyRing;

use crate::frame::{
    CHUNK_LOG2_DEFAULT, CodecHeader, FrameCodec, FrameKind, FramedAdapter, Header, MAX_CODEC_HEADER_BYTES,
    Threshold, chunk_log2,
};
use chunks::EncryptChunks;

/// Stores every value encrypted and authenticated, with XChaCha20-Poly1305 and keys that can be
/// rotated.
///
/// Any change to a stored value is reported as [`Corrupt`](ErrorKind::Corrupt). This includes a
/// value that was truncated, reordered or moved to another key, and a value that is not encrypted.
/// All data is authenticated before it is returned, also in ranges and streams.
///
/// Each value has a random nonce and is divided into chunks of 1 MiB, which are encrypted
/// separately. This is the STREAM construction (Hoang, Reyhanitabar, Rogaway and Vizár, 2015).
///
/// Attributes are encrypted, too. The store receives them as one attribute with the name
/// `encrypted`, so it does not know the content type of a value. If a value has only
/// attributes that are not encrypted, reads return [`InvalidInput`](ErrorKind::InvalidInput).
///
/// Versions, conditions and batches work as in the store below. `increment` is a loop of
/// conditional puts, so the store must support these.
///
/// # What is not protected
///
/// - Keys are stored in plain text.
/// - Sizes, versions, and the times and number of writes are visible.
/// - An attacker with write access can delete a value, remove its attributes, or restore an *older*
///   value of the same key.
///
/// Each value is bound to the key that this layer receives. If the stack has a
/// [`Namespace`](leasehold_core::Namespace), the order of the two layers must not change later.
///
/// # Key rotation
///
/// A [`KeyRing`] encrypts with its first key and decrypts with all of them. Each value contains the
/// id of its key in plain text. If the ring does not have this key, reads return
/// [`PermissionDenied`](ErrorKind::PermissionDenied) with the id.
///
/// To rotate, give all programs a ring with the new key first. Then run `leasehold rekey`, which
/// also encrypts Leasehold's own records again, and reports what still needs the old key.
///
/// # Weakened capabilities
///
/// - The layer removes [`ExactListSizes`](leasehold_core::Capability::ExactListSizes), because
///   lists return the stored sizes.
/// - The largest possible value is smaller by the size of the frame around it.
/// - The largest attributes have about three quarters of the size that the store accepts: 1,513
///   bytes instead of 2,048.
/// - Equal values are stored as different bytes.
/// - An atomic batch can only read a range that starts at the beginning or counts from the end. A
///   get that finds a damaged value does not undo the batch.
///
/// # Cost
///
/// - 168 bytes per value and 32 for each further chunk. Attributes need a third more space, and 31
///   bytes.
/// - A put or a get is one request. A `head` reads the last 8 KiB of the value. A range read does
///   the same and then reads only the chunks that contain the range.
/// - The first put is preceded by a read, with which a store of `leasehold::open` learns the key.
///   Such a store answers it without a request, and refuses another key under a recorded id.
/// - A put asks the operating system for random bytes once.
/// - CPU time is that of the cipher plus one copy in each direction. Memory is used as in
///   [`Compress`](crate::Compress).
///
/// # Position in a stack
///
/// Inside of [`Compress`](crate::Compress) and outside of [`Verify`](crate::Verify):
/// `store.layer(Verify::new()).layer(Encrypt::new(keys)).layer(Compress::default())`. Do not
/// compress values that contain both a secret and data that an attacker can choose, because the
/// compressed length reveals information about the secret.
///
/// # Examples
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_layers::{Encrypt, KeyRing};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let (old, new) = ([1; 32], [2; 32]);
/// let below = Store::new(leasehold_memory::Memory::new());
/// let store = below.clone().layer(Encrypt::new(KeyRing::new("2025", old)?));
/// store.put("k", "secret").await?;
///
/// // A new key writes, both read.
/// let store = below.layer(Encrypt::new(KeyRing::new("2026", new)?.with_key("2025", old)?));
/// assert_eq!(store.get("k").await?.unwrap().text().await?, "secret");
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Encrypt {
    keys: KeyRing,
    chunk_log2: u8,
    accepts_plain_attributes: bool,
    environment: Environment,
}

impl Encrypt {
    /// Creates a layer that encrypts with the first of `keys` and decrypts with all of them.
    pub fn new(keys: KeyRing) -> Self {
        Self {
            keys,
            chunk_log2: CHUNK_LOG2_DEFAULT,
            accepts_plain_attributes: false,
            environment: Environment::default(),
        }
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
    ///
    /// Nonces always come from the operating system, because a repeated nonce would reveal values.
    #[must_use]
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Returns attributes that are not encrypted, although they may be forged. Only
    /// `leasehold::upgrade` may use it.
    #[doc(hidden)]
    #[must_use]
    pub fn accept_plain_attributes(mut self) -> Self {
        self.accepts_plain_attributes = true;
        self
    }

    /// Sets a chunk size below the public minimum.
    #[cfg(test)]
    pub(crate) fn tiny_chunks(mut self, log2: u8) -> Self {
        self.chunk_log2 = log2;
        self
    }
}

impl fmt::Debug for Encrypt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Encrypt({:?})", self.keys)
    }
}

impl Layer for Encrypt {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        let environment = self.environment.clone();
        Arc::new(FramedAdapter::new(self, environment, inner))
    }

    fn describe(&self) -> &'static str {
        "encrypt"
    }
}

/// The random part of a nonce. The number and the role of the chunk follow it.
const NONCE_PREFIX_BYTES: usize = 19;

impl FrameCodec for Encrypt {
    const KIND: FrameKind = FrameKind {
        magic: Frame::ENCRYPT_MAGIC,
        codec_header_bytes: NONCE_PREFIX_BYTES + 1 + KeyRing::MAX_ID_BYTES,
        tag_bytes: chunks::TAG_BYTES,
    };

    type Chunks = EncryptChunks;

    fn frame(&self) -> Frame {
        Frame::Encrypt(self.keys.first_id())
    }

    fn key_check(&self) -> Option<u64> {
        u64::from_str_radix(&self.keys.fingerprint(self.keys.first_id().as_str())?, 16).ok()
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

    fn check_unframed(&self, key: &Key) -> Result<()> {
        // The programs that have written such a record could not read it after the advice below.
        if key.contains(FOLDER) {
            let message = "the value is not encrypted, because the store is used without the layer encrypt at this \
                           place; use the stack file of its programs, or encrypt it with `leasehold migrate`";
            return Err(Error::new(ErrorKind::Corrupt, message));
        }
        let message = "the value is not encrypted and may be forged or damaged, or a layer below encrypt is missing; \
                       check the layers, and look for it in a replica or a backup; only if a program without encrypt \
                       wrote it, stop that program, and run `leasehold --store ITS-STACK get KEY > value && leasehold \
                       --store STACK put KEY @value --force`";
        Err(Error::new(ErrorKind::Corrupt, message))
    }

    fn start_frame(&self, key: &Key, attributes: Attributes) -> Result<(CodecHeader, Attributes)> {
        let mut codec_header = [0; MAX_CODEC_HEADER_BYTES];
        let (prefix, cipher) = (random::<NONCE_PREFIX_BYTES>()?, self.keys.first());
        let id = cipher.id().as_bytes();
        codec_header[..NONCE_PREFIX_BYTES].copy_from_slice(&prefix);
        codec_header[NONCE_PREFIX_BYTES] = id.len() as u8;
        codec_header[NONCE_PREFIX_BYTES + 1..][..id.len()].copy_from_slice(id);
        let nonce = chunks::attributes_nonce(&prefix);
        Ok((codec_header, attributes::encrypt(cipher.get(), &nonce, key, &attributes)?))
    }

    fn max_attributes_bytes(&self, stored: usize) -> usize {
        attributes::max_bytes(stored)
    }

    fn chunks(&self, key: &Key, header: &Header) -> Result<EncryptChunks> {
        let (prefix, id) = header.codec_header.split_at(NONCE_PREFIX_BYTES);
        let cipher = self.keys.cipher(&id[1..], id[0])?;
        let prefix = prefix.try_into().expect("the slice was split at this length");
        Ok(EncryptChunks::new(
            cipher,
            prefix,
            &header.to_bytes(&Self::KIND),
            key,
            self.accepts_plain_attributes,
        ))
    }
}

/// Returns random bytes from the operating system.
fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|source| {
        let message = "the operating system returned no random bytes; nothing was written, try again";
        Error::new(ErrorKind::Unavailable, message).with_source(source)
    })?;
    Ok(bytes)
}
