//! Finds damage that only the layers above a mirror can see.

use std::{fmt, sync::Arc};

use leasehold_core::{Error, ErrorKind, Key, Result, Store, safety::MissingKey};

use crate::same_value::read_digest;

/// The layers through which programs read a mirror, such as `Verify` or `Encrypt`.
#[derive(Clone)]
pub(crate) struct LayersAbove {
    /// The text that these layers put before each key.
    prefix: String,
    add: Arc<dyn Fn(Store) -> Result<Store> + Send + Sync>,
}

impl LayersAbove {
    pub(crate) fn new(prefix: &str, add: impl Fn(Store) -> Result<Store> + Send + Sync + 'static) -> Self {
        Self { prefix: prefix.to_owned(), add: Arc::new(add) }
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns `store` with these layers, and the name of `key` there.
    ///
    /// Returns `None` if the key is outside of their namespace.
    pub(crate) fn apply(&self, store: &Store, key: &str) -> Result<Option<(Store, Key)>> {
        let key = key.strip_prefix(&*self.prefix).and_then(|key| Key::from_stored(key).ok());
        key.map(|key| Ok(((self.add)(store.clone())?, key))).transpose()
    }

    /// Reads `key` in the primary or in a replica. Returns `true` if the layers reject its value.
    ///
    /// A wrong encryption key has the same result. So it is no evidence for a deletion.
    pub(crate) async fn reject(&self, store: &Store, key: &Key) -> Result<bool> {
        // A missing key is no rejection, because a program can have a newer one than this process.
        Ok(self.read_error(store, key).await?.is_some_and(|error| error.kind() == ErrorKind::Corrupt))
    }

    /// Returns the error of a value that is damaged or needs another key, and `None` otherwise.
    pub(crate) async fn read_error(&self, store: &Store, key: &Key) -> Result<Option<Error>> {
        let Some((store, key)) = self.apply(store, key)? else { return Ok(None) };
        match read_digest(&**store.adapter(), &key).await {
            Err(error) if error.kind() == ErrorKind::Corrupt || MissingKey::of(&error).is_some() => {
                Ok(Some(error))
            }
            read => read.map(|_| None),
        }
    }
}

impl fmt::Debug for LayersAbove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LayersAbove").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}
