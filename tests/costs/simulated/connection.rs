//! [`Connection`]: the client of a simulated server, and the network between them.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold::{
    BatchOptions, Body, BoxStream, Capabilities, Clock, DeleteOptions, Entry, Error, GetOptions, GetResult,
    Key, ListOptions, Metadata, Object, Operation, Outcome, PutOptions, Result, StorageAdapter, Version,
    adapter::batch_by_key, async_trait, transfer::Link,
};
use tokio::sync::mpsc;

use super::{
    Counts,
    server::{CHUNK_BYTES, Kind, PAGE_ENTRIES, Server},
};

/// The time of a request, and also that of its response.
const ONE_WAY: Duration = Duration::from_millis(15);
/// The number of bytes that a server sends before the client reads them, as on Linux.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// The number of concurrent requests for a batch, as in the S3 client.
const BATCH_REQUESTS: usize = 32;

#[derive(Clone, Debug)]
pub(super) struct Connection {
    kind: Kind,
    clock: Arc<dyn Clock>,
    server: Arc<dyn StorageAdapter>,
    counts: Arc<Counts>,
    link: Arc<Link>,
}

impl Connection {
    /// Creates a connection to `server`, which it calls through `counted`.
    pub(super) fn new(server: &Server, counted: Arc<dyn StorageAdapter>, counts: Arc<Counts>) -> Self {
        let link = Link::new(Duration::from_secs(60), server.environment.clone()).parallel();
        let clock = server.environment.clock.clone();
        Self { kind: server.kind, clock, server: counted, counts, link: Arc::new(link) }
    }

    async fn request<T>(&self, call: impl Future<Output = T>) -> T {
        let _in_flight = InFlight::new(&self.counts);
        self.clock.sleep(ONE_WAY).await;
        let response = call.await;
        self.clock.sleep(ONE_WAY).await;
        response
    }

    async fn write<T>(&self, call: impl Future<Output = T>) -> T {
        self.counts.commits.fetch_add((self.kind == Kind::Database).into(), Relaxed);
        self.request(call).await
    }

    /// Sends one get. The server fills the buffer of the socket, also if the caller never reads it.
    async fn get_once(self, key: Key, options: GetOptions) -> Result<GetResult> {
        let Object { metadata, range, body, .. } = match self.request(self.server.get(&key, options)).await? {
            GetResult::Found(object) if object.body.as_bytes().is_none() => object,
            result => return Ok(result),
        };
        let (socket, mut received) = mpsc::channel(SOCKET_BUFFER_BYTES / CHUNK_BYTES);
        let (size, mut chunks, in_flight) = (body.size(), body.into_stream(), InFlight::new(&self.counts));
        tokio::spawn(async move {
            let _in_flight = in_flight;
            while let Some(chunk) = chunks.next().await
                && socket.send(chunk).await.is_ok()
            {}
        });
        let chunks = stream::poll_fn(move |context| received.poll_recv(context));
        Ok(GetResult::Found(Object::new(metadata, range, Body::from_stream(chunks.boxed(), size))))
    }

    async fn page(&self, options: ListOptions) -> Result<Vec<Entry>> {
        self.request(async { self.server.list(options).try_collect().await }).await
    }
}

impl fmt::Display for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.server, f)
    }
}

#[async_trait]
impl StorageAdapter for Connection {
    fn capabilities(&self) -> Capabilities {
        self.server.capabilities()
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.request(self.server.head(key)).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let first = self.clone().get_once(key.clone(), options).await?;
        Ok(self.link.download(self, key, first, Self::get_once))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.write(self.server.put(key, body, options)).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.write(self.server.delete(key, options)).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let pages = stream::try_unfold(Some((self.clone(), options)), async |next| {
            let Some((connection, mut options)) = next else { return Ok::<_, Error>(None) };
            let page = connection.page(options.clone()).await?;
            options.start_after = page.last().map(|entry| entry.key.clone());
            let next = (page.len() == PAGE_ENTRIES).then_some((connection, options));
            Ok(Some((stream::iter(page).map(Ok), next)))
        });
        pages.try_flatten().boxed()
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let only_reads = operations.iter().all(|operation| matches!(operation, Operation::Get(..)));
        match self.kind {
            Kind::Bucket => batch_by_key(self, operations, options, BATCH_REQUESTS).await,
            Kind::Database if only_reads => self.request(self.server.batch(operations, options)).await,
            Kind::Database => self.write(self.server.batch(operations, options)).await,
        }
    }

    async fn flush(&self) -> Result<()> {
        Ok(())
    }
}

/// A request that counts as in flight until it is dropped.
struct InFlight(Arc<Counts>);

impl InFlight {
    fn new(counts: &Arc<Counts>) -> Self {
        counts.most_in_flight.fetch_max(counts.in_flight.fetch_add(1, Relaxed) + 1, Relaxed);
        Self(counts.clone())
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Relaxed);
    }
}
