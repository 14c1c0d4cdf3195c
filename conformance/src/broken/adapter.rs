//! The adapter that implements all defects.

use std::{
    collections::HashMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use leasehold_core::{
    Attributes, BatchOptions, Body, BoxStream, Bytes, Capabilities, Capability, ChangeStream, DeleteOptions,
    Entry, Error, GetOptions, GetResult, Key, ListOptions, Metadata, Object, Operation, Outcome,
    Precondition, ProcessRegistration, ProcessRegistry, ProcessStatus, PutOptions, Result, StorageAdapter,
    Version, WatchRegistry, WatchScope, async_trait,
};
use parking_lot::Mutex;

use super::{Defect, operations};

/// The state that all handles on one store share.
#[derive(Debug, Default)]
pub(super) struct SharedState {
    /// The lock of [`Defect::LeaksLocks`].
    is_locked: AtomicBool,
    /// The lock of [`Defect::ContentVersions`].
    write_lock: tokio::sync::Mutex<()>,
}

/// An adapter that passes calls to `inner`, except for those that its defect changes.
#[derive(Debug)]
pub(super) struct DefectiveAdapter {
    defect: Defect,
    inner: Arc<dyn StorageAdapter>,
    shared: Arc<SharedState>,
    /// The cache of [`Defect::CachesReads`].
    cache: Mutex<HashMap<Key, (Metadata, Bytes)>>,
    /// The put that [`Defect::AcknowledgesEarly`] has not applied yet.
    unapplied_put: Mutex<Option<(Key, Bytes)>>,
    /// The watchers on this handle.
    watchers: Arc<WatchRegistry>,
}

impl DefectiveAdapter {
    pub(super) fn new(defect: Defect, inner: Arc<dyn StorageAdapter>, shared: Arc<SharedState>) -> Self {
        Self {
            defect,
            inner,
            shared,
            cache: Mutex::default(),
            unapplied_put: Mutex::default(),
            watchers: Arc::default(),
        }
    }

    fn has(&self, defect: Defect) -> bool {
        self.defect == defect
    }

    fn key(&self, key: &Key) -> Result<Key> {
        if self.has(Defect::FoldsCase) {
            Key::new(key.to_lowercase())
        } else if self.has(Defect::MergesSlashes) {
            Key::new(key.replace("//", "/"))
        } else {
            Ok(key.clone())
        }
    }

    async fn get_cached(&self, key: &Key) -> Result<GetResult> {
        let cached = self.cache.lock().get(key).cloned();
        let (metadata, bytes) = match cached {
            Some(cached) => cached,
            None => {
                let Some(object) = self.inner.get(key, GetOptions::default()).await?.found() else {
                    return Ok(GetResult::NotFound);
                };
                let metadata = object.metadata.clone();
                let cached = (metadata, object.bytes().await?);
                self.cache.lock().insert(key.clone(), cached.clone());
                cached
            }
        };
        let range = 0..bytes.len() as u64;
        Ok(GetResult::Found(Object::new(metadata, range, bytes.into())))
    }

    async fn put_later(&self, key: &Key, body: Body) -> Result<Version> {
        let bytes = body.bytes().await?;
        let previous = self.unapplied_put.lock().replace((key.clone(), bytes));
        if let Some((key, bytes)) = previous {
            self.inner.put(&key, bytes.into(), PutOptions::default()).await?;
        }
        Ok(Version::new("unapplied"))
    }

    async fn put_with_content_version(
        &self,
        key: &Key,
        body: Body,
        precondition: &Precondition,
    ) -> Result<Version> {
        let bytes = body.bytes().await?;
        // The lock makes the precondition exact, so that only the versions are defective.
        let _guard = self.shared.write_lock.lock().await;
        let current = operations::content_metadata(&*self.inner, key).await?.map(|metadata| metadata.version);
        precondition.check(current.as_ref())?;
        self.inner.put(key, bytes.clone().into(), PutOptions::default()).await?;
        Ok(operations::content_version(&bytes))
    }

    async fn put_with_leaked_lock(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        while self.shared.is_locked.swap(true, Ordering::SeqCst) {
            tokio::task::yield_now().await;
        }
        let collected = body.bytes().await;
        self.shared.is_locked.store(false, Ordering::SeqCst);
        self.inner.put(key, collected?.into(), options).await
    }
}

impl fmt::Display for DefectiveAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with the defect {:?}", self.inner, self.defect)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for DefectiveAdapter {
    leasehold_core::forward_calls!([list_level] to None);
    leasehold_core::forward_calls!([backend_of] to None);

    fn capabilities(&self) -> Capabilities {
        let capabilities = self.inner.capabilities();
        match self.defect {
            Defect::IgnoresUnclaimedPreconditions => capabilities.without(Capability::ConditionalPut),
            Defect::IgnoresUnclaimedAttributes => capabilities.without(Capability::Attributes),
            Defect::WatchesUnclaimed => capabilities.without(Capability::Watch),
            _ => capabilities,
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let key = &self.key(key)?;
        match self.defect {
            Defect::ContentVersions => operations::content_metadata(&*self.inner, key).await,
            Defect::ExaggeratesAges => {
                let metadata = self.inner.head(key).await?;
                Ok(metadata.map(|metadata| metadata.age(Some(Duration::from_secs(60)))))
            }
            _ => self.inner.head(key).await,
        }
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let key = &self.key(key)?;
        match self.defect {
            Defect::IgnoresRanges => operations::get_whole_value(&*self.inner, key, options).await,
            Defect::CachesReads => self.get_cached(key).await,
            _ => self.inner.get(key, options).await,
        }
    }

    async fn put(&self, key: &Key, body: Body, mut options: PutOptions) -> Result<Version> {
        let (key, inner) = (&self.key(key)?, &*self.inner);
        let condition = &mut options.precondition;
        match self.defect {
            Defect::IgnoresIfAbsent if *condition == Precondition::Absent => *condition = Precondition::None,
            Defect::IgnoresIfMatch if matches!(condition, Precondition::Matches(_)) => {
                *condition = Precondition::None;
            }
            Defect::IgnoresUnclaimedPreconditions => *condition = Precondition::None,
            Defect::ChecksThenWrites => {
                return operations::check_then_write(inner, key, body, condition).await;
            }
            Defect::MarksConflictsIndeterminate => {
                let result = inner.put(key, body, options).await;
                return result
                    .map_err(|error| if error.is_conflict() { error.indeterminate() } else { error });
            }
            Defect::TornWrites => {
                let half = |bytes: &Bytes| bytes.slice(..bytes.len() / 2);
                return operations::write_in_two_steps(inner, key, body, options, half).await;
            }
            Defect::TruncatesFirst => {
                return operations::write_in_two_steps(inner, key, body, options, |_| Bytes::new()).await;
            }
            Defect::IgnoresDeclaredSize => {
                return inner.put(key, Body::from_stream(body.into_stream(), None), options).await;
            }
            Defect::ContentVersions => return self.put_with_content_version(key, body, condition).await,
            Defect::AcknowledgesEarly if *condition == Precondition::None => {
                return self.put_later(key, body).await;
            }
            Defect::LosesAttributes | Defect::IgnoresUnclaimedAttributes => {
                options.attributes = Attributes::new()
            }
            Defect::MergesAttributes => {
                return operations::put_with_merged_attributes(inner, key, body, options).await;
            }
            Defect::WritesAttributesSeparately => {
                return operations::put_attributes_separately(inner, key, body, options).await;
            }
            Defect::CachesReads => drop(self.cache.lock().remove(key)),
            Defect::NotifiesOwnHandleOnly => {
                let written = inner.put(key, body, options).await;
                self.watchers.notify(key);
                return written;
            }
            Defect::LeaksLocks => return self.put_with_leaked_lock(key, body, options).await,
            Defect::RejectsNestedKeys if operations::has_parent_or_child(inner, key).await? => {
                return Err(Error::invalid_input("not a directory"));
            }
            _ => {}
        }
        inner.put(key, body, options).await
    }

    async fn delete(&self, key: &Key, mut options: DeleteOptions) -> Result<()> {
        let key = &self.key(key)?;
        match self.defect {
            Defect::IgnoresIfMatchOnDelete => options = DeleteOptions::default(),
            Defect::CachesReads => drop(self.cache.lock().remove(key)),
            Defect::MissingDeletesConflict if self.inner.head(key).await?.is_none() => {
                return Err(Error::conflict("the key does not exist"));
            }
            _ => {}
        }
        self.inner.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        match self.defect {
            Defect::UnorderedLists => operations::reverse(self.inner.list(options)),
            Defect::InclusiveStartAfter => operations::list_including_start_after(&*self.inner, options),
            Defect::WholeSegmentPrefixes => operations::list_whole_segments(&*self.inner, options),
            _ => self.inner.list(options),
        }
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let key = &self.key(key)?;
        match self.defect {
            Defect::LosesIncrements => {
                operations::increment_without_precondition(&*self.inner, key, delta).await
            }
            Defect::IncrementsWithoutAttributes => {
                let sum = self.inner.increment(key, delta).await?;
                self.inner.put(key, sum.to_string().into(), PutOptions::default()).await.map(|_| sum)
            }
            Defect::WrapsIncrements => operations::increment_with_wrap_around(&*self.inner, key, delta).await,
            Defect::CachesReads => {
                self.cache.lock().remove(key);
                self.inner.increment(key, delta).await
            }
            _ => self.inner.increment(key, delta).await,
        }
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        match self.defect {
            Defect::NonAtomicBatches => operations::run_one_by_one(&*self.inner, operations, options).await,
            Defect::IgnoresConditions => {
                let operations = operations.into_iter().map(|operation| match operation {
                    Operation::Get(key, options) if options.condition().is_some() => {
                        Operation::Get(key, GetOptions::default())
                    }
                    operation => operation,
                });
                self.inner.batch(operations.collect(), options).await
            }
            // These defects are in the single operations, so the batch has to use them.
            Defect::IgnoresUnclaimedPreconditions
            | Defect::IgnoresUnclaimedAttributes
            | Defect::LosesAttributes
                if !options.atomic =>
            {
                operations::run_one_by_one(self, operations, options).await
            }
            _ => {
                let mut results = self.inner.batch(operations, options).await;
                match self.defect {
                    Defect::ShortBatches => drop(results.pop()),
                    Defect::MisorderedBatches => results.reverse(),
                    _ => {}
                }
                results
            }
        }
    }

    fn accepts_conditions(&self) -> bool {
        self.defect == Defect::IgnoresConditions
    }

    async fn flush(&self) -> Result<()> {
        self.inner.flush().await
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        match self.defect {
            // The stream owns its notifier. So it stays open, but nothing ever notifies it.
            Defect::NeverNotifies => {
                let (notifier, changes) = ChangeStream::channel();
                Ok(Some(changes.guarded_by(notifier)))
            }
            Defect::NotifiesOwnHandleOnly => Ok(Some(self.watchers.watch(scope))),
            _ => self.inner.watch(scope).await,
        }
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        match self.defect {
            Defect::ReportsProcessesEnded => Some(Arc::new(EndedProcesses)),
            _ => self.inner.process_registry(),
        }
    }
}

/// The registry of [`Defect::ReportsProcessesEnded`].
#[derive(Debug)]
struct EndedProcesses;

#[async_trait]
impl ProcessRegistry for EndedProcesses {
    async fn register(&self) -> Result<ProcessRegistration> {
        Ok(ProcessRegistration::new("1", (), || ()))
    }

    async fn status(&self, _: &str) -> ProcessStatus {
        ProcessStatus::Ended
    }
}
