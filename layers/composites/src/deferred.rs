//! [`Deferred`]: a store that is opened by its first call.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use futures_util::{
    future::{FutureExt, Shared, WeakShared},
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_core::{
    Backend, BatchOptions, BoxFuture, BoxStream, Capabilities, Entry, Error, ErrorKind, GetOptions,
    GetResult, Key, ListOptions, Operation, Outcome, ProcessRegistry, Result, StorageAdapter, Store,
    async_trait, forward_calls,
};
use parking_lot::Mutex;

use crate::reserved_keys::{FOLDER, ReservedKeys};

/// The number of combined stores that can contain each other.
const MAX_DEPTH: u8 = 8;

type Attempt = BoxFuture<'static, Result<Store>>;

/// A store that is opened by its first call. Until that succeeds, each call tries again and fails.
///
/// Use it for an underlying store that cannot be opened when the process starts, such as a database
/// that is down. The keys of the other underlying stores are available then. Stack files do this by
/// themselves.
///
/// # Examples
///
/// ```
/// # use leasehold_composites::Deferred;
/// # use leasehold_core::{StorageAdapter, Store};
/// # use leasehold_memory::Memory;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let capabilities = Memory::new().capabilities();
/// let connect = || async { Ok(Store::new(Memory::new())) };
/// let store = Store::new(Deferred::new("the archive", capabilities, connect));
/// store.put("report", "42 orders").await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Deferred(Arc<State>, ReservedKeys);

struct State {
    name: String,
    capabilities: Capabilities,
    open: Box<dyn Fn() -> Attempt + Send + Sync>,
    /// Calls at the same time wait for the same attempt.
    attempt: Mutex<Option<WeakShared<Attempt>>>,
    store: OnceLock<Store>,
}

impl Deferred {
    /// Creates a store that calls `open` until it succeeds. `open` must not create an empty store.
    ///
    /// The store has this name and these capabilities. If the opened store lacks one of the
    /// capabilities, calls fail.
    pub fn new<F>(
        name: impl Into<String>,
        capabilities: Capabilities,
        open: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        let open = Box::new(move || open().boxed());
        let state = State {
            name: name.into(),
            capabilities,
            open,
            attempt: Mutex::new(None),
            store: OnceLock::new(),
        };
        Self(Arc::new(state), ReservedKeys::default())
    }

    /// Declares that the store is itself a combined store. `depth` is 1 if none of its underlying
    /// stores is one, and otherwise one more than the greatest depth of an underlying store.
    ///
    /// A combined store around this store needs the depth to find its own records and attributes.
    #[must_use]
    pub fn composite_depth(mut self, depth: u8) -> Self {
        let record = Key::new(format!("{}composite", FOLDER.repeat(depth.min(MAX_DEPTH).into())));
        self.1.include(&record.expect("the key is short and valid"));
        self
    }

    /// Returns `true` if `error` means that a store has failed, and can return with its values.
    ///
    /// Other errors mean that the settings are wrong, or that it is another store.
    pub fn is_outage(error: &Error) -> bool {
        use ErrorKind::{PermissionDenied, StoreNotFound, Throttled, Timeout, Unavailable, Unexpected};
        matches!(
            error.kind(),
            Unavailable | Timeout | Throttled | StoreNotFound | PermissionDenied | Unexpected
        )
    }

    async fn adapter(&self) -> Result<&dyn StorageAdapter> {
        if let Some(store) = self.0.store.get() {
            return Ok(&**store.adapter());
        }
        let store = self.attempt().await.map_err(|error| self.explain(error))?;
        let offered = store.capabilities();
        if let Some(missing) = self.0.capabilities.iter().find(|claimed| !offered.supports(*claimed)) {
            let message = format!(
                "the store lacks {missing}, which was unknown during its outage; restart this process"
            );
            return Err(Error::new(ErrorKind::Unsupported(missing), message).with_store(self));
        }
        Ok(&**self.0.store.get_or_init(|| store).adapter())
    }

    /// Returns the running attempt to open the store, or starts one.
    fn attempt(&self) -> Shared<Attempt> {
        let mut last = self.0.attempt.lock();
        let running = last.as_ref().and_then(|last| last.upgrade()).filter(|last| last.peek().is_none());
        let attempt = running.unwrap_or_else(|| (self.0.open)().shared());
        *last = attempt.downgrade();
        attempt
    }

    fn explain(&self, error: Error) -> Error {
        match error.kind() {
            // With this kind, callers would create an empty store in its place.
            ErrorKind::StoreNotFound => {
                let message = "the store is missing; check its URL, and that its file system is mounted";
                Error::new(ErrorKind::Unavailable, message).with_store(self)
            }
            _ => error.with_store(self),
        }
    }
}

impl fmt::Debug for Deferred {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Deferred({})", self.0.name)
    }
}

impl fmt::Display for Deferred {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.name)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for Deferred {
    forward_calls!([list_level] to None);
    forward_calls!(async [head, put, delete, increment, watch] to self.adapter().await?);

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities
    }

    fn backend_of(&self, key: &Key) -> Backend {
        self.0.store.get().map_or(self.0.capabilities.backend(), |store| store.adapter().backend_of(key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        // A combined store learns the depth of an underlying store from the records that it refuses
        // to read.
        self.1.check(key)?;
        self.adapter().await?.get(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let deferred = self.clone();
        let entries = async move { deferred.adapter().await.map(|adapter| adapter.list(options)) };
        stream::once(entries).try_flatten().boxed()
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        match self.adapter().await {
            Ok(adapter) => adapter.batch(operations, options).await,
            Err(error) => operations
                .iter()
                .map(|operation| Err(error.clone().with_context("batch", operation.key())))
                .collect(),
        }
    }

    fn accepts_conditions(&self) -> bool {
        self.0.store.get().is_some_and(|store| store.adapter().accepts_conditions())
    }

    async fn flush(&self) -> Result<()> {
        match self.0.store.get() {
            Some(store) => store.flush().await,
            None => Ok(()),
        }
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        self.0.store.get()?.adapter().process_registry()
    }
}
