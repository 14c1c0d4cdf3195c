//! The network of [`Ticks`].
//!
//! The layer `FaultInjection` only delays a request. Here the response takes time, too, so that a
//! caller also drops calls that have taken effect.

use std::{sync::Arc, time::Duration};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{
    BatchOptions, Body, BoxStream, DeleteOptions, Entry, Error, ErrorKind, GetOptions, GetResult, Key,
    ListOptions, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter, Version, async_trait,
};
use parking_lot::Mutex;

use super::Ticks;
use crate::Hooks;

pub(super) struct Link {
    inner: Arc<dyn StorageAdapter>,
    one_way: Duration,
    loss: f64,
    random: Mutex<fastrand::Rng>,
}

#[derive(Clone, Copy, PartialEq)]
enum Lost {
    Request,
    Response,
}

impl Lost {
    fn error(self, is_write: bool) -> Error {
        let error = Error::new(ErrorKind::Unavailable, "the network of the test lost a message");
        if is_write && self == Self::Response { error.indeterminate() } else { error }
    }
}

impl Link {
    pub(super) fn new(inner: Arc<dyn StorageAdapter>, ticks: &Ticks) -> Self {
        let random = Mutex::new(fastrand::Rng::with_seed(ticks.period.as_millis() as u64));
        Self { inner, one_way: ticks.latency / 2, loss: ticks.loss, random }
    }

    /// Decides what is lost, and returns the request.
    fn send<F: Future>(&self, call: F) -> impl Future<Output = Result<F::Output, Lost>> + use<F> {
        let mut random = self.random.lock();
        let lost =
            (random.f64() < self.loss).then(|| if random.bool() { Lost::Request } else { Lost::Response });
        let one_way = self.one_way;
        async move {
            travel(one_way).await;
            let output = if lost == Some(Lost::Request) { Err(Lost::Request) } else { Ok(call.await) };
            travel(one_way).await;
            lost.map_or(output, Err)
        }
    }
}

async fn travel(time: Duration) {
    if !time.is_zero() {
        tokio::time::sleep(time).await;
    }
}

#[async_trait]
impl Hooks for Link {
    fn inner(&self) -> &dyn StorageAdapter {
        &*self.inner
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.send(self.inner.head(key)).await.map_err(|lost| lost.error(false))?
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.send(self.inner.get(key, options)).await.map_err(|lost| lost.error(false))?
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.send(self.inner.put(key, body, options)).await.map_err(|lost| lost.error(true))?
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.send(self.inner.delete(key, options)).await.map_err(|lost| lost.error(true))?
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let inner = self.inner.clone();
        let page = self.send(async move { inner.list(options).collect::<Vec<_>>().await });
        let entries = async { stream::iter(page.await.unwrap_or_else(|lost| vec![Err(lost.error(false))])) };
        stream::once(entries).flatten().boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.send(self.inner.increment(key, delta)).await.map_err(|lost| lost.error(true))?
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let writes: Vec<_> =
            operations.iter().map(|operation| !matches!(operation, Operation::Get(..))).collect();
        let results = self.send(self.inner.batch(operations, options)).await;
        results.unwrap_or_else(|lost| writes.into_iter().map(|is_write| Err(lost.error(is_write))).collect())
    }
}
