//! The [`StorageAdapter`] implementation.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering},
};

use futures_util::StreamExt;
use leasehold_core::{
    BatchOptions, Body, BoxStream, Capabilities, ChangeStream, DeleteOptions, Entry, Error, GetOptions,
    GetResult, Key, ListOptions, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter,
    UploadProgress, Version, WatchScope, async_trait, transfer::Link,
};
use tokio::{sync::Semaphore, task::JoinSet};
use tonic::Status;

use crate::{
    Consistency, MAX_CONTENT_BYTES,
    client::Client,
    list,
    messages::{
        DeleteRequest, DeleteTarget, FlushRequest, GetRequest, HeadRequest, IncrementRequest, PutRequest,
        PutStart, PutTarget, WatchRequest,
    },
    value::{self, ReceivedValue},
};

/// The largest number of watches of a client. Further callers poll.
///
/// A server accepts 1,000 calls at the same time on each connection. Without this limit, watches
/// could block all others.
pub(crate) const MAX_WATCHES: usize = 500;

/// A store that another host serves.
///
/// [`Remote::connect`] opens one. Clones share the connections.
#[derive(Clone, Debug)]
pub struct Remote(pub(crate) Arc<Inner>);

#[derive(Debug)]
pub(crate) struct Inner {
    /// The URL, without secrets.
    pub(crate) url: String,
    pub(crate) client: Client,
    pub(crate) link: Arc<Link>,
    pub(crate) capabilities: Capabilities,
    /// One for each further watch.
    pub(crate) watches: Arc<Semaphore>,
}

impl Remote {
    /// Returns `true` if the server has reported that its store
    /// [decrypts](leasehold_core::Store::decrypts). Servers up to 0.2.0 do not report that.
    pub fn decrypts(&self) -> bool {
        self.0.client.is_decrypted.load(Ordering::Relaxed)
    }
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.url)
    }
}

#[async_trait]
impl StorageAdapter for Remote {
    fn capabilities(&self) -> Capabilities {
        self.0.capabilities
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let request = HeadRequest { key: key.as_str().to_owned(), min_index: self.min_index(false) };
        let response = self.0.client.read(|calls| calls.unary(request.clone())).await;
        let metadata =
            response.and_then(|response| response.metadata.map(|found| found.into_metadata()).transpose());
        metadata.map_err(self.annotate("head", key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let result = self.get_once(key, options).await?;
        Ok(self.0.link.download(self, key, result, |store, key, options| async move {
            store.get_once(&key, options).await
        }))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let target = PutTarget::new(key, &options);
        let size = body.size();
        let start =
            |id| PutStart { id: Some(id), target: Some(target.clone()), size, latest: options.is_latest };
        let report = || {
            let progress = options.progress.clone();
            move |_: &PutRequest| progress.iter().for_each(UploadProgress::report)
        };
        let response = match body.try_into_bytes() {
            Ok(content) if content.len() <= MAX_CONTENT_BYTES => {
                let request =
                    |id| PutRequest { start: Some(start(id)), content: content.clone(), is_last: true };
                self.0.client.write_message(request).await
            }
            Ok(content) => {
                let requests = |id| value::split_into_messages(start(id), content.clone()).inspect(report());
                self.0.client.upload(|calls, id| Some(calls.requests(requests(id)))).await
            }
            Err(body) => {
                let mut chunks = Some(body.into_stream());
                let failure = value::StreamFailure::default();
                let mut requests = |id| {
                    Some(
                        value::convert_to_messages(start(id), chunks.take()?, failure.clone())
                            .inspect(report()),
                    )
                };
                let response = self.0.client.upload(|calls, id| Some(calls.requests(requests(id)?))).await;
                response.map_err(|error| failure.cause_of(error))
            }
        };
        response.map(|response| Version::new(response.version)).map_err(self.annotate("put", key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let (latest, target) = (options.is_latest, DeleteTarget::new(key, options));
        let request = |id| DeleteRequest { id: Some(id), target: Some(target.clone()), latest };
        let response = self.0.client.write_message(request).await;
        response.map(drop).map_err(self.annotate("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        list::list(self.clone(), options)
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let request = |id| IncrementRequest { id: Some(id), key: key.as_str().to_owned(), delta };
        let response = self.0.client.write_message(request).await;
        response.map(|response| response.sum).map_err(self.annotate("increment", key))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.perform_batch(operations, options).await
    }

    fn accepts_conditions(&self) -> bool {
        self.0.client.accepts_conditions.load(Ordering::Relaxed)
    }

    async fn flush(&self) -> Result<()> {
        let response = self.0.client.read(|calls| calls.unary(FlushRequest {})).await;
        response.map(drop).map_err(|error| error.with_operation("flush").with_store(self))
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        if self.0.client.position.consistency != Consistency::Latest {
            // After a notification, another member could still return the old value.
            return Ok(None);
        }
        let Ok(permit) = self.0.watches.clone().try_acquire_owned() else { return Ok(None) };
        let request = match scope {
            WatchScope::Key(key) => {
                WatchRequest { key: Some(key.as_str().to_owned()), prefix: String::new() }
            }
            WatchScope::Prefix(prefix) => WatchRequest { key: None, prefix: prefix.as_str().to_owned() },
        };
        let watch = self.0.client.read(async |calls| {
            let mut responses = calls.responses(request.clone()).await?;
            let is_watching = responses.message().await?.is_some_and(|first| first.is_watching);
            Ok::<_, Status>(is_watching.then_some(responses))
        });
        let responses = watch.await.map_err(|error| error.with_operation("watch").with_store(self))?;
        let Some(mut responses) = responses else { return Ok(None) };
        let (notifier, changes) = ChangeStream::channel();
        let mut task = JoinSet::new();
        task.spawn(async move {
            while let Ok(Some(_)) = responses.message().await {
                notifier.notify();
            }
            drop(permit);
        });
        // Dropping the set aborts the task, which ends the call.
        Ok(Some(changes.guarded_by(task)))
    }
}

impl Remote {
    /// Reads a value whose body ends if the connection breaks.
    async fn get_once(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let (latest, min_index) = (options.is_latest, self.min_index(options.is_latest));
        let request = GetRequest { min_index, latest, ..GetRequest::new(key, options) };
        let value = self.0.client.read(|calls| value::read(calls, request.clone())).await;
        value.and_then(ReceivedValue::into_result).map_err(self.annotate("get", key))
    }

    pub(crate) fn min_index(&self, is_latest: bool) -> Option<u64> {
        self.0.client.position.min_index().filter(|_| !is_latest)
    }

    /// Returns a function that adds the operation, the key and the store to an error.
    pub(crate) fn annotate(&self, operation: &'static str, key: &Key) -> impl Fn(Error) -> Error {
        move |error| error.with_context(operation, key).with_store(self)
    }
}
