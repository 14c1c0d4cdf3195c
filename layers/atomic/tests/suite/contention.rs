//! The cost of transactions that compete for the same keys, also with the write limit of R2.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::join_all;
use leasehold_atomic::Atomic;
use leasehold_core::*;
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks, SeededRandom, callers::paused_environment};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::network::{ROUND_TRIP, texts};

const SECOND: Duration = Duration::from_secs(1);
/// The repetitions of the S3 adapter after status 429.
const RATE_LIMITED: Backoff =
    Backoff { max_attempts: 5, initial_backoff: Duration::from_millis(200), max_backoff: SECOND };

/// A bucket with the requests that the S3 adapter sends to it.
#[derive(Clone)]
struct Bucket {
    memory: Memory,
    environment: Environment,
    /// The time after a write in which the key accepts no other.
    write_interval: Duration,
    written: Arc<Mutex<HashMap<Key, Instant>>>,
    requests: Arc<AtomicUsize>,
}

impl Bucket {
    fn new(write_interval: Duration, seed: u64) -> Self {
        let random = SeededRandom::new(seed);
        let environment = Environment { random, ..paused_environment() };
        Self {
            memory: Memory::new(),
            environment,
            write_interval,
            written: Arc::default(),
            requests: Arc::default(),
        }
    }

    fn open(&self) -> Store {
        let store = Store::new(Hooked(self.clone())).with_environment(self.environment.clone());
        store.layer(Atomic::new().with_environment(self.environment.clone()))
    }

    async fn send(&self) {
        self.requests.fetch_add(1, Relaxed);
        sleep(self.environment.jitter(ROUND_TRIP)).await;
    }
}

#[async_trait]
impl Hooks for Bucket {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.memory
    }

    fn capabilities(&self) -> Capabilities {
        self.memory.capabilities().without(Capability::AtomicBatch)
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.send().await;
        self.memory.head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.send().await;
        self.memory.get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        for attempt in 0..RATE_LIMITED.max_attempts {
            self.send().await;
            if self.written.lock().get(key).is_some_and(|time| time.elapsed() < self.write_interval) {
                RATE_LIMITED.wait(attempt, &self.environment).await;
                options.precondition.check(self.head(key).await?.map(|stored| stored.version).as_ref())?;
                continue;
            }
            let result = self.memory.put(key, body, options).await;
            match result {
                Ok(_) => _ = self.written.lock().insert(key.clone(), Instant::now()),
                // The adapter reads the key back after a conflict.
                Err(_) => self.send().await,
            }
            return result;
        }
        Err(Error::new(ErrorKind::Throttled, "too many writes of the key"))
    }
}

/// Returns the requests of six processes that each run one transaction on the same three keys.
async fn requests_of_six(bucket: Bucket, reads: bool) -> usize {
    let run = async |number: u32| {
        let store = bucket.open();
        let transaction = store.transaction(|tx| async move {
            if reads {
                tx.get_many(["a", "b", "c"]).await?;
            }
            ["a", "b", "c"].into_iter().try_for_each(|key| tx.put_json(key, &number))
        });
        transaction.await.and(store.flush().await).unwrap();
    };
    join_all((0..6).map(run)).await;
    let requests = bucket.requests.load(Relaxed);
    let values = texts(&bucket.open(), ["a", "b", "c"]).await;
    assert!(values.iter().all(|value| *value == values[0]), "{values:?}");
    requests
}

#[tokio::test(start_paused = true)]
async fn write_limit_at_most_doubles_the_requests_of_rivals() {
    for reads in [false, true] {
        let (mut free, mut limited) = (0, 0);
        for seed in 0..10 {
            free += requests_of_six(Bucket::new(Duration::ZERO, seed), reads).await;
            limited += requests_of_six(Bucket::new(SECOND, seed), reads).await;
        }
        println!("reads: {reads}, {free} requests without the limit, {limited} with it");
        assert!(limited <= 2 * free);
    }
}

/// Returns the requests and the time of 32 processes that each read one key and write another.
async fn cost_of_32(key_to_read: fn(u32) -> String) -> (usize, Duration) {
    let (bucket, start) = (Bucket::new(Duration::ZERO, 0), Instant::now());
    let run = async |number: u32| {
        let store = bucket.open();
        let transaction = store.transaction(|tx| async move {
            tx.get(key_to_read(number)).await?;
            tx.put(format!("orders/{number}"), "1")
        });
        transaction.await.and(store.flush().await).unwrap();
    };
    join_all((0..32).map(run)).await;
    (bucket.requests.load(Relaxed), start.elapsed())
}

#[tokio::test(start_paused = true)]
async fn key_that_all_transactions_read_adds_few_requests() {
    let separate = cost_of_32(|number| format!("config/{number}")).await;
    let shared = cost_of_32(|_| "config".into()).await;
    println!("separate keys: {separate:?}, one shared key: {shared:?}");
    assert!(shared.0 <= 4 * separate.0);
}
