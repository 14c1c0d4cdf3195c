//! Reads a value that was found below the layers of a stack.

use futures_util::stream::TryStreamExt;
use leasehold_core::{Body, Error, Key, Result, Store};
use leasehold_memory::Memory;

use super::{Stack, open::CHANGING_LAYERS};

impl Stack {
    /// Returns the content that a read would return if the store below the layers had `stored` at
    /// `key`.
    ///
    /// Use it for values that a combined store keeps aside, such as those of a conflict. It
    /// reverses the layers `compress`, `encrypt` and `verify` of this stack, but not `atomic`, and
    /// not the layers of its underlying stores.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `key` is outside of the
    ///   namespace of the stack.
    /// - The errors of the layers, for example for an unknown encryption key.
    ///
    /// # Cost
    /// With one of these layers, the whole value is in memory.
    pub async fn decode(&self, key: &Key, stored: Body) -> Result<Body> {
        let layers = self.layers.iter().filter(|(_, layer)| CHANGING_LAYERS.contains(&layer.name()));
        if layers.clone().all(|(_, layer)| layer.name() == "namespace") {
            return Ok(stored);
        }
        let mut store = Store::new(Memory::new());
        store.put(key, stored).await?;
        for (_, layer) in layers {
            store = layer.build().await?(store);
        }
        // A namespace gives the value another key.
        let outside = || Error::invalid_input(format!("{key:?} is in another namespace; use its stack file"));
        let entry = store.list("").stream().try_next().await?.ok_or_else(outside)?;
        Ok(store.get(&entry.key).await?.ok_or_else(outside)?.body)
    }
}
