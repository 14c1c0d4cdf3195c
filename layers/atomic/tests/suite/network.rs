//! [`Network`]: a store in memory whose requests take one round trip each, and can be disturbed.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use leasehold_atomic::Atomic;
use leasehold_core::*;
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks, TestClock};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(20);

/// What happens to a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Delivered,
    /// The put never arrives, and its caller waits permanently.
    Stuck,
    /// The put is refused with this error.
    Refused(ErrorKind),
    /// The put is applied or not, and its caller receives an unknown outcome after a minute.
    Lost {
        is_applied: bool,
    },
}

type FateOf = Box<dyn FnMut(&Key, &Bytes) -> Fate + Send>;

/// The connection of one process to a store. Tests must pause the clock.
#[derive(Clone)]
pub(crate) struct Network {
    memory: Memory,
    /// The requests so far, such as `get a`.
    requests: Arc<Mutex<Vec<String>>>,
    fate_of: Arc<Mutex<FateOf>>,
}

impl Network {
    pub(crate) fn to(memory: &Memory) -> Self {
        let fate_of: FateOf = Box::new(|_, _| Fate::Delivered);
        Self { memory: memory.clone(), requests: Arc::default(), fate_of: Arc::new(Mutex::new(fate_of)) }
    }

    /// Returns a handle with the layer. Handles with the same `record` choose the same records.
    pub(crate) fn open(&self, record: u16) -> Store {
        let clock = Arc::new(TestClock::paused().starting_at(SystemTime::UNIX_EPOCH));
        let environment = Environment { clock, random: Arc::new(Choosing(record)) };
        let store = Store::new(Hooked(self.clone())).with_environment(environment.clone());
        store.layer(Atomic::new().with_environment(environment))
    }

    /// Lets `fate_of` decide on each later put.
    pub(crate) fn disturb(&self, fate_of: impl FnMut(&Key, &Bytes) -> Fate + Send + 'static) {
        *self.fate_of.lock() = Box::new(fate_of);
    }

    /// Lets each later put of a commit record have this fate.
    pub(crate) fn disturb_commits(&self, fate: Fate) {
        self.disturb(move |key, _| if is_record(key) { fate } else { Fate::Delivered });
    }

    /// Returns the numbers of reads and of writes since the last call.
    pub(crate) fn take_counts(&self) -> (usize, usize) {
        let requests = std::mem::take(&mut *self.requests.lock());
        let puts = requests.iter().filter(|request| request.starts_with("put ")).count();
        (requests.len() - puts, puts)
    }

    async fn send(&self, method: &str, key: &Key) {
        self.requests.lock().push(format!("{method} {key}"));
        sleep(ROUND_TRIP).await;
    }
}

#[async_trait]
impl Hooks for Network {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.memory
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.send("head", key).await;
        self.memory.head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.send("get", key).await;
        self.memory.get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let bytes = body.bytes().await?;
        let fate = (self.fate_of.lock())(key, &bytes);
        self.send("put", key).await;
        match fate {
            Fate::Delivered => self.memory.put(key, bytes.into(), options).await,
            Fate::Stuck => std::future::pending().await,
            Fate::Refused(kind) => Err(Error::new(kind, "the put is refused")),
            Fate::Lost { is_applied } => {
                if is_applied {
                    _ = self.memory.put(key, bytes.into(), options).await;
                }
                sleep(Duration::from_secs(60)).await;
                Err(Error::new(ErrorKind::Timeout, "no response").indeterminate())
            }
        }
    }
}

pub(crate) fn is_record(key: &str) -> bool {
    key.starts_with("_cluster/commits/")
}

/// Returns `true` if stored bytes have an intent.
pub(crate) fn is_intent(bytes: &[u8]) -> bool {
    let line = bytes.split(|byte| *byte == b'\n').next().unwrap();
    line.starts_with(b"leasehold-atomic ") && line.split(|byte| *byte == b' ').count() > 7
}

/// Returns the number of keys that have an intent.
pub(crate) async fn intents(memory: &Memory) -> usize {
    let store = Store::new(memory.clone());
    let mut count = 0;
    for entry in store.list("").all().await.unwrap() {
        count += usize::from(is_intent(&store.get(entry.key).await.unwrap().unwrap().bytes().await.unwrap()));
    }
    count
}

/// Writes `value` to all `keys` in one atomic batch, and returns the first result.
pub(crate) async fn put_all<K: AsRef<str>>(store: &Store, keys: &[K], value: impl Into<Bytes>) -> Result<()> {
    let value: Bytes = value.into();
    let put = |key: &K| Operation::Put(Key::new(key).unwrap(), value.clone().into(), PutOptions::default());
    let results = store.batch(keys.iter().map(put).collect(), BatchOptions::atomic()).await;
    assert!(results.iter().all(|result| result.is_ok() == results[0].is_ok()), "{results:?}");
    let mut errors: Vec<Error> = results.into_iter().filter_map(Result::err).collect();
    errors.sort_by_key(Error::is_conflict);
    errors.into_iter().next().map_or(Ok(()), Err)
}

/// Leaves the intents of a batch that writes `a` and `b`, and was not committed.
pub(crate) async fn crash_before_commit(memory: &Memory, record: u16) {
    let network = Network::to(memory);
    network.disturb_commits(Fate::Stuck);
    timeout(Duration::from_secs(1), put_all(&network.open(record), &["a", "b"], "crashed"))
        .await
        .unwrap_err();
}

/// Returns the text of each key, or `-` if it is missing.
pub(crate) async fn texts<const N: usize>(store: &Store, keys: [&str; N]) -> Vec<String> {
    let values = store.transaction(|tx| async move { tx.get_many(keys).await }).await.unwrap();
    let text = |value: Option<Bytes>| String::from_utf8(value.unwrap_or("-".into()).into()).unwrap();
    values.into_iter().map(text).collect()
}

/// Random numbers whose lowest bits choose this commit record.
#[derive(Debug)]
struct Choosing(u16);

impl Random for Choosing {
    fn next_u64(&self) -> u64 {
        static COUNT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(1);
        // The highest bits choose delays. They are zero, so tests do not affect each other.
        COUNT.fetch_add(1, std::sync::atomic::Ordering::Relaxed) << 10 | u64::from(self.0)
    }
}
