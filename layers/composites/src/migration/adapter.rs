//! The adapter of a migration.

use std::{fmt, future::ready, sync::Arc};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{
    Backoff, BatchOptions, Body, BoxStream, Capabilities, Capability, DeleteOptions, Entry, GetOptions,
    GetResult, Key, Limits, ListOptions, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter,
    Version, async_trait, batch_by_key, forward_calls, increment_with_cas, pair_lists,
};

use super::stores::Stores;
use crate::{
    overlay::{EntryPair, Overlay},
    reserved_attributes::ATTRIBUTE_BYTES,
};

/// The number of requests that a batch or a list sends at the same time.
const MAX_CONCURRENT_REQUESTS: usize = 16;
/// The number of entries of a list that are checked together.
const MAX_GROUP: usize = 1_000;

#[derive(Debug)]
pub(super) struct MigrationAdapter(pub(super) Arc<Stores>);

impl fmt::Display for MigrationAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} replacing {}", self.0.overlay.new, self.0.overlay.old)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for MigrationAdapter {
    forward_calls!([list_level] to None);
    forward_calls!([flush, watch, process_registry, backend_of] to self.0.overlay.new);

    fn capabilities(&self) -> Capabilities {
        let (old, new) = (self.0.overlay.old.capabilities(), self.0.overlay.new.capabilities());
        let limits = new.limits();
        let max_attributes_bytes = limits.max_attributes_bytes.saturating_sub(ATTRIBUTE_BYTES);
        let mut capabilities = new
            .with_inode(None, None)
            .with_adding_by_swap()
            .with_encoding(new.encoding().beside(old.encoding()))
            .with_limits(Limits { max_attributes_bytes, ..limits })
            .weakened("a migration", [Capability::AtomicBatch]);
        for capability in [Capability::Durable, Capability::ExactListSizes] {
            if !old.supports(capability) {
                capabilities = capabilities.weakened("the old store of a migration", [capability]);
            }
        }
        capabilities
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.0.reserved.check(key)?;
        self.0.overlay.head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.0.reserved.check(key)?;
        self.0.overlay.get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.0.reserved.check(key)?;
        self.0
            .overlay
            .attributes
            .check(&options.attributes)
            .map_err(|error| error.with_context("put", key))?;
        self.0.overlay.put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.0.reserved.check(key)?;
        self.0.overlay.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let (stores, prefix) = (self.0.clone(), options.prefix.clone());
        let is_visible = move |entry: &Result<Entry>| match entry {
            Ok(entry) => !stores.reserved.hides(&entry.key, &prefix),
            Err(_) => true,
        };
        let list = |store: &Arc<dyn StorageAdapter>| {
            let is_visible = is_visible.clone();
            store.list(options.clone()).filter(move |entry| ready(is_visible(entry))).boxed()
        };
        let overlay = &self.0.overlay;
        let old = if overlay.may_use_old() { list(&overlay.old) } else { stream::empty().boxed() };
        let pairs = pair_lists(old, list(&overlay.new));
        // All requests of a group finish before its first entry is returned. Otherwise requests
        // would time out while the caller processes an entry and does not poll the stream.
        let stores = self.0.clone();
        let groups = pairs.chunks(MAX_GROUP).then(move |group| {
            let stores = stores.clone();
            async move { visible_entries(&stores.overlay, group).await }
        });
        groups.flat_map(stream::iter).boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.0.reserved.check(key)?;
        // The new store would keep the attribute that makes the version of the old value valid.
        increment_with_cas(self, key, delta, &Backoff::default(), &self.0.overlay.environment).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        batch_by_key(self, operations, options, MAX_CONCURRENT_REQUESTS).await
    }

    fn accepts_conditions(&self) -> bool {
        false
    }
}

/// Returns the entries that callers see for a group of keys.
async fn visible_entries(overlay: &Overlay, group: Vec<Result<EntryPair>>) -> Vec<Result<Entry>> {
    let is_only_in_old = |pair: &Result<EntryPair>| matches!(pair, Ok((Some(_), None)));
    let uses_old = match group.iter().any(is_only_in_old) {
        true => overlay.uses_old().await,
        false => Ok(false),
    };
    let uses_old = match uses_old {
        Ok(uses_old) => uses_old,
        Err(error) => return vec![Err(error)],
    };
    let visible = |pair: Result<EntryPair>| async move {
        match pair {
            Ok(pair) => overlay.visible_entry(pair, uses_old).await.transpose(),
            Err(error) => Some(Err(error)),
        }
    };
    let entries = stream::iter(group).map(visible).buffered(MAX_CONCURRENT_REQUESTS);
    entries.filter_map(ready).collect().await
}
