//! Long downloads from a server that closes a response which is not read, on a paused clock.

#![expect(clippy::unwrap_used, reason = "a failed call fails the test")]

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{
    Body, BoxFuture, Bytes, Clock, Environment, Error, ErrorKind, GetOptions, GetResult, Key, Result, Store,
    transfer::Link,
};
use leasehold_memory::Memory;
use tokio::time::{Instant, sleep};

const MIB: usize = 1 << 20;
const CHUNK_BYTES: usize = MIB / 4;
const SIZE: usize = 64 * MIB;
/// The time after which MinIO closes a response that is not read.
const MAX_IDLE_TIME: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct PausedClock(Instant);

impl Clock for PausedClock {
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn boottime(&self) -> Duration {
        self.0.elapsed()
    }

    fn wall(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + self.0.elapsed()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(sleep(duration))
    }
}

#[derive(Clone)]
struct Server {
    store: Store,
    /// The time in which one connection carries a chunk.
    chunk_time: Duration,
    /// The number of next requests that fail.
    failures: Arc<AtomicU64>,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}

impl Server {
    /// Returns a server and its value, in which a misplaced chunk would show.
    async fn start(chunk_time: Duration) -> (Self, Bytes) {
        let chunks: Vec<_> = (0..SIZE / CHUNK_BYTES).map(|it| vec![(it % 251) as u8; CHUNK_BYTES]).collect();
        let (store, value) = (Store::new(Memory::new()), Bytes::from(chunks.concat()));
        store.put("k", value.clone()).await.unwrap();
        (Self { store, chunk_time, failures: Arc::default() }, value)
    }

    async fn get(self, key: Key, options: GetOptions) -> Result<GetResult> {
        if self.failures.load(Ordering::Relaxed) > 0 {
            self.failures.fetch_sub(1, Ordering::Relaxed);
            return Err(Error::new(ErrorKind::Unavailable, "the server failed"));
        }
        let mut object = self.store.adapter().get(&key, options).await?.found().unwrap();
        let (bytes, chunk_time) = (object.body.bytes().await?, self.chunk_time);
        let chunks = stream::try_unfold((bytes, Instant::now()), move |(mut rest, last_read)| async move {
            if rest.is_empty() {
                return Ok(None);
            }
            if last_read.elapsed() > MAX_IDLE_TIME {
                return Err(Error::new(ErrorKind::Unavailable, "the connection was closed"));
            }
            sleep(chunk_time).await;
            Ok(Some((rest.split_to(CHUNK_BYTES.min(rest.len())), (rest, Instant::now()))))
        });
        object.body = Body::from_stream(chunks.boxed(), None);
        Ok(GetResult::Found(object))
    }

    /// Downloads `value`, and calls `after_chunk` with the number of bytes so far.
    async fn expect(&self, value: &Bytes, after_chunk: impl AsyncFn(usize)) {
        let clock = Arc::new(PausedClock(Instant::now()));
        let environment = Environment { clock, ..Environment::default() };
        let link = Arc::new(Link::new(Link::DEFAULT_RETRY_TIME, environment).parallel());
        let key = Key::new("k").unwrap();
        let first = self.clone().get(key.clone(), GetOptions::default()).await.unwrap();
        let mut chunks = link.download(self, &key, first, Self::get).found().unwrap().body.into_stream();
        let mut position = 0;
        while let Some(chunk) = chunks.try_next().await.unwrap() {
            assert!(value[position..].starts_with(&chunk), "wrong bytes at {position}");
            position += chunk.len();
            after_chunk(position).await;
        }
        assert_eq!(position, SIZE);
    }

    async fn replace(&self) {
        self.store.put("k", vec![255; SIZE]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn download_on_slow_link_outlasts_a_late_write() {
    for replaced_at in [2 * MIB, 20 * MIB, 60 * MIB, SIZE] {
        let (server, value) = Server::start(Duration::from_secs(4)).await;
        let after_chunk = async |position| {
            if position == replaced_at {
                server.replace().await;
            }
        };
        server.expect(&value, after_chunk).await;
    }
}

// An upload reads a whole part, and then waits for a slow destination.
#[tokio::test(start_paused = true)]
async fn download_with_pauses_outlasts_a_late_write() {
    let (server, value) = Server::start(Duration::from_millis(1)).await;
    let after_chunk = async |position: usize| {
        if position == 16 * MIB {
            server.replace().await;
        }
        if position.is_multiple_of(8 * MIB) {
            sleep(Duration::from_secs(20)).await;
        }
    };
    server.expect(&value, after_chunk).await;
}

#[tokio::test(start_paused = true)]
async fn long_download_stays_parallel_after_failed_requests() {
    let (server, value) = Server::start(Duration::from_secs(4)).await;
    let start = Instant::now();
    let fail_next_request = async |position: usize| {
        // No range starts in the middle of another one, so this is the request for the whole rest.
        if position % (4 * MIB) == 3 * MIB {
            server.failures.store(1, Ordering::Relaxed);
        }
    };
    server.expect(&value, fail_next_request).await;
    let sequential = server.chunk_time * (SIZE / CHUNK_BYTES) as u32;
    assert!(start.elapsed() < sequential / 6, "{:?}", start.elapsed());
}
