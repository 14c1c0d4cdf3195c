//! A store behind a simulated network, which delays, loses and repeats the requests of logs.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures_util::{StreamExt, stream};
use leasehold_core::{
    Body, BoxStream, Bytes, ChangeStream, Clock as _, DeleteOptions, Entry, Environment, Error, ErrorKind,
    GetOptions, GetResult, Key, Limits, ListOptions, Metadata, PutOptions, Result, StorageAdapter, Store,
    Version, WatchScope, async_trait,
};
use leasehold_formats::log::{BLOCKS, LOGS};
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks, SeededRandom, TestClock};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::oracle::Oracle;

/// How the network treats requests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Weather {
    Instant,
    /// A put takes about 70 ms, and another request 20 ms.
    Slow,
    /// Each request takes 20 ms.
    Even,
    Faulty,
    /// Puts are applied, and all responses are lost.
    NoResponses,
}

#[derive(Clone, Debug)]
pub(super) struct Network {
    memory: Memory,
    clock: TestClock,
    random: Arc<SeededRandom>,
    seed: u64,
    weather: Arc<Mutex<Weather>>,
    pub(super) oracle: Arc<Mutex<Oracle>>,
    requests: Arc<Mutex<BTreeMap<&'static str, u64>>>,
    written: Arc<Mutex<BTreeMap<Key, Instant>>>,
}

impl Network {
    pub(super) fn new(seed: u64, max_value_bytes: u64) -> Self {
        let memory = Memory::new().limits(Limits { max_value_bytes, ..Limits::default() });
        let weather = Arc::new(Mutex::new(Weather::Instant));
        Self {
            memory,
            clock: TestClock::paused()
                .starting_at(SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000)),
            random: SeededRandom::new(seed),
            seed,
            weather,
            oracle: Arc::default(),
            requests: Arc::default(),
            written: Arc::default(),
        }
    }

    pub(super) fn store(&self) -> Store {
        let environment = Environment { clock: Arc::new(self.clock.clone()), random: self.random.clone() };
        Store::new(Hooked(self.clone())).with_environment(environment)
    }

    /// Also restarts the random numbers, so that they do not depend on the test of the store.
    pub(super) fn set_weather(&self, weather: Weather) {
        *self.weather.lock() = weather;
        self.random
            .0
            .lock()
            .seed(self.seed + self.clock.monotonic().as_millis() as u64 + ((1 + weather as u64) << 32));
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.random.0.lock().u64(..limit)
    }

    /// Returns the requests since the last call, such as `2 get, 1 put`.
    pub(super) fn take_requests(&self) -> String {
        let requests = std::mem::take(&mut *self.requests.lock());
        requests.iter().map(|(name, count)| format!("{count} {name}")).collect::<Vec<_>>().join(", ")
    }

    fn weather(&self, key: &str) -> Weather {
        if key.starts_with(LOGS) || key.starts_with(BLOCKS) { *self.weather.lock() } else { Weather::Instant }
    }

    /// Waits for one direction of a request. A long wait is the same as a paused process.
    async fn travel(&self, operation: &str, key: &str) {
        let millis = match self.weather(key) {
            Weather::Instant | Weather::NoResponses => return,
            Weather::Even => 10,
            Weather::Slow if operation == "put" => 30 + self.below(10),
            Weather::Slow => 8 + self.below(4),
            Weather::Faulty if operation == "put" && key.contains("/slots/") && self.below(12) == 0 => {
                self.below(3_000)
            }
            Weather::Faulty if self.below(150) == 0 => self.below(2_000),
            Weather::Faulty => self.below(10),
        };
        sleep(Duration::from_millis(millis)).await;
    }

    async fn call<T>(
        &self,
        operation: &'static str,
        key: &str,
        apply: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        *self.requests.lock().entry(operation).or_default() += 1;
        self.travel(operation, key).await;
        let weather = self.weather(key);
        if weather == Weather::Faulty && self.below(30) == 0 {
            return Err(Error::new(ErrorKind::Unavailable, "the request was lost"));
        }
        let result = apply.await;
        self.travel(operation, key).await;
        if weather == Weather::NoResponses || (weather == Weather::Faulty && self.below(12) == 0) {
            let lost = Error::new(ErrorKind::Timeout, "the response was lost");
            return Err(if ["put", "delete"].contains(&operation) { lost.indeterminate() } else { lost });
        }
        result
    }

    async fn apply_put(&self, key: &Key, bytes: Bytes, options: PutOptions) -> Result<Version> {
        let version = self.memory.put(key, bytes.clone().into(), options).await?;
        self.oracle.lock().put(key, &bytes);
        self.written.lock().insert(key.clone(), Instant::now());
        Ok(version)
    }
}

#[async_trait]
impl Hooks for Network {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.memory
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let metadata = self.call("head", key, self.memory.head(key)).await?;
        let age = self.written.lock().get(key).map(Instant::elapsed);
        Ok(metadata.map(|it| it.age(age).modified_at(self.clock.wall() - age.unwrap_or_default())))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.call("get", key, self.memory.get(key, options)).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let bytes = body.bytes().await?;
        if self.weather(key) == Weather::Faulty && self.below(10) == 0 {
            // The put arrives later, and then once more.
            let (network, key) = (self.clone(), key.clone());
            tokio::spawn(async move {
                for limit in [100, 5_000] {
                    sleep(Duration::from_millis(network.below(limit))).await;
                    let _ = network.apply_put(&key, bytes.clone(), options.clone()).await;
                }
            });
            return Err(Error::new(ErrorKind::Timeout, "the request is late").indeterminate());
        }
        self.call("put", key, self.apply_put(key, bytes, options)).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let delete = async {
            self.oracle.lock().delete(key);
            self.memory.delete(key, options).await
        };
        self.call("delete", key, delete).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let network = self.clone();
        let list = async move {
            let entries = async { Ok(network.memory.list(options.clone()).collect::<Vec<_>>().await) };
            network
                .call("list", options.prefix.as_str(), entries)
                .await
                .unwrap_or_else(|error| vec![Err(error)])
        };
        stream::once(list).flat_map(stream::iter).boxed()
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        if self.below(2) == 0 { self.memory.watch(scope).await } else { Ok(None) }
    }
}

/// Returns a store without faults, on the simulated clock.
pub(super) fn store() -> Store {
    Network::new(0, u64::MAX).store()
}
