//! Runs the layer from its start with given responses, without a runtime and deterministically.

use std::{
    collections::VecDeque,
    future::{pending, ready},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use futures_util::{
    FutureExt, StreamExt,
    future::{AbortHandle, abortable},
    stream::FuturesUnordered,
};
use leasehold_core::*;
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{
    contents::{ContentNumber, Contents, KEYS},
    process::{Op, Report, Request, Response, Script, Write},
};
use crate::{Atomic, header::Content, keys};

/// Returns the request that follows `responses`, and the result that the layer has returned.
pub(super) fn replay(
    process: usize,
    script: &Script,
    responses: &[Response],
    contents: &Arc<Mutex<Contents>>,
) -> (Option<Request>, Option<Report>) {
    let world = Arc::new(World {
        random: AtomicU64::new((process as u64 + 1) << 48 | u64::from(script.record)),
        retries: AtomicUsize::new(script.retries),
        ..World::default()
    });
    let environment = Environment { clock: world.clone(), random: world.clone() };
    let store = ScriptedStore { world: world.clone(), contents: contents.clone(), other_keys: Memory::new() };
    let layer = Atomic::new().abort_after(Duration::ZERO).with_environment(environment);
    let below = Store::new(Hooked(store));
    let store = below.clone().layer(layer);

    let mut report = None;
    let mut tasks = FuturesUnordered::new();
    let call = match script.ops[..] {
        [Op::Purge(key)] => purge(&below, key).boxed(),
        _ => call(&store, script).boxed(),
    };
    let (call, abort) = abortable(call);
    *world.call.lock() = script.is_dropped.then_some(abort);
    tasks.push(call.map(|report| Some(report.unwrap_or(Report::Unknown))).boxed());
    let mut responses = responses.iter();
    loop {
        // A task can start another one, which can wake the first one.
        for _ in 0..3 {
            tasks.extend(world.tasks.lock().drain(..).map(|task| task.map(|()| None).boxed()));
            while let Some(Some(result)) = tasks.next().now_or_never() {
                report = report.or(result);
            }
        }
        let mut requests = world.requests.lock();
        let next = if script.is_reversed { requests.pop_back() } else { requests.pop_front() };
        let Some(response) = responses.next() else { return (next.map(|(request, _)| request), report) };
        next.expect("the layer is deterministic").1.send(*response).unwrap();
    }
}

async fn call(store: &Store, script: &Script) -> Report {
    let key = |number: usize| Key::new(KEYS[number]).unwrap();
    let operations = script.ops.iter().map(|op| match *op {
        Op::Get(number) => Operation::Get(key(number), GetOptions::default()),
        Op::Put(number, data) => Operation::Put(key(number), data.into(), PutOptions::default()),
        Op::Create(number, data) => Operation::Put(key(number), data.into(), Precondition::Absent.into()),
        Op::Delete(number) => Operation::Delete(key(number), DeleteOptions::default()),
        Op::Purge(_) => unreachable!("a purge is no part of a batch"),
    });
    let mut seen = Vec::new();
    for result in store.batch(operations.collect(), BatchOptions::atomic()).await {
        match result {
            Ok(Outcome::Got(GetResult::Found(object))) => {
                seen.push(Some((object.version().clone(), object.bytes().await.unwrap())));
            }
            Ok(Outcome::Got(_)) => seen.push(None),
            Ok(_) => {}
            Err(error) if error.is_indeterminate() => return Report::Unknown,
            Err(error) if error.is_conflict() || error.is_retryable() => return Report::Rejected,
            Err(error) => panic!("{error}"),
        }
    }
    Report::Applied(seen)
}

async fn purge(below: &Store, number: usize) -> Report {
    let key = Key::new(KEYS[number]).unwrap();
    if let Some(object) = below.get(&key).await.unwrap() {
        let (version, bytes) = (object.version().clone(), object.bytes().await.unwrap());
        let content = Content::decode(&key, &bytes, bytes.len() as u64).unwrap();
        if content.is_some_and(|content| content.is_tombstone()) {
            _ = below.delete(&key).if_match(version).await;
        }
    }
    Report::Applied(Vec::new())
}

/// Everything that the layer can observe.
#[derive(Default)]
struct World {
    /// The next random number. Its lowest bits choose the commit record, and do not change.
    random: AtomicU64,
    retries: AtomicUsize,
    /// The call, if it is dropped at its last wait.
    call: Mutex<Option<AbortHandle>>,
    tasks: Mutex<Vec<BoxFuture<'static, ()>>>,
    requests: Mutex<VecDeque<(Request, oneshot::Sender<Response>)>>,
}

impl std::fmt::Debug for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("World")
    }
}

impl Random for World {
    fn next_u64(&self) -> u64 {
        self.random.fetch_add(1 << 16, Relaxed)
    }
}

impl Clock for World {
    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }

    fn boottime(&self) -> Duration {
        Duration::ZERO
    }

    fn wall(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        if self.retries.load(Relaxed) == 0 {
            self.call.lock().iter().for_each(AbortHandle::abort);
            return pending().boxed();
        }
        self.retries.fetch_sub(1, Relaxed);
        ready(()).boxed()
    }

    fn adopt_task(&self, task: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
        self.tasks.lock().push(task);
        None
    }
}

/// A store whose requests wait for the responses of the model.
struct ScriptedStore {
    world: Arc<World>,
    contents: Arc<Mutex<Contents>>,
    /// The store of the marker, which is no part of the model.
    other_keys: Memory,
}

impl ScriptedStore {
    async fn send(&self, request: Request) -> Response {
        let (sender, response) = oneshot::channel();
        self.world.requests.lock().push_back((request, sender));
        response.await.unwrap()
    }

    async fn write(&self, key: &Key, precondition: Precondition, content: ContentNumber) -> Result<()> {
        let expected = match precondition {
            Precondition::Absent => None,
            Precondition::Matches(version) => Some(version.as_str().parse().unwrap()),
            Precondition::None => panic!("a write of {key} has no precondition"),
        };
        let key = self.contents.lock().number_of_key(key);
        match self.send(Request::Write(Write { key, expected, content })).await {
            Response::Written => Ok(()),
            Response::Conflict => Err(Error::conflict("the key has changed")),
            _ => Err(Error::new(ErrorKind::Timeout, "the response is lost").indeterminate()),
        }
    }
}

#[async_trait]
impl Hooks for ScriptedStore {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.other_keys
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if *key == keys::marker() {
            return self.other_keys.get(key, options).await;
        }
        let key = self.contents.lock().number_of_key(key);
        let Response::Got(Some(number)) = self.send(Request::Get(key)).await else {
            return Ok(GetResult::NotFound);
        };
        let bytes = self.contents.lock().bytes(number).clone();
        let metadata = Metadata::new(Version::new(number.to_string()), bytes.len() as u64);
        let range = options.range.resolve(metadata.size)?;
        let body = bytes.slice(range.start as usize..range.end as usize);
        Ok(GetResult::Found(Object::new(metadata, range, body.into())))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        if *key == keys::marker() {
            return self.other_keys.put(key, body, options).await;
        }
        let bytes = body.bytes().await?;
        let number = self.contents.lock().number_of_bytes(bytes);
        self.write(key, options.precondition, Some(number)).await?;
        Ok(Version::new(number.to_string()))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.write(key, options.precondition(), None).await
    }
}
