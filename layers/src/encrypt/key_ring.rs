//! The encryption keys and their ids.

use std::{fmt, sync::Arc};

use leasehold_cipher::XChaCha20Poly1305;
use leasehold_core::{
    Error, Result,
    safety::{KeyId, MissingKey},
};
use zeroize::Zeroizing;

use super::chunks::fingerprint_nonce;
use crate::frame::corrupt_frame;

/// Encryption keys with their ids. The first key encrypts, and all of them decrypt.
///
/// An id consists of 1 to 16 ASCII letters, digits, `-`, `_` and `.`. It is stored in plain text in
/// every value.
///
/// Keys never appear in debug output or error messages. They are erased from memory when the last
/// clone is dropped.
#[derive(Clone)]
pub struct KeyRing(Arc<Vec<NamedKey>>);

#[derive(Clone)]
struct NamedKey {
    id: KeyId,
    /// Boxed, so that a growing vector does not leave copies of the key in memory.
    cipher: Box<XChaCha20Poly1305>,
}

impl KeyRing {
    /// The length of the longest id in bytes.
    pub const MAX_ID_BYTES: usize = KeyId::MAX_BYTES;

    /// Creates a ring with one key of 32 random bytes.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `id` is not valid.
    pub fn new(id: &str, key: [u8; 32]) -> Result<Self> {
        Self(Arc::default()).with_key(id, key)
    }

    /// Adds a key that is only used to decrypt.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `id` is not valid or
    /// already in the ring.
    pub fn with_key(mut self, id: &str, key: [u8; 32]) -> Result<Self> {
        let key = Zeroizing::new(key);
        let Some(id) = KeyId::new(id) else {
            return Err(Error::invalid_input(format!(
                "{id:?} is not a valid key id; use 1 to {} ASCII letters, digits, \"-\", \"_\" and \".\"",
                Self::MAX_ID_BYTES
            )));
        };
        if self.0.iter().any(|key| key.id == id) {
            return Err(Error::invalid_input(format!(
                "key id {id:?} is already in the ring; use a different id"
            )));
        }
        let cipher = Box::new(XChaCha20Poly1305::new(&key));
        Arc::make_mut(&mut self.0).push(NamedKey { id, cipher });
        Ok(self)
    }

    /// Returns the ids. The first is that of the key that encrypts.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|key| key.id.as_str())
    }

    /// Returns a text that distinguishes keys with the same `id`, or `None` for an unknown id.
    ///
    /// It is eight encrypted zeros, so it reveals no more than any value with a known content.
    #[doc(hidden)]
    pub fn fingerprint(&self, id: &str) -> Option<String> {
        let (key, mut bytes) = (self.0.iter().find(|key| key.id.as_str() == id)?, [0; 8]);
        key.cipher.encrypt(&fingerprint_nonce(), &[], &mut bytes).ok()?;
        Some(format!("{:016x}", u64::from_be_bytes(bytes)))
    }

    /// Returns the id of the key that encrypts.
    pub(super) fn first_id(&self) -> KeyId {
        self.0[0].id
    }

    /// Returns the cipher that encrypts. A ring always has one.
    pub(super) fn first(&self) -> Cipher {
        Cipher { keys: self.clone(), position: 0 }
    }

    /// Returns the cipher for the key id in a frame.
    pub(super) fn cipher(&self, id: &[u8], length: u8) -> Result<Cipher> {
        let id = id.get(..usize::from(length)).and_then(|id| KeyId::new(str::from_utf8(id).ok()?));
        let id = id.ok_or_else(|| corrupt_frame("its key id is not valid"))?;
        let position =
            self.0.iter().position(|key| key.id == id).ok_or_else(|| MissingKey(id).into_error())?;
        Ok(Cipher { keys: self.clone(), position })
    }
}

impl fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyRing(")?;
        f.debug_list().entries(self.ids()).finish()?;
        f.write_str(")")
    }
}

/// A reference to one key of a ring.
#[derive(Clone)]
pub(super) struct Cipher {
    keys: KeyRing,
    position: usize,
}

impl Cipher {
    pub(super) fn get(&self) -> &XChaCha20Poly1305 {
        &self.keys.0[self.position].cipher
    }

    pub(super) fn id(&self) -> &str {
        self.keys.0[self.position].id.as_str()
    }
}
