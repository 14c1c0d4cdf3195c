//! The adapter of a partitioned store: sends each call to the store of its partition.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::join_all;
use leasehold_core::{
    Backoff, BatchOptions, Body, BoxStream, Capabilities, Capability, ChangeStream, DeleteOptions, Entry,
    Error, ErrorKind, GetOptions, GetResult, Key, Limits, ListOptions, Metadata, Operation, Outcome,
    Precondition, ProcessRegistry, PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait,
    batch_by_key, increment_with_cas,
};

use super::{
    leased_table::{LeasedTable, Placement, TableReader},
    list::list_partitions,
    table::is_pinned,
};
use crate::{
    reserved_attributes::{ATTRIBUTE_BYTES, ReservedAttributes},
    reserved_keys::ReservedKeys,
    watch_all::watch_all,
};

/// The number of requests that a batch sends at the same time.
const MAX_CONCURRENT_REQUESTS: usize = 16;
/// The number of times that a read starts over because its partition was moved.
const MAX_READS: usize = 16;
/// How long a write waits for the partition to accept writes again.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// The time between two attempts of a waiting write.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct PartitionedAdapter {
    pub(super) tables: Arc<TableReader>,
    pub(super) reserved: ReservedKeys,
    pub(super) attributes: ReservedAttributes,
}

impl PartitionedAdapter {
    /// Returns the stores of a key, as soon as they accept writes.
    async fn open_for_write(
        &self,
        key: &Key,
        is_conditional: bool,
    ) -> Result<(Arc<LeasedTable>, Arc<Placement>)> {
        self.reserved.check(key)?;
        let clock = &self.tables.environment().clock;
        let start = clock.monotonic();
        loop {
            let table = self.tables.current().await?;
            let placement = table.placement(key).clone();
            if placement.accepts_writes() {
                if is_conditional && placement.source().is_some() {
                    Box::pin(placement.settle(key)).await?;
                }
                return Ok((table, placement));
            }
            if clock.monotonic().saturating_sub(start) > MAX_WAIT {
                let message = "the partition of this key is being moved, and accepts no writes; retry";
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
            clock.sleep(RETRY_INTERVAL).await;
            self.tables.read().await?;
        }
    }

    /// Returns the result of a write, or an error with an unknown outcome if the partition was
    /// moved during the call.
    async fn confirm_write<T>(&self, table: &LeasedTable, result: Result<T>) -> Result<T> {
        match self.tables.confirm(table).await {
            Ok(true) => result,
            _ => {
                let message = "the partition of this key was moved during the call; read the value to find out \
                               whether it was written";
                Err(Error::new(ErrorKind::Unavailable, message).indeterminate())
            }
        }
    }
}

impl fmt::Display for PartitionedAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stores: Vec<_> = self.tables.stores.iter().map(ToString::to_string).collect();
        write!(f, "partitions in {}", stores.join(", "))
    }
}

fn too_many_moves(operation: &'static str, key: &Key) -> Error {
    let message = "the partition of this key was moved during each attempt to read it; retry";
    Error::new(ErrorKind::Unavailable, message).with_context(operation, key)
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for PartitionedAdapter {
    leasehold_core::forward_calls!([list_level] to None);
    leasehold_core::forward_calls!([backend_of] to None);

    fn capabilities(&self) -> Capabilities {
        let all = self.tables.stores.iter().map(|store| store.adapter().capabilities());
        let common = all.reduce(Capabilities::intersection).expect("there is a first store");
        let limits = common.limits();
        let max_attributes_bytes = limits.max_attributes_bytes.saturating_sub(ATTRIBUTE_BYTES);
        common
            .with_adding_by_swap()
            .with_limits(Limits { max_attributes_bytes, ..limits })
            .weakened("a partitioned store", [Capability::AtomicBatch])
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.reserved.check(key)?;
        for _ in 0..MAX_READS {
            let table = self.tables.last_read();
            let placement = table.placement(key);
            if placement.source().is_some() {
                let head = |placement: Arc<Placement>| async move { placement.overlay.head(key).await };
                let Some(metadata) = Box::pin(self.tables.read_moving(key, head)).await? else { continue };
                return Ok(metadata);
            }
            let result = placement.overlay.head(key).await;
            if self.tables.confirm_read(&table).await? {
                return result;
            }
        }
        Err(too_many_moves("head", key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.reserved.check(key)?;
        for _ in 0..MAX_READS {
            let table = self.tables.last_read();
            let (placement, options) = (table.placement(key), options.clone());
            if placement.source().is_some() {
                let get =
                    |placement: Arc<Placement>| async move { placement.overlay.get(key, options).await };
                let Some(result) = Box::pin(self.tables.read_moving(key, get)).await? else { continue };
                return Ok(result);
            }
            let result = placement.overlay.get(key, options).await;
            if self.tables.confirm_read(&table).await? {
                return result;
            }
        }
        Err(too_many_moves("get", key))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.attributes.check(&options.attributes).map_err(|error| error.with_context("put", key))?;
        let (table, placement) = self.open_for_write(key, options.precondition != Precondition::None).await?;
        let result = placement.overlay.put(key, body, options).await;
        self.confirm_write(&table, result).await.map_err(|error| error.with_context("put", key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let (table, placement) = self.open_for_write(key, options.if_match.is_some()).await?;
        let result = placement.overlay.delete(key, options).await;
        self.confirm_write(&table, result).await.map_err(|error| error.with_context("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        list_partitions(self.tables.clone(), self.reserved.clone(), options)
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        // The store would keep the attribute that makes the version of a moved value valid.
        increment_with_cas(self, key, delta, &Backoff::default(), self.tables.environment()).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        batch_by_key(self, operations, options, MAX_CONCURRENT_REQUESTS).await
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn flush(&self) -> Result<()> {
        join_all(self.tables.stores.iter().map(|store| store.flush())).await.into_iter().collect()
    }

    /// A partition can move at any time. So this watches all stores, except for keys that never
    /// move.
    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        let stores = match scope {
            WatchScope::Key(key) if is_pinned(key) => &self.tables.stores[..1],
            _ => &self.tables.stores,
        };
        watch_all(stores.iter().map(|store| &**store.adapter()), scope).await
    }

    /// Locks and leases are in the first store.
    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        self.tables.stores[0].adapter().process_registry()
    }
}
