//! Finds a stack file that has the layers of its values in another order.
//!
//! Except `encrypt`, a layer passes on the values that it does not recognise. So such a stack reads
//! values in their stored form, and writes values that the programs cannot decode.

use std::future::ready;

use futures_util::stream::{StreamExt, TryStreamExt};
use leasehold_core::{
    Bytes, Entry, Error, ErrorKind, Key, Result, Store,
    safety::{Encoding, Frame, InternalFolder},
};

use super::Stack;

/// The number of values among which one that looks damaged is searched.
const MAX_SAMPLED_VALUES: usize = 100;

impl Stack {
    /// Refuses this stack if a sample of its values has passed its layers in another order.
    ///
    /// A store that cannot be read is accepted, because the caller reports its error.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) for such a value.
    #[doc(hidden)]
    pub async fn check_order_of_layers(&self) -> Result<()> {
        let names = self.layers.iter().map(|(_, layer)| layer.name());
        if names.filter(|name| matches!(*name, "atomic" | "compress" | "encrypt" | "verify")).count() < 2 {
            return Ok(());
        }
        let Ok(Some((key, layer))) = Box::pin(self.find_misplaced()).await else { return Ok(()) };
        Err(Error::invalid_input(format!(
            "{key:?} has passed the layer {layer} at another position than it has in this stack file, so nothing was \
             written; use the order of the programs, or a new store"
        )))
    }

    async fn find_misplaced(&self) -> Result<Option<(Key, Frame)>> {
        let stack = self.clone().without_writes();
        let store = stack.open_as_member().await?.store;
        let is_own = |frame: Frame| frame.key().is_none() && Encoding::of(&store).has(frame);
        if let Some(found) = Frame::find(&store, is_own).await? {
            return Ok(Some(found));
        }
        // If `atomic` is too high, values look damaged instead.
        let Some(atomic) = stack.layers.iter().position(|(_, layer)| layer.name() == "atomic") else {
            return Ok(None);
        };
        let values =
            store.list("").stream().try_filter(|entry| ready(InternalFolder::of(&entry.key).is_none()));
        let mut entries = values.take(MAX_SAMPLED_VALUES);
        while let Some(Entry { key, .. }) = entries.try_next().await? {
            if !read(&store, &key).await.is_err_and(|error| error.kind() == ErrorKind::Corrupt) {
                continue;
            }
            for position in 0..atomic {
                let mut other = stack.clone();
                other.layers[position..=atomic].rotate_right(1);
                let reordered = async { read(&other.open_as_member().await?.store, &key).await };
                if reordered.await.is_ok_and(|content| Frame::of(&content).is_none()) {
                    return Ok(Some((key, Frame::Atomic)));
                }
            }
            break;
        }
        Ok(None)
    }
}

async fn read(store: &Store, key: &Key) -> Result<Bytes> {
    let object = store.get(key).range(0..Frame::START_BYTES).await?;
    object.ok_or_else(|| Error::conflict("the value was deleted"))?.bytes().await
}
