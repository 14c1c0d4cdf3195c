//! Dead processes block no later one, although each makes one request, and the store has no ages.

use std::time::Duration;

use futures_util::TryStreamExt;
use leasehold_coordination::{Elections, Leases, Lock, Locks, Node, TokioClock, Wait, membership::Members};
use leasehold_core::{ErrorKind, Store};
use leasehold_layers::FaultInjection;
use tokio::time::{Instant, sleep};

use crate::cluster::{Bucket, SECOND};

/// The default time to live.
const TTL: Duration = Duration::from_secs(10);

/// Starts processes on one store.
struct Host {
    bucket: Bucket,
    clock: TokioClock,
    networks: Vec<FaultInjection>,
    /// Whether requests call `observe_holder`.
    observes_all: bool,
}

impl Host {
    fn new(has_ages: bool) -> Self {
        Self {
            bucket: Bucket::with_ages(has_ages),
            clock: TokioClock::new(),
            networks: Vec::new(),
            observes_all: false,
        }
    }

    fn start(&mut self) -> (Store, Node) {
        let (store, network) = self.bucket.connect(&self.clock);
        self.networks.push(network);
        (store, Node::new(format!("node-{}", self.networks.len())).unwrap())
    }

    async fn locks(&mut self) -> Locks {
        let (store, node) = self.start();
        Locks::connect(store, node).deferred().await.unwrap()
    }

    /// Starts a holder of the lock `job`, and `waiters` in its queue.
    async fn queue(&mut self, waiters: usize) -> Lock {
        let holder = self.locks().await.exclusive("job").await.unwrap();
        for _ in 0..waiters {
            tokio::spawn(self.locks().await.exclusive("job").fair().into_future());
            sleep(SECOND / 2).await;
        }
        holder
    }

    fn kill_all(&self) {
        self.networks.iter().for_each(|network| network.set_disconnected(true));
    }
}

async fn timed<T>(work: impl IntoFuture<Output = T>) -> (T, Duration) {
    let start = Instant::now();
    (work.await, start.elapsed())
}

/// Makes one request of `kind` in a new process, which keeps the result. Returns whether it won.
async fn request(host: &mut Host, kind: &str, wait: Wait, held: &mut Vec<Box<dyn Send>>) -> bool {
    fn boxed<T: Send + 'static>(result: leasehold_core::Result<Option<T>>) -> Option<Box<dyn Send>> {
        result.unwrap().map(|held| Box::new(held) as _)
    }
    let ((store, node), observes_all) = (host.start(), host.observes_all);
    let locks = Locks::connect(store.clone(), node.clone()).deferred().await.unwrap();
    macro_rules! send {
        ($request:expr) => {{
            let request = $request.wait(wait);
            boxed(if observes_all { request.observe_holder() } else { request }.await)
        }};
    }
    let won = match kind {
        "lease" => send!(Leases::connect(store, node).await.unwrap().acquire("job")),
        "election" => send!(Elections::connect(store, node).await.unwrap().campaign("job")),
        "lock" => send!(locks.exclusive("job")),
        "semaphore" => send!(locks.semaphore("job", 1)),
        _ => send!(locks.all(["a", "b"])),
    };
    won.map(|won| held.push(won)).is_some()
}

const KINDS: [&str; 5] = ["lease", "election", "lock", "semaphore", "several locks"];

#[tokio::test(start_paused = true)]
async fn single_try_replaces_only_a_dead_holder() {
    for kind in KINDS {
        let (mut host, mut held) = (Host { observes_all: true, ..Host::new(false) }, Vec::new());
        assert!(request(&mut host, kind, Wait::Try, &mut held).await);
        let (won, time) = timed(request(&mut host, kind, Wait::Try, &mut held)).await;
        assert!(!won && time < TTL / 2, "{kind}: {time:?}");

        host.kill_all();
        let (won, time) = timed(request(&mut host, kind, Wait::Try, &mut held)).await;
        assert!(won && (TTL..TTL + 2 * SECOND).contains(&time), "{kind}: {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn short_wait_is_exceeded_only_for_a_dead_holder() {
    for (kind, wait) in KINDS.into_iter().flat_map(|kind| [(kind, Wait::Try), (kind, Wait::For(SECOND))]) {
        let (mut host, mut held) = (Host::new(false), Vec::new());
        assert!(request(&mut host, kind, wait, &mut held).await);
        let (won, time) = timed(request(&mut host, kind, wait, &mut held)).await;
        assert!(!won && time < SECOND * 3 / 2, "{kind}: {time:?}");

        host.kill_all();
        sleep(TTL).await;
        let (won, time) = timed(request(&mut host, kind, wait, &mut held)).await;
        assert!(won && (TTL..TTL + 2 * SECOND).contains(&time), "{kind}: {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn dead_holder_with_a_time_in_the_future_is_replaced() {
    let mut host = Host::new(false);
    let (store, node) = host.start();
    let _lease = Leases::connect(store, node).await.unwrap().acquire("job").await.unwrap();
    host.kill_all();
    let (store, _) = host.start();
    let mut record: serde_json::Value = store.get_json("_locks/job").await.unwrap().unwrap();
    record["written_ms"] = (record["written_ms"].as_u64().unwrap() + 86_400_000).into();
    store.put_json(leasehold_core::Key::new("_locks/job").unwrap(), &record).await.unwrap();
    assert!(request(&mut host, "lease", Wait::Try, &mut Vec::new()).await);
}

#[tokio::test(start_paused = true)]
async fn observation_does_not_take_a_lock_that_is_released() {
    // Two machines start the same job, and the first one ends soon.
    let mut host = Host::new(false);
    let (holder, other) = (host.queue(0).await, host.locks().await);
    let request = tokio::spawn(other.exclusive("job").try_now().observe_holder().into_future());
    sleep(SECOND).await;
    holder.release().await.unwrap();
    assert!(request.await.unwrap().unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn row_of_dead_waiters_costs_one_ttl() {
    for wait in [Wait::Try, Wait::Forever] {
        let mut host = Host::new(false);
        let _holder = host.queue(16).await;
        host.kill_all();
        let (lock, time) = timed(host.locks().await.exclusive("job").wait(wait).observe_holder()).await;
        // Each removal needs three requests.
        assert!(lock.unwrap().is_some() && time < TTL + 4 * SECOND, "{wait:?}: {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_that_die_ahead_of_a_request_expire_together() {
    let mut host = Host::new(false);
    let _holder = host.queue(12).await;
    let last = host.locks().await;
    host.networks.pop();
    let request = tokio::spawn(last.exclusive("job").into_future());
    sleep(2 * TTL).await;
    host.kill_all();
    let (lock, time) = timed(request).await;
    assert!(lock.unwrap().is_ok() && time < 2 * TTL, "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn only_live_claims_fix_the_number_of_permits() {
    for has_ages in [true, false] {
        let mut host = Host::new(has_ages);
        let _holder = host.locks().await.semaphore("job", 2).await.unwrap();
        let (refused, time) = timed(host.locks().await.semaphore("job", 3)).await;
        assert!(refused.unwrap_err().kind() == ErrorKind::InvalidInput && time < SECOND, "{time:?}");

        host.kill_all();
        sleep(2 * TTL).await;
        let (brief, time) = timed(host.locks().await.exclusive("job").within(SECOND)).await;
        assert!(brief.is_ok() && (time < SECOND) == has_ages, "{time:?}");
        drop(brief);
        sleep(SECOND).await;
        host.locks().await.semaphore("job", 3).await.unwrap().release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn many_holders_do_not_extend_a_short_wait() {
    let (mut host, mut held) = (Host::new(true), Vec::new());
    for _ in 0..60 {
        held.push(host.locks().await.semaphore("job", 60).await.unwrap());
    }
    let (permit, time) = timed(host.locks().await.semaphore("job", 60).within(SECOND)).await;
    assert!(permit.unwrap().is_none() && time < SECOND * 3 / 2, "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn sessions_of_dead_processes_are_removed_together() {
    let (mut host, mut held) = (Host::new(false), Vec::new());
    for number in 0..100 {
        held.push(host.locks().await.exclusive(format!("job-{number}")).await.unwrap());
    }
    let (store, node) = host.start();
    let patient = Locks::connect(store, node).ttl("1h".parse().unwrap()).await.unwrap();
    held.push(patient.exclusive("patient").await.unwrap());
    host.kill_all();
    let alive = host.queue(0).await;
    sleep(4000 * SECOND).await;

    let cleaner = host.locks().await;
    let (ids, time) = timed(cleaner.abandoned_sessions()).await;
    assert!(time < TTL + 3 * SECOND, "{time:?}");
    for id in ids.unwrap() {
        assert!(cleaner.remove_session(&id).await.unwrap());
    }
    let sessions: Vec<_> = host.start().0.list("_locks/.sessions/").stream().try_collect().await.unwrap();
    assert!(sessions.len() == 2 && alive.is_valid(), "{sessions:?}");
}

#[tokio::test(start_paused = true)]
async fn new_observer_finds_the_long_dead_members() {
    for has_ages in [true, false] {
        let (mut host, mut members) = (Host::new(has_ages), Vec::new());
        for silence in [10 * TTL, 2 * TTL] {
            let (store, node) = host.start();
            members.push(Members::join(store, node).ttl("10s".parse().unwrap()).await.unwrap());
            host.kill_all();
            sleep(silence).await;
        }
        let (store, node) = host.start();
        members.push(Members::join(store.clone(), node).await.unwrap());

        let (dead, time) = timed(Members::observe(store).await.unwrap().verify_ages().long_dead()).await;
        let names: Vec<_> = dead.unwrap().iter().map(|member| member.node.name().to_owned()).collect();
        assert_eq!(names, ["node-1"]);
        assert!(time < if has_ages { SECOND } else { TTL + 2 * SECOND }, "{time:?}");
    }
}
