//! [`StorageAdapter`]: the contract that every backend and every layer implements.

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use futures_util::stream::BoxStream;

use crate::{
    Backend, BatchOptions, Body, Capabilities, ChangeStream, DeleteOptions, Entry, GetOptions, GetResult,
    Key, ListItem, ListOptions, Metadata, Operation, Outcome, ProcessRegistry, PutOptions, Result, Version,
    WatchScope, batch_by_key::default_batch, counter::default_increment, forward_calls,
};

/// A backend that stores values under keys, or a layer around another adapter.
///
/// This page is the contract: what an adapter must do, and what its callers can rely on. Implement
/// the trait to add a backend or a layer. Applications do not call it directly. They use a
/// [`Store`](crate::Store), which has the same operations with a more convenient interface.
///
/// `docs/adapter-guide.md` in the repository explains a complete adapter step by step. The crate
/// `leasehold-conformance` tests an adapter against the promises below.
///
/// An adapter implements `capabilities`, `get`, `put`, `delete`, `list` and `flush`. The other
/// methods, and those that later releases add, have a default that is correct but can be slow. A
/// layer that does not forward such a method hides the faster one of the adapter below it. So put
/// `#[deny(clippy::missing_trait_methods)]` on the `impl` of a layer.
///
/// # Promises
///
/// Every adapter keeps these promises. Some depend on a [`Capability`](crate::Capability) that the
/// adapter claims.
///
/// - **C1: Linearizable per key.** After a write is acknowledged, every later read of the key
///   returns that write or a newer one. This holds for all handles, processes and hosts. An adapter
///   or a layer that weakens this does not claim [`Linearizable`](crate::Capability::Linearizable).
///   If it claims [`LatestReads`](crate::Capability::LatestReads), the promise still holds for the
///   calls with [`is_latest`](GetOptions::is_latest).
/// - **C2: Atomic values.** A read returns one complete value as a writer wrote it, never a mixture
///   of two writes or a part of one. This also holds if a writer is killed while it writes.
/// - **C3: Exact preconditions.** If any number of writers race with the same precondition, exactly
///   one of them succeeds.
/// - **C4: A missing key is a result, a lost race is an error.** Reading a missing key returns
///   [`GetResult::NotFound`]. A write whose precondition does not hold fails with
///   [`Conflict`](crate::ErrorKind::Conflict). Deleting a missing key succeeds, but fails with
///   `Conflict` if `if_match` is set.
/// - **C5: Three outcomes of a write.** `Ok` means that the write was applied. An error means that
///   it was rejected and changed nothing. The exception is an error for which
///   [`is_indeterminate`](crate::Error::is_indeterminate) returns `true`: the outcome is unknown.
/// - **C6: Durable when acknowledged.** If the adapter claims
///   [`Durable`](crate::Capability::Durable), an acknowledged write survives a power failure.
/// - **C7: Opaque versions.** Versions can only be compared for equality. If the adapter claims
///   [`UniqueVersions`](crate::Capability::UniqueVersions), each write has a version that no other
///   write of the key ever has. If a store has moved a value to another place, lists can contain
///   a second version of it. The store accepts both until the next write.
/// - **C8: Keys are kept exactly.** An adapter stores every valid [`Key`] unchanged, up to its
///   length limit. Upper and lower case are different. The keys `a`, `a/b`, `a/` and `a//b` can
///   exist at the same time; the last two need [`AllKeys`](crate::Capability::AllKeys).
/// - **C9: Ordered lists.** A list returns keys in ascending byte order and can start after any
///   key. It is exact for every key that is not written or deleted while the list is read.
/// - **C10: One result for each operation.** A batch returns its results in the order of its
///   operations. If one operation fails, the results of the others are still returned.
/// - **C11: Rejected, never ignored.** An adapter that cannot honour an option fails with
///   [`Unsupported`](crate::ErrorKind::Unsupported) before it writes anything.
/// - **C12: Bounded.** Sizes and queues have limits. A call above a limit fails with an error.
/// - **C13: Cancel-safe.** Dropping a future leaves no lock, no partly applied write and no
///   permanent temporary file behind. The write of a dropped future may or may not be applied.
/// - **C14: Change notifications.** If the adapter claims [`Watch`](crate::Capability::Watch), a
///   watch becomes ready soon after each acknowledged change in its scope, whichever client made
///   the change. A read that starts after that sees the change. Notifications only save polling: a
///   program must stay correct if one is late, missing or superfluous.
/// - **C15: Running processes are never reported as ended.** [`Metadata::age`] is at most a second
///   more than the time since the write, unless the clock of the store was set. The
///   [`ProcessRegistry`] reports [`Ended`](crate::ProcessStatus::Ended) only if the process and its
///   child processes have ended. `None` and [`Unknown`](crate::ProcessStatus::Unknown) are always
///   correct.
///
/// # Errors
///
/// Every method can fail because of the backend: with
/// [`PermissionDenied`](crate::ErrorKind::PermissionDenied),
/// [`Throttled`](crate::ErrorKind::Throttled), [`Timeout`](crate::ErrorKind::Timeout),
/// [`Unavailable`](crate::ErrorKind::Unavailable), [`Corrupt`](crate::ErrorKind::Corrupt) or
/// [`Unexpected`](crate::ErrorKind::Unexpected). The methods below list only the kinds that have a
/// special meaning for them.
#[async_trait]
pub trait StorageAdapter: fmt::Debug + fmt::Display + Send + Sync + 'static {
    /// Returns the optional features that this adapter supports, and its limits.
    ///
    /// The result never changes during the lifetime of the adapter. The call is cheap and does no
    /// I/O.
    fn capabilities(&self) -> Capabilities;

    /// Returns the version, size and attributes of a value without reading its content.
    ///
    /// Returns `None` if the key does not exist.
    ///
    /// The default reads an empty range with [`get`](Self::get).
    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let options = GetOptions { range: (0..0).into(), ..GetOptions::default() };
        let result = self.get(key, options).await.map_err(|error| error.replace_operation("head"))?;
        Ok(result.found().map(|object| object.metadata))
    }

    /// Reads a value, or a range of it.
    ///
    /// Returns [`GetResult::NotFound`] if the key does not exist. Returns
    /// [`GetResult::NotModified`] if the value still has the version in
    /// [`if_none_match`](GetOptions::if_none_match).
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if the range starts after the end
    /// of the value, or ends before it starts.
    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult>;

    /// Replaces the whole value if the precondition holds, and returns its new version.
    ///
    /// # Errors
    /// - [`Conflict`](crate::ErrorKind::Conflict) if the precondition does not hold.
    /// - [`InvalidInput`](crate::ErrorKind::InvalidInput) if the value exceeds a limit, or if a
    ///   stream does not have the size that it announced.
    /// - [`StorageFull`](crate::ErrorKind::StorageFull) if there is not enough free space.
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) if the adapter cannot honour an option.
    ///   This must be returned before `body` is read: a stream can be read only once, and the
    ///   caller may want to write it to another store.
    ///
    /// The outcome is unknown if [`is_indeterminate`](crate::Error::is_indeterminate) returns
    /// `true`.
    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version>;

    /// Deletes a value. Succeeds if the key does not exist, unless `if_match` is set.
    ///
    /// # Errors
    /// Returns [`Conflict`](crate::ErrorKind::Conflict) if `if_match` is set and the value has
    /// another version or does not exist.
    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()>;

    /// Lists the keys with a prefix, in ascending byte order.
    ///
    /// The entries have no attributes. Their sizes are exact only if the adapter claims
    /// [`ExactListSizes`](crate::Capability::ExactListSizes).
    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>>;

    /// Lists one level with the server's own list, or returns `None` if there is none.
    ///
    /// Each key with a `/` after the prefix is replaced by its start up to that slash. The items
    /// ascend by their [names](ListItem::name), and all names are greater than
    /// [`start_after`](ListOptions::start_after). They equal those that follow from
    /// [`list`](Self::list), except that a common prefix may have no key.
    ///
    /// The default returns `None`, and the caller then uses `list`. A layer passes the call on only
    /// if it adds no keys, and either hides none or treats the entries as it does in `list`.
    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        let _ = options;
        None
    }

    /// Adds `delta` to a counter and returns the sum.
    ///
    /// A counter is a value that contains a decimal integer as text. A missing key counts as 0. No
    /// addition is lost, however many callers there are. The value keeps its attributes, but the
    /// adapter should remove [those of the old content](crate::Attributes::for_new_content).
    ///
    /// An adapter whose versions are derived from the content writes white space after the number,
    /// so that each write has its own version. See
    /// [`encode_unique_counter`](crate::encode_unique_counter).
    ///
    /// The default is [`increment_with_cas`](crate::increment_with_cas) with 100 attempts.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) and changes nothing if the value is
    /// not an integer, or if the sum does not fit into 64 bits.
    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        default_increment(self, key, delta).await
    }

    /// Performs many operations and returns one result for each, in the same order.
    ///
    /// Operations on the same key run in the given order. Operations on different keys may run in
    /// any order.
    ///
    /// The default is [`batch_by_key`](crate::batch_by_key()) with 16 keys at a time. It rejects
    /// each atomic batch, so an adapter that claims
    /// [`AtomicBatch`](crate::Capability::AtomicBatch) must replace it.
    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        default_batch(self, operations, options).await
    }

    /// Returns `true` if atomic batches may contain [conditions](GetOptions::condition).
    ///
    /// A transaction then only compares the keys that it has read and not written. Otherwise it
    /// writes them again unchanged, which is equally correct. The call is cheap and does no I/O.
    ///
    /// An adapter that returns `true` never ignores a condition. If it cannot check one at the
    /// moment, it rejects the batch with [`Unsupported`](crate::ErrorKind::Unsupported). A layer
    /// forwards this call only if it passes on the gets of an atomic batch with their options.
    fn accepts_conditions(&self) -> bool {
        false
    }

    /// Returns the kind of store that has `key`. The call is cheap and does no I/O.
    ///
    /// The result affects only the number of requests. The default follows the capabilities, so
    /// only layers override it.
    fn backend_of(&self, _key: &Key) -> Backend {
        self.capabilities().backend()
    }

    /// Waits until all previously acknowledged writes are stored.
    ///
    /// Most adapters acknowledge a write only after storing it, so they return immediately. A layer
    /// that delays writes sends them now, and each layer then calls the adapter below it.
    ///
    /// This method has no default. With one, a layer that left it out would report the delayed
    /// writes below it as stored.
    ///
    /// # Errors
    /// Returns an error if a delayed write failed.
    async fn flush(&self) -> Result<()>;

    /// Subscribes to changes of one key or of all keys with a prefix.
    ///
    /// The returned stream becomes ready after each change that is acknowledged from now on, also
    /// if another process made it. To miss no change, subscribe first, then read, then wait for the
    /// stream, then read again.
    ///
    /// Returns `None` if the caller must poll instead. An adapter that does not claim
    /// [`Watch`](crate::Capability::Watch) always returns `None`. One that claims it does so while
    /// the operating system has no resources for another watch. For the same reason, a stream can
    /// end at any time. The default returns `None`.
    ///
    /// # Cancel safety
    /// Dropping the future leaves no subscription behind.
    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        let _ = scope;
        Ok(None)
    }

    /// Returns the register of the processes that use this store.
    ///
    /// Returns `None` if the store cannot know whether a process is running. That is usual for a
    /// store that several machines use. A layer returns the registry of the adapter that it wraps.
    ///
    /// The default returns `None`. The lease of a process that has ended is then free after its
    /// time to live.
    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        None
    }
}

#[deny(clippy::missing_trait_methods)]
impl<A: StorageAdapter + ?Sized> StorageAdapter for Arc<A> {
    forward_calls!([capabilities, head, get, put, delete, list, increment, batch] to self.as_ref());
    forward_calls!([list_level, accepts_conditions, backend_of, flush, watch, process_registry] to self.as_ref());
}
