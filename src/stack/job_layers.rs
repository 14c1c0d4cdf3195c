//! Compares the layers of a job with those of the programs.

use futures_util::stream::TryStreamExt;
use leasehold_composites::{check_further_layers, check_layers, check_needed_layers};
use leasehold_core::{
    Entry, Error, Result, Store,
    safety::{FOLDER, Frame, InternalFolder},
};

use super::{Stack, settings::LayerSettings};

impl Stack {
    /// Checks that this stack has the layers of the programs. Writes nothing.
    ///
    /// Call it in a job before it moves values. A store that cannot be opened is skipped.
    ///
    /// # Errors
    /// The errors of [`check_layers`]. Also [`InvalidInput`](crate::ErrorKind::InvalidInput) if the
    /// stack has the layer `verify`, and no value has passed it.
    pub async fn check_layers(&self) -> Result<()> {
        for stores in self.open_members_of_all().await {
            check_layers(&stores).await?;
        }
        Box::pin(self.check_verify_is_used()).await
    }

    /// Refuses an underlying store without a layer that its values need. They would look damaged.
    ///
    /// # Errors
    /// The errors of [`check_layers`].
    #[doc(hidden)]
    pub async fn check_needed_layers(&self) -> Result<()> {
        for stores in self.open_members_of_all().await {
            check_needed_layers(&stores).await?;
        }
        Ok(())
    }

    /// Refuses an underlying store with a layer that no program has used.
    ///
    /// Call it before a change of the stores, which would write their records through that layer.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) for such a store.
    #[doc(hidden)]
    pub async fn check_further_layers(&self) -> Result<()> {
        for store in self.open_members_of_all().await.concat() {
            check_further_layers(&store).await?;
        }
        Ok(())
    }

    /// Returns the underlying stores of each combined store, without those that do not open.
    async fn open_members_of_all(&self) -> Vec<Vec<Store>> {
        let mut all = Vec::new();
        // The inner stacks come first, so that an error names a single store.
        for stack in self.clone().without_writes().with_descendants().into_iter().rev() {
            let mut stores = Vec::new();
            for member in stack.source.members() {
                stores.extend(member.open_as_member().await.map(|opened| opened.store));
            }
            all.push(stores);
        }
        all
    }

    /// Refuses the layer `verify` of this stack file, if its store has only values without it.
    ///
    /// # Errors
    /// Also the error of a list.
    #[doc(hidden)]
    pub async fn check_verify_is_used(&self) -> Result<()> {
        if self.verify_position().is_some()
            && let Ok(stored) = self.below_all_layers().without_writes().open_as_member().await
        {
            self.check_verify_is_used_in(stored.store).await?;
        }
        Ok(())
    }

    /// Works like [`check_verify_is_used`](Self::check_verify_is_used) for the values in `stored`.
    ///
    /// The layer changes every value, so the values are evidence, and no record is needed. It also
    /// changes the records of locks and ids, which programs without it could no longer read.
    ///
    /// # Errors
    /// Also the error of a list.
    #[doc(hidden)]
    pub async fn check_verify_is_used_in(&self, stored: Store) -> Result<()> {
        let Some(position) = self.verify_position() else { return Ok(()) };
        let mut below = Self { layers: self.layers[..position].to_vec(), ..self.clone() };
        let is_namespace =
            |(_, layer): &&(usize, LayerSettings)| matches!(layer, LayerSettings::Namespace(_));
        below.layers.extend(self.layers[position..].iter().filter(is_namespace).cloned());
        let store = below.without_caches().open_over(stored).await?.store;
        // These records change often, so they spare most callers a search in many older values.
        let is_verified = |frame| frame == Frame::Verify;
        for folder in [InternalFolder::Locks, InternalFolder::Cluster] {
            if Frame::find(&store.namespace(folder.name())?, is_verified).await?.is_some() {
                return Ok(());
            }
        }
        // A crash can empty a file that had checksums. The keys of a cold store have a suffix, so
        // `atomic` and `encrypt` reject its values.
        let is_evidence = async |Entry { key, metadata, .. }| {
            !key.starts_with(FOLDER) && metadata.size > 0 && store.head(&key).await.is_ok()
        };
        if Frame::find_in_first(usize::MAX, &store, is_verified).await?.is_some()
            || !store.list("").stream().try_any(is_evidence).await?
        {
            return Ok(());
        }
        let message = "no program has written through the layer verify, so they may be unable to read it; use a \
                       stack file without that layer, or if all of them have it, create a new key with \
                       `leasehold put`, and retry";
        Err(Error::invalid_input(message).with_store(&store))
    }

    fn verify_position(&self) -> Option<usize> {
        self.layers.iter().position(|(_, layer)| matches!(layer, LayerSettings::Verify(_)))
    }
}
