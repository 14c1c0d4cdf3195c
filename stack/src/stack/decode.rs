//! Reads a value that was found below the layers of a stack.

use futures_util::stream::TryStreamExt;
use leasehold_core::{Body, Error, Key, Result, Store};
use leasehold_memory::Memory;

use super::{Stack, open::CHANGING_LAYERS, settings::LayerSettings};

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
        if self.changing_layers().iter().all(|name| *name == "namespace") {
            return Ok(stored);
        }
        let below = Store::new(Memory::new());
        below.put(key, stored).await?;
        let store = self.add_changing_layers(below).await?;
        // A namespace gives the value another key.
        let outside = || Error::invalid_input(format!("{key:?} is in another namespace; use its stack file"));
        let entry = store.list("").all().stream().try_next().await?.ok_or_else(outside)?;
        Ok(store.get(&entry.key).await?.ok_or_else(outside)?.body)
    }

    /// Returns `true` if the layers of this stack read all that those of `other` can have written.
    pub(super) async fn can_decode(&self, other: &Self) -> Result<bool> {
        let below = Store::new(Memory::new());
        other.add_changing_layers(below.clone()).await?.put("probe", "value").await?;
        let is_read = match self.add_changing_layers(below).await?.get("probe").await {
            Ok(Some(object)) => object.bytes().await.is_ok(),
            _ => false,
        };
        Ok(is_read && other.key_ids().all(|needed| self.key_ids().any(|id| id == needed)))
    }

    fn key_ids(&self) -> impl Iterator<Item = &str> {
        let keys = self.layers.iter().flat_map(|(_, layer)| match layer {
            LayerSettings::Encrypt(settings) => &settings.keys[..],
            _ => &[],
        });
        keys.map(|key| &*key.id)
    }

    async fn add_changing_layers(&self, mut store: Store) -> Result<Store> {
        for (_, layer) in &self.layers {
            if CHANGING_LAYERS.contains(&layer.name()) {
                store = layer.build().await?(store);
            }
        }
        Ok(store)
    }
}
