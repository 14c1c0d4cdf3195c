//! The adapter of a route: sends each call to the store of its key.

use std::{fmt, future::ready, sync::Arc};

use futures_util::{future::join_all, stream::StreamExt};
use leasehold_core::{
    Backend, BatchOptions, Body, BoxFuture, BoxStream, Capabilities, Capability, ChangeStream, DeleteOptions,
    Entry, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Metadata, Operation, Outcome,
    PatternMap, ProcessRegistry, PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait,
    validate_batch,
};

use super::table::RoutingTable;
use crate::{merge_lists::merge_lists, reserved_keys::ReservedKeys, watch_all::watch_all};

#[derive(Debug)]
pub(crate) struct RouteAdapter(Arc<RoutingTable>);

impl RouteAdapter {
    pub(crate) fn new(
        stores: Vec<Arc<dyn StorageAdapter>>,
        patterns: PatternMap<usize>,
        reserved: ReservedKeys,
    ) -> Self {
        Self(Arc::new(RoutingTable { stores, patterns, reserved }))
    }
}

impl fmt::Display for RouteAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (pattern, index) in self.0.patterns.iter() {
            write!(f, "{pattern} in {}, ", self.0.stores[*index])?;
        }
        write!(f, "other keys in {}", self.0.stores[0])
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for RouteAdapter {
    leasehold_core::forward_calls!([list_level] to None);

    fn capabilities(&self) -> Capabilities {
        let all = self.0.stores.iter().map(|store| store.capabilities());
        let common = all.reduce(Capabilities::intersection).expect("a route has a default store");
        common.weakened("a route to several stores", [Capability::AtomicBatch])
    }

    fn backend_of(&self, key: &Key) -> Backend {
        self.0.stores[self.0.index(key)].backend_of(key)
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.0.store(key)?.head(key).await
    }

    // Without `async`, the call needs no allocation of its own.
    fn get<'a, 'b, 'c>(&'a self, key: &'b Key, options: GetOptions) -> BoxFuture<'c, Result<GetResult>>
    where
        'a: 'c,
        'b: 'c,
        Self: 'c,
    {
        match self.0.store(key) {
            Ok(store) => store.get(key, options),
            Err(error) => Box::pin(ready(Err(error))),
        }
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.0.store(key)?.put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.0.store(key)?.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let lists = self.0.indexes(&options.prefix).into_iter().map(|index| {
            let (table, prefix) = (self.0.clone(), options.prefix.clone());
            let is_listed = move |entry: &Result<Entry>| match entry {
                Ok(entry) => table.is_listed(&prefix, &entry.key, index),
                Err(_) => true,
            };
            let entries = self.0.stores[index].list(options.clone());
            entries.filter(move |entry| ready(is_listed(entry))).boxed()
        });
        merge_lists(lists.collect())
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.0.store(key)?.increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        if let Some(rejected) = validate_batch(&self.capabilities(), &operations, options) {
            return rejected;
        }
        let mut results: Vec<Option<Result<Outcome>>> = Vec::with_capacity(operations.len());
        // The operations of each store, and their positions in the batch.
        let mut parts: Vec<(Vec<Operation>, Vec<usize>)> =
            self.0.stores.iter().map(|_| Default::default()).collect();
        for (position, operation) in operations.into_iter().enumerate() {
            let refused = self.0.reserved.check(operation.key()).err();
            results.push(refused.map(|error| Err(error.with_context("batch", operation.key()))));
            if results[position].is_none() {
                let (part, positions) = &mut parts[self.0.index(operation.key())];
                part.push(operation);
                positions.push(position);
            }
        }
        let used = self.0.stores.iter().zip(parts).filter(|(_, (part, _))| !part.is_empty());
        let finished =
            used.map(async |(store, (part, positions))| (store.batch(part, options).await, positions));
        for (outcomes, positions) in join_all(finished).await {
            for (outcome, position) in outcomes.into_iter().zip(positions) {
                results[position] = Some(outcome);
            }
        }
        let missing =
            || Err(Error::new(ErrorKind::Unexpected, "a store returned too few results").indeterminate());
        results.into_iter().map(|result| result.unwrap_or_else(missing)).collect()
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn flush(&self) -> Result<()> {
        join_all(self.0.stores.iter().map(|store| store.flush())).await.into_iter().collect()
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        let indexes = match scope {
            WatchScope::Key(key) => vec![self.0.index(key)],
            WatchScope::Prefix(prefix) => self.0.indexes(prefix),
        };
        watch_all(indexes.into_iter().map(|index| &*self.0.stores[index]), scope).await
    }

    /// Returns the registry of the first store that has one.
    ///
    /// Any registry reports only processes as ended that have ended. All processes use the same
    /// one, because they have the same stores in the same order.
    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        self.0.stores.iter().find_map(|store| store.process_registry())
    }
}
