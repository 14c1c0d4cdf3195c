//! The store of one shard, whose data can move to another host while it is used.

use std::{collections::HashSet, fmt, sync::Arc, time::Duration};

use leasehold_core::{
    Backoff, BatchOptions, Body, BoxStream, Capabilities, Capability, ChangeStream, DeleteOptions, Entry,
    Environment, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Metadata, Operation, Outcome,
    Precondition, ProcessRegistry, PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait,
    batch_by_key, increment_with_cas,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, RwLock, RwLockWriteGuard};

use crate::{
    data::{MAX_CONCURRENT_KEYS, OwnedData},
    record::{DataRecord, OwnRecord},
    unsettled::UnsettledKeys,
};

/// The time after which a write continues without the second copy.
const COPY_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of locks for copying keys. Keys with the same lock are copied one after another.
const KEY_LOCKS: usize = 64;

/// The store of one shard.
///
/// Reads and writes use the data in the active location (`home`). If there is a second copy, it has
/// every value that a caller has seen: those of acknowledged writes, and those that were read.
#[derive(Debug)]
pub(crate) struct ShardAdapter {
    capabilities: Capabilities,
    environment: Environment,
    pub(crate) record: OwnRecord,
    /// `None` if the shard must be opened again.
    placement: Mutex<Option<Placement>>,
    pub(crate) writes: Arc<Writes>,
    key_locks: [Arc<tokio::sync::Mutex<()>>; KEY_LOCKS],
    /// The second copies that were lost since they were last taken.
    lost_copies: Mutex<Vec<Arc<OwnedData>>>,
    /// Notified when the second copy is lost.
    pub(crate) copy_lost: Notify,
}

/// The writes of one owner. If the shard was opened again, the stores share them, because writes of
/// the closed one may still be running.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    /// Each write holds it for reading. A change of the placement holds it for writing.
    running: RwLock<()>,
    /// The keys that were written since they were last taken. `None` if nothing is being copied.
    changed: Mutex<Option<HashSet<Key>>>,
    unsettled: UnsettledKeys,
}

/// Where the data of a shard is.
#[derive(Clone, Debug)]
pub(crate) struct Placement {
    /// The location that the owner reads and writes.
    pub(crate) home: Arc<OwnedData>,
    /// The second copy.
    pub(crate) copy: Option<Arc<OwnedData>>,
}

impl ShardAdapter {
    /// Creates the store of a shard. `capabilities` are those of all stores that its data can be
    /// in.
    pub(crate) fn new(
        placement: Placement,
        record: OwnRecord,
        capabilities: Capabilities,
        environment: Environment,
        writes: Arc<Writes>,
    ) -> Self {
        Self {
            capabilities: capabilities.without(Capability::AtomicBatch).without(Capability::Watch),
            environment,
            record,
            placement: Mutex::new(Some(placement)),
            writes,
            key_locks: std::array::from_fn(|_| Arc::default()),
            lost_copies: Mutex::default(),
            copy_lost: Notify::new(),
        }
    }

    pub(crate) fn placement(&self) -> Result<Placement> {
        self.placement.lock().clone().ok_or_else(|| {
            let message =
                format!("this store of shard {} was closed; open the shard again", self.record.shard);
            Error::new(ErrorKind::Unavailable, message)
        })
    }

    /// Makes all calls fail until the shard is opened again.
    pub(crate) fn close(&self) {
        *self.placement.lock() = None;
    }

    /// Returns the keys that were written since the last call, and continues to collect them.
    pub(crate) fn take_changed(&self) -> HashSet<Key> {
        self.writes.changed.lock().replace(HashSet::new()).unwrap_or_default()
    }

    /// Stops to collect the keys that are written.
    pub(crate) fn forget_changed(&self) {
        *self.writes.changed.lock() = None;
    }

    /// Returns the second copies that were lost since the last call. They still have their values.
    pub(crate) fn take_lost_copies(&self) -> Vec<Arc<OwnedData>> {
        std::mem::take(&mut self.lost_copies.lock())
    }

    /// Adds a second copy that was replaced to the lost ones.
    pub(crate) fn add_lost_copy(&self, copy: Option<Arc<OwnedData>>) {
        self.lost_copies.lock().extend(copy);
    }

    /// Waits for the running writes, and delays new ones until the result is dropped.
    pub(crate) async fn stop_writes(&self) -> StoppedWrites<'_> {
        StoppedWrites { adapter: self, _permit: self.writes.running.write().await, is_changing: false }
    }

    /// Performs a write of `key`, copies the result, and confirms that this node still owns the
    /// shard.
    async fn write<T>(
        &self,
        key: &Key,
        write: impl AsyncFnOnce(&OwnedData) -> Result<T> + Send,
    ) -> Result<T> {
        let _permit = self.writes.running.read().await;
        let placement = self.placement()?;
        // Both remember the key if the caller drops this future: the write may still be applied.
        let _changed = ChangedKey { adapter: self, key };
        let running = self.writes.unsettled.start_write(key);
        let result = match write(&placement.home).await {
            Err(error) if !error.is_indeterminate() => {
                running.reject();
                return Err(error);
            }
            result => result?,
        };
        self.copy_value(&placement, key).await.map_err(Error::indeterminate)?;
        placement.home.confirm().await.map_err(Error::indeterminate)?;
        running.settle();
        Ok(result)
    }

    /// Copies the value of `key` if another location may lack it, because the caller will see it.
    ///
    /// Returns `false` if the shard has moved since the value was read. It must be read again.
    async fn settle(&self, placement: &Placement, key: &Key) -> Result<bool> {
        if !self.writes.unsettled.contains(key) {
            return Ok(true);
        }
        // A write can reach the old host after its key was copied to the new one.
        let _permit = self.writes.running.read().await;
        if !Arc::ptr_eq(&self.placement()?.home, &placement.home) {
            return Ok(false);
        }
        self.add_changed(key);
        self.copy_value(placement, key).await.map(|()| true)
    }

    /// Remembers that a key was written, for a copy of the shard that is being made.
    fn add_changed(&self, key: &Key) {
        if let Some(changed) = &mut *self.writes.changed.lock() {
            changed.insert(key.clone());
        }
    }

    /// Copies the current value of `key` to the second copy, if there is one. If that fails, the
    /// shard continues without it.
    async fn copy_value(&self, placement: &Placement, key: &Key) -> Result<()> {
        let Some(copy) = &placement.copy else { return Ok(()) };
        let hash = key.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        let lock = self.key_locks[hash % KEY_LOCKS].clone();
        let (home, target, key) = (placement.home.clone(), copy.clone(), key.clone());
        // It keeps the lock if the caller does not wait any more. Otherwise an older value that is
        // in flight could replace a newer one.
        let copied = tokio::spawn(async move {
            let _lock = lock.lock_owned().await;
            home.copy_key(&key, &target).await?;
            target.confirm_exists().await
        });
        let copied = tokio::select! {
            copied = copied => copied.unwrap_or_else(|failure| {
                Err(Error::new(ErrorKind::Unexpected, "copying a value failed").with_source(failure))
            }),
            () = self.environment.clock.sleep(COPY_TIMEOUT) => {
                Err(Error::new(ErrorKind::Timeout, format!("no response within {COPY_TIMEOUT:?}")))
            }
        };
        match copied {
            Err(error) if error.kind() != ErrorKind::Fenced => self.remove_copy(copy, &error).await,
            result => result,
        }
    }

    /// Continues without the second copy.
    ///
    /// The record must not name it any more before a write is acknowledged that it lacks.
    pub(crate) async fn remove_copy(&self, copy: &Arc<OwnedData>, reason: &Error) -> Result<()> {
        let is_current =
            |placement: &Placement| placement.copy.as_ref().is_some_and(|c| Arc::ptr_eq(c, copy));
        if !is_current(&self.placement()?) {
            return Ok(());
        }
        let remove = |record: &mut DataRecord| {
            record.copy.take_if(|location| *location == copy.location);
        };
        self.record.update(remove).await?;
        let mut placement = self.placement.lock();
        if let Some(placement) = placement.as_mut().filter(|placement| is_current(placement)) {
            self.lost_copies.lock().extend(placement.copy.take());
            let (shard, host) = (self.record.shard, &copy.location.host);
            tracing::warn!(%shard, host, error = %reason, "continuing without the second copy of the shard");
            self.copy_lost.notify_one();
        }
        Ok(())
    }
}

/// Adds a key to the changed ones when it is dropped.
struct ChangedKey<'a> {
    adapter: &'a ShardAdapter,
    key: &'a Key,
}

impl Drop for ChangedKey<'_> {
    fn drop(&mut self) {
        self.adapter.add_changed(self.key);
    }
}

/// The last step of a copy, during which nothing is written.
pub(crate) struct StoppedWrites<'a> {
    adapter: &'a ShardAdapter,
    _permit: RwLockWriteGuard<'a, ()>,
    /// Whether the record of the shard may name the new location already.
    is_changing: bool,
}

impl StoppedWrites<'_> {
    /// Declares that the record of the shard is being changed.
    ///
    /// If this is dropped before the outcome is known, the store of the shard is closed. Otherwise,
    /// a write could be missing at a location that the record names.
    pub(crate) fn start_change(&mut self) {
        self.is_changing = true;
    }

    /// Declares that the record has not changed.
    pub(crate) fn cancel_change(&mut self) {
        self.is_changing = false;
    }

    /// Uses the locations that the record names now.
    pub(crate) fn finish(mut self, change: impl FnOnce(&mut Placement)) {
        self.is_changing = false;
        self.adapter.placement.lock().as_mut().map(change);
    }
}

impl Drop for StoppedWrites<'_> {
    fn drop(&mut self) {
        if self.is_changing {
            self.adapter.close();
        }
    }
}

impl fmt::Display for ShardAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {}", self.record.shard)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for ShardAdapter {
    leasehold_core::forward_calls!([list_level] to None);
    leasehold_core::forward_calls!([backend_of] to None);

    fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        loop {
            let placement = self.placement()?;
            let home = &placement.home;
            let mut metadata = home.values.head(key).await?;
            if !self.settle(&placement, key).await? {
                continue;
            }
            home.confirm().await?;
            if let Some(metadata) = &mut metadata {
                metadata.version = home.visible(&metadata.version);
            }
            return Ok(metadata);
        }
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        loop {
            let placement = self.placement()?;
            let home = &placement.home;
            let mut options = options.clone();
            options.if_none_match = options.if_none_match.and_then(|version| home.stored(&version));
            let mut result = home.values.get(key, options).await?;
            if !self.settle(&placement, key).await? {
                continue;
            }
            home.confirm().await?;
            if let GetResult::Found(object) = &mut result {
                object.metadata.version = home.visible(&object.metadata.version);
            }
            return Ok(result);
        }
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.write(key, async |home| {
            let PutOptions { precondition, attributes, .. } = options;
            let options = PutOptions::from(home.condition(precondition)?).attributes(attributes);
            Ok(home.visible(&home.values.put(key, body, options).await?))
        })
        .await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.write(key, async |home| {
            let options = match home.condition(options.precondition())? {
                Precondition::Matches(version) => DeleteOptions::matching(version),
                _ => DeleteOptions::default(),
            };
            home.values.delete(key, options).await
        })
        .await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        match self.placement() {
            Ok(placement) => placement.home.list(options),
            Err(error) => Box::pin(futures_util::stream::once(async { Err(error) })),
        }
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        increment_with_cas(self, key, delta, &Backoff::default(), &self.environment).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        batch_by_key(self, operations, options, MAX_CONCURRENT_KEYS).await
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn flush(&self) -> Result<()> {
        self.placement()?.home.values.flush().await
    }

    async fn watch(&self, _: &WatchScope) -> Result<Option<ChangeStream>> {
        Ok(None)
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        None
    }
}
