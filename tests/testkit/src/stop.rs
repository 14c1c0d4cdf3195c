//! A store whose user stops at a certain call, as if its process was killed.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use leasehold_core::{
    BatchOptions, Body, BoxFuture, DeleteOptions, GetOptions, GetResult, Key, Metadata, Operation, Outcome,
    PutOptions, Result, StorageAdapter, Store, Version, async_trait,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{Hooked, Hooks};

/// The moment at which a process stops, relative to its last call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The call does not take effect.
    Before,
    /// The call has taken effect.
    After,
    /// The call takes effect when [`Stop::apply_late_call`] is called.
    Late,
}

/// Counts the calls of one process to all of its stores, and stops it at one of them.
#[derive(Debug)]
pub struct Stop {
    moment: Moment,
    /// The number of calls before the process stops.
    remaining: AtomicUsize,
    stopped: Notify,
    late: Mutex<Option<LateCall>>,
}

struct LateCall(BoxFuture<'static, ()>);

impl fmt::Debug for LateCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LateCall")
    }
}

impl Stop {
    /// Creates a process that does not stop until [`at`](Self::at) is called.
    pub fn new(moment: Moment) -> Arc<Self> {
        let remaining = AtomicUsize::new(usize::MAX);
        Arc::new(Self { moment, remaining, stopped: Notify::new(), late: Mutex::new(None) })
    }

    /// Stops the process at a later call. The next one has the number 0.
    pub fn at(&self, call: usize) {
        self.remaining.store(call, Ordering::Relaxed);
    }

    /// Returns a handle on `store` whose calls belong to this process.
    pub fn wrap(self: &Arc<Self>, store: &Store) -> Store {
        Store::new(Hooked(StoppingStore { inner: store.adapter().clone(), stop: self.clone() }))
    }

    /// Runs `process` until it ends or stops. Returns `None` if it was stopped.
    pub async fn run<T>(&self, process: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.stopped.notified() => None,
            result = process => Some(result),
        }
    }

    /// Performs the call at which the process was stopped with [`Moment::Late`].
    pub async fn apply_late_call(&self) {
        let late = self.late.lock().take();
        if let Some(LateCall(call)) = late {
            call.await;
        }
    }

    async fn pass<T: Send + 'static>(&self, call: impl Future<Output = T> + Send + 'static) -> T {
        if self.remaining.fetch_sub(1, Ordering::Relaxed) != 0 {
            return call.await;
        }
        match self.moment {
            Moment::Before => {}
            Moment::After => _ = call.await,
            Moment::Late => *self.late.lock() = Some(LateCall(Box::pin(async { _ = call.await }))),
        }
        self.stopped.notify_one();
        std::future::pending().await
    }
}

/// A store that passes its calls to a [`Stop`].
struct StoppingStore {
    inner: Arc<dyn StorageAdapter>,
    stop: Arc<Stop>,
}

#[async_trait]
impl Hooks for StoppingStore {
    fn inner(&self) -> &dyn StorageAdapter {
        &*self.inner
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let (inner, key) = (self.inner.clone(), key.clone());
        self.stop.pass(async move { inner.head(&key).await }).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let (inner, key) = (self.inner.clone(), key.clone());
        self.stop.pass(async move { inner.get(&key, options).await }).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let (inner, key) = (self.inner.clone(), key.clone());
        self.stop.pass(async move { inner.put(&key, body, options).await }).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let (inner, key) = (self.inner.clone(), key.clone());
        self.stop.pass(async move { inner.delete(&key, options).await }).await
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let (inner, key) = (self.inner.clone(), key.clone());
        self.stop.pass(async move { inner.increment(&key, delta).await }).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let inner = self.inner.clone();
        self.stop.pass(async move { inner.batch(operations, options).await }).await
    }
}
