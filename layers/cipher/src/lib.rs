//! XChaCha20-Poly1305 of RustCrypto, behind functions that are not generic.
//!
//! Applications do not need this crate. Generic code is compiled in the crate that calls it, and a
//! cipher is very slow without optimisations. A debug build can optimise this small crate instead
//! of all layers.

use chacha20poly1305::{AeadInOut, KeyInit};
pub use chacha20poly1305::{Error, Tag, XNonce};

/// A cipher with its key. The key is wiped from memory when this is dropped.
#[derive(Clone)]
pub struct XChaCha20Poly1305(chacha20poly1305::XChaCha20Poly1305);

impl XChaCha20Poly1305 {
    /// Creates a cipher for `key`.
    pub fn new(key: &[u8; 32]) -> Self {
        Self(KeyInit::new(key.into()))
    }

    /// Encrypts `bytes` in place. Returns the tag that authenticates them and `associated`.
    ///
    /// # Errors
    /// Returns an error if `bytes` has about 256 GiB or more.
    #[inline(never)]
    pub fn encrypt(&self, nonce: &XNonce, associated: &[u8], bytes: &mut [u8]) -> Result<Tag, Error> {
        self.0.encrypt_inout_detached(nonce, associated, bytes.into())
    }

    /// Decrypts `bytes` in place.
    ///
    /// # Errors
    /// Returns an error if `tag` does not authenticate `bytes` and `associated`.
    #[inline(never)]
    pub fn decrypt(
        &self,
        nonce: &XNonce,
        associated: &[u8],
        bytes: &mut [u8],
        tag: &Tag,
    ) -> Result<(), Error> {
        self.0.decrypt_inout_detached(nonce, associated, bytes.into(), tag)
    }
}
