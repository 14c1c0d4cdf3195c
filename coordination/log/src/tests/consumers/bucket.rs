//! A store like a bucket on paused time: it reports ages and no changes, and counts requests.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{StreamExt, stream};
use leasehold_coordination::{Node, TokioClock, Ttl};
use leasehold_core::{
    Body, BoxStream, ChangeStream, DeleteOptions, Entry, Error, ErrorKind, GetOptions, GetResult, Key,
    ListOptions, Metadata, PutOptions, Result, StorageAdapter, Store, Version, WatchScope, async_trait,
};
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::{Batch, Consumer, GroupStatus, Join, Log, Message};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Requests {
    pub(super) puts: u32,
    pub(super) lists: u32,
    pub(super) gets: u32,
}

/// One client of the store.
#[derive(Clone, Debug)]
pub(super) struct Bucket {
    memory: Memory,
    clock: TokioClock,
    written: Arc<Mutex<HashMap<Key, Instant>>>,
    pub(super) requests: Arc<Mutex<Requests>>,
    is_cut_off: Arc<AtomicBool>,
}

impl Bucket {
    /// Creates a store with the log `log`.
    pub(super) async fn with_log(partitions: u32) -> (Self, Log) {
        let (written, requests, is_cut_off) = Default::default();
        let bucket = Self { memory: Memory::new(), clock: TokioClock::new(), written, requests, is_cut_off };
        let log = Log::create(&bucket.store(), "log").partitions(partitions).await.unwrap();
        (bucket, log)
    }

    pub(super) fn store(&self) -> Store {
        Store::new(Hooked(self.clone())).with_clock(self.clock.clone())
    }

    /// Returns another client, which can be cut off alone, and its handle of the log.
    pub(super) async fn client(&self) -> (Self, Log) {
        let client = Self { is_cut_off: Arc::default(), ..self.clone() };
        let log = Log::open(&client.store(), "log").await.unwrap();
        (client, log)
    }

    pub(super) fn cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::Relaxed);
    }

    fn send(&self, count: impl FnOnce(&mut Requests)) -> Result<()> {
        if self.is_cut_off.load(Ordering::Relaxed) {
            return Err(Error::new(ErrorKind::Unavailable, "the client is cut off"));
        }
        count(&mut self.requests.lock());
        Ok(())
    }

    fn age(&self, key: &Key) -> Option<Duration> {
        self.written.lock().get(key).map(Instant::elapsed)
    }
}

#[async_trait]
impl Hooks for Bucket {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.memory
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.send(|requests| requests.gets += 1)?;
        Ok(self.memory.head(key).await?.map(|metadata| metadata.age(self.age(key))))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.send(|requests| requests.gets += 1)?;
        let mut result = self.memory.get(key, options).await?;
        if let GetResult::Found(object) = &mut result {
            object.metadata.age = self.age(key);
        }
        Ok(result)
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.send(|requests| requests.puts += 1)?;
        let version = self.memory.put(key, body, options).await?;
        self.written.lock().insert(key.clone(), Instant::now());
        Ok(version)
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.send(|_| ())?;
        self.memory.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        match self.send(|requests| requests.lists += 1) {
            Ok(()) => self.memory.list(options),
            Err(error) => stream::iter([Err(error)]).boxed(),
        }
    }

    async fn watch(&self, _: &WatchScope) -> Result<Option<ChangeStream>> {
        Ok(None)
    }
}

/// A time to live that needs few renewals, and so little CPU time.
pub(super) const TTL: Duration = Duration::from_secs(30);

/// Returns a request to join with the default options.
pub(super) fn join(log: &Log, node: &str) -> Join {
    log.join("group", Node::new(node).unwrap()).ttl(Ttl::new(TTL).unwrap())
}

/// Appends one message with `value` to each partition of the last generation.
pub(super) async fn append_to_each(log: &Log, value: &'static str) {
    let writer = log.writer();
    for partition in 0..log.settings().await.unwrap().current().partitions {
        writer.append(Message::new(value)).partition(partition).await.unwrap();
    }
    writer.close().await;
}

/// Returns the next batch, which must come within two minutes.
pub(super) async fn next(consumer: &mut Consumer) -> Batch<'static> {
    timeout(Duration::from_secs(120), consumer.next()).await.unwrap().unwrap().unwrap().into_owned()
}

/// Commits all messages until the group has finished. Returns their values.
pub(super) async fn drain(join: Join) -> Result<Vec<String>> {
    let (mut consumer, mut values) = (join.until_empty().await?, Vec::new());
    while let Some(batch) = timeout(Duration::from_secs(600), consumer.next()).await.unwrap()? {
        values.extend(batch.messages().iter().map(|it| String::from_utf8(it.value.to_vec()).unwrap()));
        batch.commit().await?;
    }
    assert!(consumer.has_finished());
    consumer.leave().await.map(|()| values)
}

pub(super) async fn status(log: &Log) -> GroupStatus {
    log.status().await.unwrap().groups.remove(0)
}

pub(super) async fn seconds(count: u64) {
    sleep(Duration::from_secs(count)).await;
}
