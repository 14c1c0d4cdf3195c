//! [`Server`]: the values of a simulated store, with simulated times.

use std::{
    fmt,
    sync::{Arc, Mutex},
};

use futures_util::stream::{self, StreamExt};
use leasehold::{
    BatchOptions, Body, BoxStream, Capabilities, Capability, DeleteOptions, Entry, Environment, GetOptions,
    GetResult, Key, Limits, ListOptions, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter,
    Version, adapter::BatchStep, async_trait, memory::State,
};

/// The number of entries in one page of a list.
pub(super) const PAGE_ENTRIES: usize = 1000;
/// The size of the parts in which a large value is sent.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    /// Reports ages, and needs one request for each write.
    Bucket,
    /// Reports no ages, and commits a batch of writes at once.
    Database,
}

/// A store that responds immediately. Each call is one request, so a list returns only one page.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    name: &'static str,
    pub(super) kind: Kind,
    pub(super) environment: Environment,
    state: Arc<Mutex<State>>,
}

impl Server {
    pub(crate) fn new(name: &'static str, kind: Kind, environment: &Environment) -> Self {
        let state = Arc::new(Mutex::new(State::new(u64::MAX)));
        Self { name, kind, environment: environment.clone(), state }
    }

    fn perform(&self, key: &Key, step: BatchStep) -> Result<Outcome> {
        self.state.lock().unwrap().perform(key, step, self.environment.clock.wall())
    }

    fn add_age(&self, metadata: &mut Metadata) {
        let modified = metadata.modified.filter(|_| self.kind == Kind::Bucket);
        metadata.age = modified.and_then(|time| self.environment.clock.wall().duration_since(time).ok());
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "simulated://{}", self.name)
    }
}

#[async_trait]
impl StorageAdapter for Server {
    fn capabilities(&self) -> Capabilities {
        use Capability::*;
        let common = [Linearizable, ConditionalPut, ConditionalDelete, Durable, Attributes, ExactListSizes];
        let common = common.into_iter().fold(Capabilities::none(Limits::default()), Capabilities::with);
        match self.kind {
            Kind::Bucket => common.with_single_puts(),
            Kind::Database => common.with(UniqueVersions).with(AtomicBatch),
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let mut metadata = self.state.lock().unwrap().head(key);
        metadata.iter_mut().for_each(|metadata| self.add_age(metadata));
        Ok(metadata)
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut result = self.state.lock().unwrap().get(key, &options)?;
        if let GetResult::Found(object) = &mut result {
            self.add_age(&mut object.metadata);
            // As a stream, only the bytes that the server sends are counted.
            if let Some(bytes) = object.body.as_bytes().filter(|bytes| bytes.len() > CHUNK_BYTES) {
                let chunks = Vec::from_iter(bytes.chunks(CHUNK_BYTES).map(|it| Ok(bytes.slice_ref(it))));
                object.body = Body::from_stream(stream::iter(chunks).boxed(), object.body.size());
            }
        }
        Ok(result)
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        match self.perform(key, BatchStep::Put(body.bytes().await?, options))? {
            Outcome::Put(version) => Ok(version),
            _ => unreachable!("a put returns a version"),
        }
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.perform(key, BatchStep::Delete(options)).map(drop)
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let mut page = self.state.lock().unwrap().page(&options, PAGE_ENTRIES);
        page.iter_mut().for_each(|entry| self.add_age(&mut entry.metadata));
        stream::iter(page).map(Ok).boxed()
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let mut steps = Vec::new();
        for operation in operations {
            let key = operation.key().clone();
            steps.push(operation.into_step(u64::MAX).await.map(|step| (key, step)));
        }
        self.state.lock().unwrap().perform_batch(steps, options.atomic, self.environment.clock.wall()).0
    }

    async fn flush(&self) -> Result<()> {
        Ok(())
    }
}
