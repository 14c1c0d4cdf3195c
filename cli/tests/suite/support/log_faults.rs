//! Checks logs while their processes are killed and paused and lose responses.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{
        Arc, Mutex,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::BoxFuture;
use leasehold::{
    Body, Bytes, DeleteOptions, ErrorKind, GetOptions, GetResult, Key, PutOptions, Result, StorageAdapter,
    Store, Version, async_trait,
    coordination::Token,
    layers::FaultInjection,
    log::{Log, Message, Position, Reader, Retention},
};
use leasehold_conformance::Effort;
use leasehold_testkit::{Hooked, Hooks};
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{sleep, timeout},
};

const LOGS: &str = "_cluster/logs/";

/// The store as one process sees it. The process is killed before or after one of its requests.
struct Process {
    store: Store,
    faulty: Store,
    remaining_steps: AtomicI64,
    killed: Arc<Notify>,
}

impl Process {
    /// Returns the store for a request. The test of conditional writes meets no faults.
    fn adapter(&self, key: &Key) -> &dyn StorageAdapter {
        let store = if key.starts_with(LOGS) { &self.faulty } else { &self.store };
        &**store.adapter()
    }

    async fn call<T>(&self, key: &Key, request: BoxFuture<'_, T>) -> T {
        self.step(key).await;
        let result = request.await;
        self.step(key).await;
        result
    }

    async fn step(&self, key: &Key) {
        if key.starts_with(LOGS) && self.remaining_steps.fetch_sub(1, Relaxed) <= 0 {
            self.killed.notify_one();
            pending().await
        }
    }
}

#[async_trait]
impl Hooks for Process {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.store.adapter()
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.call(key, self.adapter(key).get(key, options)).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.call(key, self.adapter(key).put(key, body, options)).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.call(key, self.adapter(key).delete(key, options)).await
    }
}

#[derive(Clone, Copy)]
enum Role {
    Writer,
    Reader,
    Compaction,
}

/// What the processes of one log have learned.
#[derive(Default)]
struct History {
    /// The values at the offsets that readers have received, and that writers were given.
    read: Mutex<BTreeMap<u64, Bytes>>,
    acknowledged: Mutex<BTreeMap<u64, Bytes>>,
    /// The source of unique values and of tokens.
    counter: AtomicU64,
    /// The number of acknowledged messages at which writers wait.
    goal: AtomicU64,
    kills: AtomicU64,
    compactions: AtomicU64,
}

impl History {
    /// Starts a process again and again.
    async fn run(
        self: Arc<Self>,
        store: Store,
        faults: FaultInjection,
        name: &str,
        (seed, role): (u64, Role),
    ) {
        for life in (seed * 7..).map(|run| 20 + run * 37 % 150) {
            let (killed, faulty) = (Arc::new(Notify::new()), store.clone().layer(faults.clone()));
            // A compaction of many slots needs more steps.
            let is_spared = matches!(role, Role::Compaction) && life.is_multiple_of(4);
            let remaining_steps = AtomicI64::new(if is_spared { i64::MAX } else { life as i64 });
            let own = Store::new(Hooked(Process {
                store: store.clone(),
                faulty,
                remaining_steps,
                killed: killed.clone(),
            }));
            tokio::select! {
                () = killed.notified() => { self.kills.fetch_add(1, Relaxed); }
                result = Box::pin(self.process(&own, name, role, life)) => {
                    let is_corrupt = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Corrupt);
                    assert!(!is_corrupt, "{result:?}");
                }
            }
            sleep(Duration::from_millis(life)).await;
        }
    }

    async fn process(&self, store: &Store, name: &str, role: Role, life: u64) -> Result<()> {
        let (log, unread) = (Log::open(store, name).await?, self.first_unread());
        match role {
            Role::Writer => self.write(&log).await,
            Role::Reader if life.is_multiple_of(2) => self.read(log.read_all().follow()).await,
            Role::Reader => self.read(log.read(Position::new(0, 0, unread)).follow()).await,
            Role::Compaction if life.is_multiple_of(3) => log.trim(Position::new(0, 0, unread / 2)).await,
            Role::Compaction => {
                log.compact().await?;
                self.compactions.fetch_add(1, Relaxed);
                Ok(())
            }
        }
    }

    async fn write(&self, log: &Log) -> Result<()> {
        let next = || self.counter.fetch_add(1, Relaxed) + 1;
        let writer =
            if log.is_exclusive() { log.take_over(0, Token::new(next())).await? } else { log.writer() };
        loop {
            while self.has_reached_goal() {
                sleep(Duration::from_millis(50)).await;
            }
            let value = Bytes::from(next().to_string());
            let offset = writer.append(Message::new(value.clone())).await?.offset;
            assert_eq!(self.acknowledged.lock().unwrap().insert(offset, value), None, "offset {offset}");
            // Otherwise the writers would leave no time for the other processes.
            sleep(Duration::from_millis(20)).await;
        }
    }

    async fn read(&self, mut reader: Reader) -> Result<()> {
        let mut expected = None;
        while let Some(message) = reader.next().await? {
            let offset = message.position.offset;
            assert_eq!(expected.replace(offset + 1).unwrap_or(offset), offset, "a reader has jumped");
            let other = self.read.lock().unwrap().insert(offset, message.value.clone());
            assert!(other.is_none_or(|other| other == message.value), "readers differ at offset {offset}");
        }
        Ok(())
    }

    fn has_reached_goal(&self) -> bool {
        self.acknowledged.lock().unwrap().len() as u64 >= self.goal.load(Relaxed)
    }

    fn first_unread(&self) -> u64 {
        let read = self.read.lock().unwrap();
        (0..).find(|offset| !read.contains_key(offset)).unwrap()
    }

    /// Checks each acknowledged message. Retention has removed those before `first`.
    fn check(&self, first: u64) {
        let (mut all, mut offsets) = (self.read.lock().unwrap().clone(), BTreeMap::new());
        for (offset, value) in self.acknowledged.lock().unwrap().iter() {
            match all.insert(*offset, value.clone()) {
                Some(read) => assert_eq!(read, value, "offset {offset}"),
                None => assert!(*offset < first, "offset {offset} is lost"),
            }
        }
        for (offset, value) in all {
            assert_eq!(offsets.insert(value, offset), None, "offset {offset} repeats a message");
        }
    }
}

async fn check_log(store: &Store, name: &'static str, log: Log) {
    let faults = FaultInjection::seeded(1).lose_request(0.02).lose_reply(0.05).apply_late(0.03);
    let faults = faults.delay(0.02, Duration::from_millis(300));
    let (history, mut processes) = (Arc::new(History::default()), JoinSet::new());
    for role in (0..).zip([Role::Writer, Role::Reader, Role::Compaction].repeat(2)) {
        processes.spawn(history.clone().run(store.clone(), faults.clone(), name, role));
    }
    let mut run_until = async |is_reached: &(dyn Fn() -> bool + Sync)| {
        while !is_reached() {
            if let Ok(ended) = timeout(Duration::from_millis(200), processes.join_next()).await {
                panic!("{ended:?}");
            }
            faults.apply_late_writes().await;
        }
    };
    // Until a retention is set, only messages that were read are removed.
    let messages = Effort::from_environment().rounds(60).max(16) as u64;
    history.goal.store(messages, Relaxed);
    run_until(&|| history.first_unread() >= messages && history.kills.load(Relaxed) >= 6).await;
    log.set_retention(Retention::default().with_max_bytes(1)).await.unwrap();
    history.goal.store(messages * 3 / 2, Relaxed);
    // Two compactions may have read the settings already.
    let compactions = history.compactions.load(Relaxed) + 3;
    run_until(&|| history.has_reached_goal() && history.compactions.load(Relaxed) >= compactions).await;
    run_until(&|| faults.injected().lost_replies > 0).await;
    processes.shutdown().await;
    faults.apply_late_writes().await;
    // The last request of a killed retention can still arrive.
    while let Err(error) = history.read(log.read_all()).await {
        assert!(error.message().contains("was removed"), "{error}");
    }
    history.check(log.status().await.unwrap().partitions[0].first.offset);
}

/// Runs a shared and an exclusive log in `store`.
pub(crate) async fn check(store: &Store) {
    let shared = check_log(store, "shared", Log::create(store, "shared").await.unwrap());
    let exclusive = check_log(store, "exclusive", Log::create(store, "exclusive").exclusive().await.unwrap());
    timeout(Duration::from_secs(300), Box::pin(async { tokio::join!(shared, exclusive) })).await.unwrap();
}
