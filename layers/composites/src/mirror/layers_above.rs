//! Finds damage that only the layers above a mirror can see.

use std::{fmt, sync::Arc};

use leasehold_core::{ErrorKind, Key, Result, Store, safety::MissingKey};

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

    /// Reads `key` in the primary or in a replica. Returns `true` if the layers reject its value.
    ///
    /// A wrong encryption key has the same result. So it is no evidence for a deletion.
    pub(super) async fn reject(&self, store: &Store, key: &Key) -> Result<bool> {
        let Some(key) = key.strip_prefix(&*self.prefix).and_then(|key| Key::from_stored(key).ok()) else {
            return Ok(false);
        };
        let store = (self.add)(store.clone())?;
        match read_digest(&**store.adapter(), &key).await {
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(true),
            // A program can have a newer key than this process.
            Err(error) if MissingKey::of(&error).is_some() => Ok(false),
            read => read.map(|_| false),
        }
    }
}

impl fmt::Debug for LayersAbove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LayersAbove").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}
