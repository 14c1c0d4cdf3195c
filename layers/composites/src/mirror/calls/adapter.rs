//! The adapter of a mirror: writes to the primary, and remembers which keys must be copied.

use std::{fmt, future::ready, sync::Arc};

use futures_util::{
    future::{join_all, try_join_all},
    stream::{self, StreamExt},
};
use leasehold_core::{
    BatchOptions, Body, BoxFuture, BoxStream, Capabilities, Capability, ChangeStream, DeleteOptions, Entry,
    Environment, Error, ErrorKind, GetOptions, GetResult, Key, Limits, ListOptions, Metadata, Operation,
    Outcome, Precondition, PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait,
    batch_by_key, forward_calls, safety::InternalFolder,
};

use super::{own_write::OwnWrite, quorum::copy_to_quorum, read_order::ReadOrder, read_replica::ReadRequest};
use crate::{
    mirror::{replica::write_once::is_write_once, replication::task::ReplicationTask},
    reserved_attributes::{ATTRIBUTE_BYTES, ReservedAttributes},
    reserved_keys::{FOLDER, ReservedKeys},
    scan::MAX_CONCURRENT_KEYS,
};

pub(crate) struct MirrorAdapter {
    pub(crate) primary: Arc<dyn StorageAdapter>,
    pub(crate) replicas: Arc<[ReplicationTask]>,
    pub(crate) reserved: ReservedKeys,
    pub(crate) attributes: ReservedAttributes,
    /// The order in which reads ask the primary and the replicas. `None` if they ask only the
    /// primary.
    pub(crate) reads: Option<Arc<ReadOrder>>,
    /// Whether the primary is a region, whose other processes read replicas in any case.
    pub(crate) is_region: bool,
    /// The number of replicas for which a write waits.
    pub(crate) quorum: usize,
    pub(crate) environment: Environment,
}

/// The keys of a write. They are copied soon when this is dropped, also if the caller drops the
/// future of the write.
struct WrittenKeys<'a> {
    keys: &'a [(Key, OwnWrite)],
    replicas: &'a [ReplicationTask],
    /// Whether the primary has acknowledged the writes of all keys.
    is_acknowledged: bool,
}

impl Drop for WrittenKeys<'_> {
    fn drop(&mut self) {
        for replica in self.replicas {
            for (key, write) in self.keys {
                replica.copy_soon(key, self.is_acknowledged.then_some(*write));
            }
        }
    }
}

impl MirrorAdapter {
    /// Runs a write of `key` in the primary, and then updates the replicas.
    async fn write<'a, T>(
        &self,
        key: &Key,
        condition: Precondition,
        call: impl FnOnce() -> BoxFuture<'a, Result<T>>,
    ) -> Result<T> {
        self.check_may_write().await?;
        let keys = [self.prepare(key.clone(), condition == Precondition::Absent).await];
        let mut written = WrittenKeys { keys: &keys, replicas: &self.replicas, is_acknowledged: false };
        let result = call().await;
        written.is_acknowledged = result.is_ok();
        if let Err(error) = &result
            && !error.is_indeterminate()
        {
            written.keys = &[];
            // The caller reads the key again, and must not find the same outdated copy.
            if let Some(order) = self.reads.as_ref().filter(|_| error.is_conflict()) {
                Box::pin(order.refresh_after_conflict(key, &condition)).await;
            }
        }
        if self.quorum > 0 && result.is_ok() {
            self.copy_now(&keys[0]).await?;
            written.keys = &[];
        }
        result
    }

    /// Refuses a write that would wait for a replica which has refused this primary.
    ///
    /// The caller would take the unknown outcome for an outage, and wait for its end.
    async fn check_may_write(&self) -> Result<()> {
        let mut spare = self.replicas.len() - self.quorum;
        for ReplicationTask { replica, .. } in self.replicas.iter().filter(|_| self.quorum > 0) {
            if let Err(refusal) = Box::pin(replica.gate.check_is_not_refused(&replica.link)).await {
                spare = spare.checked_sub(1).ok_or(refusal)?;
            }
        }
        Ok(())
    }

    async fn prepare(&self, key: Key, if_absent: bool) -> (Key, OwnWrite) {
        let write = OwnWrite::before(&*self.primary, &key, if_absent, &*self.environment.clock).await;
        (key, write)
    }

    /// Copies `key` to all replicas, and waits for the quorum.
    async fn copy_now(&self, (key, write): &(Key, OwnWrite)) -> Result<()> {
        copy_to_quorum(&self.replicas, self.quorum, key, |_| Some(*write)).await.map_err(
            |(replica, error)| {
                let message =
                    format!("stored in the primary, but not yet in the replica {replica}; do not retry it");
                Error::new(ErrorKind::Unavailable, message).with_source(error).indeterminate()
            },
        )
    }

    /// Returns `true` if `key` is a record of Leasehold whose last write may lack its quorum.
    ///
    /// The writer of such a record resolves an unknown outcome with a read. If that read returned
    /// the value, the writer would acknowledge a message or an id that only the primary has.
    fn is_unconfirmed(&self, key: &Key) -> bool {
        let (due, spare) =
            (self.replicas.iter().map(|task| &task.replica.due), self.replicas.len() - self.quorum);
        self.quorum > 0
            && due.clone().any(|due| due.remembers(key))
            // After a long outage, a replica also lacks keys that are not remembered.
            && due.filter(|due| due.contains(key)).count() > spare
            && InternalFolder::of(key).is_some()
    }

    /// Copies an [unconfirmed](Self::is_unconfirmed) key to a quorum of the replicas.
    async fn confirm(&self, key: &Key) -> Result<()> {
        let copied = copy_to_quorum(&self.replicas, self.quorum, key, |replica| replica.due.own_write(key));
        copied.await.map_err(|(replica, error)| {
            let message = format!("the last write is not yet in the replica {replica}; check that replica");
            Error::new(ErrorKind::Unavailable, message).with_source(error).with_context("get", key)
        })
    }

    fn read<'a>(&'a self, key: &'a Key, options: GetOptions) -> BoxFuture<'a, Result<GetResult>> {
        match &self.reads {
            None => self.primary.get(key, options),
            Some(order) if options.is_latest => Box::pin(order.read_latest(key, options)),
            Some(order) => Box::pin(order.read(key, ReadRequest::Get(options))),
        }
    }

    /// Tries once to copy the keys that are due in one replica.
    async fn flush_replica(&self, task @ ReplicationTask { replica, .. }: &ReplicationTask) {
        let keys = stream::iter(if task.catch_up().await { Vec::new() } else { replica.due.untried() });
        let keys = keys.map(async |(key, own_write)| {
            let is_copied = replica.copy_key(&key, own_write).await.is_ok();
            // The value can be visible while the write of the background task is in flight. A
            // nested mirror would not flush it yet.
            if is_copied && self.reserved.folder() != FOLDER {
                replica.due.wait_until_unclaimed(&key).await;
            }
        });
        keys.buffer_unordered(MAX_CONCURRENT_KEYS).collect::<()>().await;
        // The replica can be a mirror itself, which copies in the background, too.
        if replica.gate.is_open() {
            _ = replica.store.flush().await;
        }
    }

    fn check(&self, operation: &Operation) -> Result<()> {
        self.reserved.check(operation.key())?;
        match operation {
            Operation::Put(_, _, options) => self.attributes.check(&options.attributes),
            _ => Ok(()),
        }
    }
}

impl fmt::Debug for MirrorAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let replicas: Vec<_> = self.replicas.iter().map(|task| &task.replica.store).collect();
        f.debug_struct("Mirror")
            .field("primary", &self.primary)
            .field("replicas", &replicas)
            .finish_non_exhaustive()
    }
}

impl fmt::Display for MirrorAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with copies in ", self.primary)?;
        for (index, task) in self.replicas.iter().enumerate() {
            write!(f, "{}{}", if index == 0 { "" } else { ", " }, task.replica)?;
        }
        Ok(())
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for MirrorAdapter {
    forward_calls!([list_level] to None);
    forward_calls!([accepts_conditions, process_registry, backend_of] to self.primary);

    fn capabilities(&self) -> Capabilities {
        let primary = self.primary.capabilities();
        let limits = primary.limits();
        let max_attributes_bytes = limits.max_attributes_bytes.saturating_sub(ATTRIBUTE_BYTES);
        let mirror = primary.with_limits(Limits { max_attributes_bytes, ..limits });
        let layer =
            if self.is_region { "a store in several regions" } else { "a mirror that reads from replicas" };
        match self.reads {
            None if !self.is_region => mirror,
            _ => mirror.relaxed(layer, [Capability::Linearizable]).weakened(layer, [Capability::Watch]),
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.reserved.check(key)?;
        if self.is_unconfirmed(key) {
            Box::pin(self.confirm(key)).await?;
        }
        match &self.reads {
            None => self.primary.head(key).await,
            Some(order) => {
                let result = order.read(key, ReadRequest::Head).await?;
                Ok(result.found().map(|object| object.metadata))
            }
        }
    }

    // Without `async`, a read in the primary needs no allocation of its own.
    fn get<'a, 'b, 'c>(&'a self, key: &'b Key, options: GetOptions) -> BoxFuture<'c, Result<GetResult>>
    where
        'a: 'c,
        'b: 'c,
        Self: 'c,
    {
        match self.reserved.check(key) {
            Err(error) => Box::pin(ready(Err(error))),
            Ok(()) if self.is_unconfirmed(key) => Box::pin(async move {
                self.confirm(key).await?;
                self.read(key, options).await
            }),
            Ok(()) => self.read(key, options),
        }
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.reserved.check(key)?;
        self.attributes.check(&options.attributes).map_err(|error| error.with_context("put", key))?;
        if is_write_once(key) {
            Box::pin(try_join_all(self.replicas.iter().map(|task| task.replica.check_follows_primary())))
                .await?;
        }
        self.write(key, options.precondition.clone(), || self.primary.put(key, body, options)).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.reserved.check(key)?;
        let condition = options.if_match.clone().map_or(Precondition::None, Precondition::Matches);
        self.write(key, condition, || self.primary.delete(key, options)).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let (reserved, prefix) = (self.reserved.clone(), options.prefix.clone());
        let is_listed = move |entry: &Result<Entry>| match entry {
            Ok(entry) => !reserved.hides(&entry.key, &prefix),
            Err(_) => true,
        };
        let entries = match self.reads.as_ref().filter(|_| !options.is_latest) {
            None => self.primary.list(options),
            Some(order) => order.list(options),
        };
        entries.filter(move |entry| ready(is_listed(entry))).boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.reserved.check(key)?;
        self.write(key, Precondition::None, || self.primary.increment(key, delta)).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let keys: Vec<_> = operations.iter().map(written_key).collect();
        let mut refused = operations.iter().find_map(|operation| self.check(operation).err());
        if refused.is_none() && keys.iter().any(Option::is_some) {
            refused = self.check_may_write().await.err();
        }
        if let Some(refused) = refused {
            return match options.atomic {
                true => operations.iter().map(|_| Err(refused.clone().with_operation("batch"))).collect(),
                // Only some of the operations fail.
                false => batch_by_key(self, operations, options, MAX_CONCURRENT_KEYS).await,
            };
        }
        // Each value can come from another store, or must reach the replicas first.
        let reads_singly = self.reads.is_some() || operations.iter().any(|it| self.is_unconfirmed(it.key()));
        if reads_singly && !options.atomic && keys.iter().all(Option::is_none) {
            return batch_by_key(self, operations, options, MAX_CONCURRENT_KEYS).await;
        }
        // A sync would take the deletes that this process has forgotten for lost values.
        if operations.iter().any(|operation| matches!(operation, Operation::Delete(..))) {
            for ReplicationTask { replica, .. } in self.replicas.iter() {
                replica.due.wait_for_capacity(keys.len(), &*self.environment.clock).await;
            }
        }
        let prepare = |(key, if_absent): (Key, bool)| self.prepare(key, if_absent);
        let written: Vec<_> = keys.iter().flatten().cloned().collect();
        let written: Vec<_> =
            stream::iter(written).map(prepare).buffered(MAX_CONCURRENT_KEYS).collect().await;
        let mut pending = WrittenKeys { keys: &written, replicas: &self.replicas, is_acknowledged: false };
        let mut results = self.primary.batch(operations, options).await;
        pending.is_acknowledged = results.iter().all(Result::is_ok);
        if self.quorum > 0 {
            let mut copied = Vec::new();
            let of_writes = results.iter_mut().zip(&keys).filter(|(_, key)| key.is_some());
            for ((result, _), write) in of_writes.zip(&written) {
                copied.push(async move {
                    if result.is_ok()
                        && let Err(error) = self.copy_now(write).await
                    {
                        *result = Err(error.with_context("batch", &write.0));
                    }
                });
            }
            join_all(copied).await;
            if results.iter().all(Result::is_ok) {
                pending.keys = &[];
            }
        }
        results
    }

    /// Flushes the primary, and tries once to copy the keys that are due.
    ///
    /// Without that, a program that ends after a few writes would leave them to the next sync.
    async fn flush(&self) -> Result<()> {
        self.primary.flush().await?;
        // The values are stored in the primary, so a failure is no error.
        let mut flushes = Vec::new();
        for task in self.replicas.iter() {
            flushes.push(
                task.replica.due.activity.flush(&*self.environment.clock, Box::pin(self.flush_replica(task))),
            );
        }
        if join_all(flushes).await.contains(&false) {
            tracing::warn!("a replica lacks writes, and makes no progress; run a sync of {self}");
        }
        Ok(())
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        match self.reads {
            None if !self.is_region => self.primary.watch(scope).await,
            // After a notification, a replica could still return the old value.
            _ => Ok(None),
        }
    }
}

/// Returns the key that an operation changes, and whether the key must not exist.
fn written_key(operation: &Operation) -> Option<(Key, bool)> {
    match operation {
        Operation::Get(..) => None,
        Operation::Put(key, _, options) => Some((key.clone(), options.precondition == Precondition::Absent)),
        operation => Some((operation.key().clone(), false)),
    }
}
