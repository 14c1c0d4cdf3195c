//! An object store as a Leasehold adapter.

mod batch;
mod late_keys;
#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
mod level;
mod list;
mod multipart;
#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
mod paged_list;
mod profiled_store;
mod read;
mod write;

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use leasehold_core::{
    Backoff, BatchOptions, Body, Capabilities, DeleteOptions, Entry, Environment, Error, GetOptions,
    GetResult, Key, ListOptions, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter, Version,
    increment_with_cas,
};
use object_store::ObjectStore;

#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
pub(crate) use self::paged_list::PagedLists;
use self::profiled_store::{PART_BYTES, ProfiledStore};
use crate::StoreProfile;

/// A [`StorageAdapter`] that stores values in any [`ObjectStore`](object_store::ObjectStore).
///
/// Cloning is cheap. All clones share the object store.
///
/// ```
/// use std::sync::Arc;
///
/// use leasehold_core::Store;
/// use leasehold_object_store::{ObjectStoreAdapter, StoreProfile};
/// use object_store::memory::InMemory;
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let adapter = ObjectStoreAdapter::new(Arc::new(InMemory::new()), StoreProfile::in_memory());
/// let store = Store::new(adapter);
/// let version = store.put("users/42", "ada").if_absent().await?;
/// store.put("users/42", "grace").if_match(version).await?;
/// # Ok(()) }
/// ```
///
/// # Guarantees
///
/// The adapter guarantees what the [`StoreProfile`] claims, and the part of the contract that all
/// adapters have in common.
///
/// - The object of a value has the key as its name, without changes.
/// - Lists ascend in byte order. The adapter checks this while it reads a list, and returns an
///   error if the object store uses another order.
/// - Objects whose names are not valid keys are not listed.
///
/// # Limits
///
/// These operations are refused with an error before anything is written:
///
/// - Conditional deletes and atomic batches.
/// - Conditional puts and increments, if the profile does not claim
///   [`conditional_puts`](StoreProfile::conditional_puts).
/// - Conditional puts of more than [`max_single_put_bytes`](Self::max_single_put_bytes), 64 MiB by
///   default. Such a value is collected in memory and sent in one request.
/// - Attributes, if the profile does not claim [`attributes`](StoreProfile::attributes).
///
/// A value can have at most 10,000 parts of 8 MiB, which is about 78 GiB. On Google and Azure, the
/// parts double after each 1,000, which allows 1.4 TiB.
///
/// # Lost responses
///
/// If the response to a write is lost, the write may have been applied or not. A client that sends
/// a conditional write again can then conflict with its own first request. So this adapter stores a
/// random id with each write if the profile claims `attributes`. After a conflict or a lost
/// response it reads the key:
///
/// - If the key has this id, the write was applied.
/// - If the write is conditional and its precondition still holds, the adapter sends it again.
/// - If the write has no precondition, and the response was status 503 with the code `SlowDown` or
///   `ServiceUnavailable`, the adapter sends it again, too.
/// - Otherwise the error is a conflict if the store rejected every request. After a lost response
///   or a server error the outcome is unknown, and the error is
///   [indeterminate](Error::is_indeterminate).
///
/// Without `attributes` the adapter cannot recognize its own write, so more outcomes are unknown.
///
/// The object store itself should send each request only once. Build it with
/// `RetryConfig { max_retries: 0, .. }` and state this with
/// [`StoreProfile::without_internal_retries`]. `Google::bucket` and `Azure::container` do both.
///
/// # Cancel safety
///
/// If the future of a put is dropped, the value was either written completely or not at all. A task
/// on the current tokio runtime then aborts an unfinished multipart upload. If there is no runtime,
/// or the process ends, the parts remain until the service deletes incomplete uploads. Set up a
/// lifecycle rule for this.
///
/// # Cost
///
/// | operation | requests |
/// |---|---|
/// | get, head, delete | 1, or 2 for a range that starts at or after the end of the value |
/// | put of a value in memory up to `max_single_put_bytes`, or of a stream up to 8 MiB | 1 |
/// | put of a larger value | a multipart upload: 2, and 1 for each 8 MiB |
/// | conditional put | 1, or 2 after a conflict |
/// | increment | a get and a conditional put, again after each conflict |
/// | list | those of the object store, and 1 for each key on Google, except with `Google::bucket` |
/// | batch | one `delete_stream` for all unconditional deletes, and those of all other operations |
///
/// On Google Cloud Storage a get with `if_none_match` needs one more request. A multipart upload
/// has up to seven parts in memory. On Google and Azure, a get of more than 17 MiB needs one request
/// for each 4 MiB.
#[derive(Clone)]
pub struct ObjectStoreAdapter {
    store: Arc<ProfiledStore>,
}

impl ObjectStoreAdapter {
    /// Creates an adapter for `store`, whose guarantees are stated in `profile`.
    pub fn new(store: Arc<dyn ObjectStore>, profile: StoreProfile) -> Self {
        Self { store: Arc::new(ProfiledStore::new(store, profile)) }
    }

    /// Sets the size of the largest accepted value in bytes.
    ///
    /// The default, and the maximum, is what [10,000 parts](Self#limits) hold. A put of a larger value fails with
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput).
    #[must_use]
    pub fn max_value_bytes(mut self, bytes: u64) -> Self {
        let store = Arc::make_mut(&mut self.store);
        store.limits.max_value_bytes = bytes.min(store.part_sizes.max_value_bytes());
        self
    }

    /// Sets the size in bytes up to which a value is sent in one request. The default is 64 MiB,
    /// and the minimum is 8 MiB.
    ///
    /// A larger value is sent in parts. A conditional put cannot be sent in parts, so this is also
    /// the limit for its value. Each request is held in memory.
    #[must_use]
    pub fn max_single_put_bytes(mut self, bytes: u64) -> Self {
        Arc::make_mut(&mut self.store).max_single_put_bytes = bytes.max(PART_BYTES as u64);
        self
    }

    /// Sets how often and after which delays a conditional put is retried or read back.
    ///
    /// This happens if its outcome is uncertain, or if it is refused with status 429. By default a
    /// write is sent at most 6 times, and the outcome stays unknown after 6 failed reads of the
    /// key. The delays start at 50 ms and double up to 2 s. After status 429, the first delay is
    /// four times as long and the longest one half as long.
    #[must_use]
    pub fn resolve_backoff(mut self, backoff: Backoff) -> Self {
        Arc::make_mut(&mut self.store).resolve_backoff = backoff;
        self
    }

    /// Sets the clock and the random number generator, for tests and simulations.
    #[must_use]
    pub fn with_environment(mut self, environment: Environment) -> Self {
        Arc::make_mut(&mut self.store).environment = environment;
        self
    }

    /// Makes transfers use `link`, and parts that grow.
    #[cfg(any(feature = "azure-base", feature = "gcp-base"))]
    pub(crate) fn large_transfers(mut self, link: Arc<leasehold_core::transfer::Link>) -> Self {
        let store = Arc::make_mut(&mut self.store);
        (store.link, store.part_sizes) =
            (link, leasehold_core::transfer::PartSizes::growing(PART_BYTES as u64));
        self.max_value_bytes(u64::MAX)
    }

    /// Makes lists use the pages of the service instead of the streams of `object_store`.
    #[cfg(any(feature = "azure-base", feature = "gcp-base"))]
    pub(crate) fn paged_lists(mut self, lists: PagedLists) -> Self {
        Arc::make_mut(&mut self.store).paged_lists = Some(lists);
        self
    }

    /// Returns the underlying object store.
    pub fn object_store(&self) -> &Arc<dyn ObjectStore> {
        &self.store.store
    }

    /// Returns a function that adds the operation, the key and the store to an error.
    fn annotate<'a>(&'a self, operation: &'static str, key: &'a Key) -> impl FnOnce(Error) -> Error + 'a {
        move |error| error.with_context(operation, key).with_store(self)
    }
}

impl fmt::Debug for ObjectStoreAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ObjectStoreAdapter({})", self.store)
    }
}

impl fmt::Display for ObjectStoreAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.store, f)
    }
}

#[async_trait]
impl StorageAdapter for ObjectStoreAdapter {
    fn capabilities(&self) -> Capabilities {
        self.store.capabilities()
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.store.head(key).await.map_err(self.annotate("head", key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let result = self.store.get(key, options).await.map_err(self.annotate("get", key))?;
        Ok(self.store.link.download(self, key, result, |adapter, key, options| async move {
            adapter.store.get(&key, options).await
        }))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.store.put(key, body, options).await.map_err(self.annotate("put", key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.store.delete(key, options).await.map_err(self.annotate("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        list::list(self.store.clone(), options)
    }

    #[cfg(any(feature = "azure-base", feature = "gcp-base"))]
    fn list_level(
        &self,
        options: ListOptions,
    ) -> Option<BoxStream<'static, Result<leasehold_core::ListItem>>> {
        level::level(self.store.clone(), options)
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        increment_with_cas(self, key, delta, &Backoff::default(), &self.store.environment)
            .await
            .map_err(self.annotate("increment", key))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        batch::batch(self, &self.store, operations, options).await
    }

    /// Returns immediately, because a write is never acknowledged before it is stored.
    async fn flush(&self) -> Result<()> {
        Ok(())
    }
}
