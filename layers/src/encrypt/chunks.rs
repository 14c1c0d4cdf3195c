//! Encrypts and decrypts the chunks of one value.

use std::sync::Arc;

use leasehold_cipher::{Tag, XNonce};
use leasehold_core::{Attributes, Error, ErrorKind, Key, Result};

use super::{NONCE_PREFIX_BYTES, attributes, key_ring::Cipher};
use crate::frame::{ChunkCodec, ChunkContext, ChunkHeader, ChunkPosition, FrameTag, corrupt_frame};

/// The length of an authentication tag.
pub(super) const TAG_BYTES: usize = 16;
/// The role of the footer in its nonce. The role of a chunk is 1 for the last one and 0 for others.
const FOOTER: u8 = 2;
/// The role of the attributes in their nonce.
const ATTRIBUTES: u8 = 3;
/// The role in the nonce of the fingerprint of a key. No value uses it.
const FINGERPRINT: u8 = 4;

/// Returns the nonce of a chunk, the footer or the attributes. It is unique within the value.
fn nonce(prefix: &[u8; NONCE_PREFIX_BYTES], number: u32, role: u8) -> XNonce {
    let mut nonce = XNonce::default();
    nonce[..NONCE_PREFIX_BYTES].copy_from_slice(prefix);
    nonce[NONCE_PREFIX_BYTES..][..4].copy_from_slice(&number.to_be_bytes());
    nonce[NONCE_PREFIX_BYTES + 4] = role;
    nonce
}

/// Returns the nonce of the attributes.
pub(super) fn attributes_nonce(prefix: &[u8; NONCE_PREFIX_BYTES]) -> XNonce {
    nonce(prefix, 0, ATTRIBUTES)
}

/// Returns the nonce of the fingerprint of a key.
pub(super) fn fingerprint_nonce() -> XNonce {
    nonce(&[0; NONCE_PREFIX_BYTES], 0, FINGERPRINT)
}

#[derive(Clone)]
pub(crate) struct EncryptChunks {
    cipher: Cipher,
    prefix: [u8; NONCE_PREFIX_BYTES],
    key: Key,
    /// The frame header and the key of the value. The tags of chunks and footer authenticate them.
    covered: Arc<[u8]>,
    accepts_plain_attributes: bool,
}

impl EncryptChunks {
    pub(super) fn new(
        cipher: Cipher,
        prefix: [u8; NONCE_PREFIX_BYTES],
        header: &[u8],
        key: &Key,
        accepts_plain_attributes: bool,
    ) -> Self {
        let covered = [header, key.as_bytes()].concat().into();
        Self { cipher, prefix, key: key.clone(), covered, accepts_plain_attributes }
    }

    fn nonce(&self, number: u32, role: u8) -> XNonce {
        nonce(&self.prefix, number, role)
    }

    fn refused(&self) -> Error {
        let message = format!(
            "the value cannot be decrypted with key {:?}: the value was changed or moved, or the key \
             is wrong; check the key, then restore the value from a backup",
            self.cipher.id()
        );
        Error::new(ErrorKind::Corrupt, message)
    }

    /// Returns the tag of the footer, which is authenticated but not encrypted.
    fn footer_tag(&self, covered: &[u8]) -> Tag {
        let covered = [&self.covered, covered].concat();
        let sealed = self.cipher.get().encrypt(&self.nonce(0, FOOTER), &covered, &mut []);
        sealed.expect("encrypting an empty message does not fail")
    }
}

impl ChunkCodec for EncryptChunks {
    fn encode(
        &self,
        position: ChunkPosition,
        raw: &[u8],
        context: ChunkContext<'_>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        context.reserve(size_of::<ChunkHeader>() + raw.len() + TAG_BYTES, out);
        out.extend_from_slice(&ChunkHeader::new(raw.len(), true, position.last).to_bytes());
        let start = out.len();
        out.extend_from_slice(raw);
        let nonce = self.nonce(position.number, u8::from(position.last));
        let tag =
            self.cipher.get().encrypt(&nonce, &self.covered, &mut out[start..]).map_err(|_| {
                Error::new(ErrorKind::Unexpected, "the cipher refused a chunk; this is a bug")
            })?;
        out.extend_from_slice(&tag);
        Ok(())
    }

    fn check(&self, _: ChunkPosition, _: &[u8]) -> Result<()> {
        Err(corrupt_frame("a chunk is marked as not encrypted"))
    }

    fn decode(&self, position: ChunkPosition, chunk: &[u8], _: usize, out: &mut Vec<u8>) -> Result<()> {
        let (data, tag) =
            chunk[size_of::<ChunkHeader>()..].split_at(chunk.len() - size_of::<ChunkHeader>() - TAG_BYTES);
        let start = out.len();
        out.extend_from_slice(data);
        let tag = Tag::try_from(tag).expect("the slice was split at this length");
        let nonce = self.nonce(position.number, u8::from(position.last));
        let decrypted = self.cipher.get().decrypt(&nonce, &self.covered, &mut out[start..], &tag);
        decrypted.map_err(|_| {
            out.truncate(start);
            self.refused()
        })
    }

    fn tag(&self, covered: &[u8]) -> FrameTag {
        self.footer_tag(covered).into()
    }

    fn verify_tag(&self, covered: &[u8], tag: &[u8]) -> Result<()> {
        let tag = Tag::try_from(tag).expect("the tag has the length of its frame kind");
        let covered = [&self.covered, covered].concat();
        let nonce = self.nonce(0, FOOTER);
        let decrypted = self.cipher.get().decrypt(&nonce, &covered, &mut [], &tag);
        decrypted.map_err(|_| self.refused())
    }

    fn decode_attributes(&self, stored: Attributes) -> Result<Attributes> {
        if attributes::are_plain(&stored) {
            return if self.accepts_plain_attributes { Ok(stored) } else { Err(attributes::not_encrypted()) };
        }
        let nonce = attributes_nonce(&self.prefix);
        attributes::decrypt(self.cipher.get(), &nonce, &self.key, &stored).ok_or_else(|| self.refused())
    }
}
