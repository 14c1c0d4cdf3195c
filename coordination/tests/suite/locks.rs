//! Locks, semaphores, the queue, several locks at once, crashed holders and deadlocks.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures_util::{FutureExt, StreamExt};
use leasehold_coordination::{
    Deadlock, EndReason, FencedStore, Lock, Locks, Node, Ttl, Wait, locks::LockRequest,
};
use leasehold_core::{ErrorKind, ProcessStatus, Store};
use leasehold_fs::Fs;
use leasehold_layers::FaultInjection;
use leasehold_memory::Memory;

use crate::support::*;

/// Connects `node` through its own adapter to the store of `probe`.
///
/// Its session is much longer than the test, so that renewals do not affect a test that advances
/// the clock.
async fn locks_of(probe: &Probe, clock: &ManualClock, node: &str) -> (Probe, Locks) {
    locks_for(probe, clock, node, LONG).await
}

async fn locks_for(probe: &Probe, clock: &ManualClock, node: &str, ttl: Duration) -> (Probe, Locks) {
    let (probe, ttl) = (probe.beside(), Ttl::new(ttl).unwrap());
    let locks = Locks::connect(store(&probe, clock), Node::new(node).unwrap()).ttl(ttl).await.unwrap();
    (probe, locks)
}

async fn try_for(request: LockRequest) -> Option<Lock> {
    request.try_now().await.unwrap()
}

async fn get(request: LockRequest) -> Lock {
    try_for(request).await.expect("the lock is free")
}

/// Returns whether `future` is still pending after all tasks have reached their next sleep.
async fn waits<F: Future + Unpin>(future: &mut F, clock: &ManualClock, sleepers: usize) -> bool {
    let is_ready = future.now_or_never().is_some();
    clock.settled(sleepers).await;
    !is_ready
}

#[tokio::test]
async fn lock_and_release_have_documented_cost() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (probe, locks) = locks_of(&probe, &clock, "a").await;
    probe.take();
    let lock = get(locks.exclusive("l")).await;
    assert_eq!(probe.take(), RequestCounts { gets: 1, puts: 1, ..RequestCounts::default() }, "cold");
    lock.release().await.unwrap();
    assert_eq!(probe.take(), RequestCounts { puts: 1, ..RequestCounts::default() }, "release");
    let lock = get(locks.exclusive("l")).await;
    assert_eq!(probe.take(), RequestCounts { puts: 1, ..RequestCounts::default() }, "warm");
    assert_eq!(lock.token().get(), 2);
}

#[tokio::test]
async fn exclusive_and_shared_locks_exclude_each_other() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_of(&probe, &clock, "a").await;
    let (_b, b) = locks_of(&probe, &clock, "b").await;
    let reader = get(a.shared("l")).await;
    let second = get(b.shared("l")).await;
    assert!(second.token() > reader.token());
    assert!(try_for(b.exclusive("l")).await.is_none());
    assert!(reader.fenced(Store::new(Memory::new())).unwrap_err().message().contains("fence each other"));
    reader.release().await.unwrap();
    second.release().await.unwrap();
    let writer = get(b.exclusive("l")).await;
    assert!(try_for(a.shared("l")).await.is_none());
    assert!(try_for(a.exclusive("l")).await.is_none());
    let view = a.observe("l").await.unwrap().unwrap();
    assert_eq!((view.holders[0].node.as_str(), view.holders[0].token), ("b", Some(writer.token())));
    assert!(!view.is_free() && a.observe("other").await.unwrap().is_none());
}

#[tokio::test]
async fn semaphore_grants_its_number_of_permits() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_of(&probe, &clock, "a").await;
    let (_b, b) = locks_of(&probe, &clock, "b").await;
    let (first, _second) = (get(a.semaphore("s", 2)).await, get(b.semaphore("s", 2)).await);
    assert!(try_for(a.semaphore("s", 2)).await.is_none());
    let error = a.semaphore("s", 3).try_now().await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("semaphore of 2"), "{error}");
    for permits in [0, 1001] {
        assert_eq!(a.semaphore("other", permits).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    first.release().await.unwrap();
    drop(get(b.semaphore("s", 2)).await);
}

#[tokio::test]
async fn crashed_holder_is_removed_after_its_ttl_and_fenced() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (a_probe, a) = locks_for(&probe, &clock, "a", TTL).await;
    let (_b, b) = locks_of(&probe, &clock, "b").await;
    let data = Store::new(Memory::new());
    let old = get(a.exclusive("l")).await;
    let stale = old.fenced(data.clone()).unwrap();
    stale.put("k", "from a").await.unwrap();
    assert!(try_for(b.exclusive("l")).await.is_none());
    let began = clock.now();
    a_probe.all_puts(Some(Fault::Refused));
    let ended = old.ended();
    let waiting = tokio::spawn(b.exclusive("l").into_future());
    let lock = clock.advance_until(waiting, 2).await.unwrap();
    assert!(clock.now().saturating_sub(began) >= TTL, "not before the session has expired");
    assert!(lock.token() > old.token());
    assert_eq!(lock.fenced(data.clone()).unwrap().get("k").await.unwrap().unwrap(), "from a");
    assert_eq!(ended.await, EndReason::Expired);
    assert!(!old.is_valid() && old.remaining().is_zero());
    assert_eq!(stale.put("k", "late").await.unwrap_err().kind(), ErrorKind::Fenced);
    assert!(FencedStore::read_unfenced(&data, "k").await.unwrap().unwrap().token > old.token());
    a_probe.all_puts(None);
    assert_eq!(old.release().await.unwrap_err().kind(), ErrorKind::Fenced);
}

async fn compete(stores: Vec<Store>, rounds: u64, fair: bool) {
    let (inside, last, done) =
        (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
    let tasks: Vec<_> = stores
        .into_iter()
        .map(|store| {
            let (inside, last, done) = (inside.clone(), last.clone(), done.clone());
            tokio::spawn(async move {
                let locks = Locks::connect(store, Node::new("twin").unwrap()).await.unwrap();
                for _ in 0..rounds {
                    let mut request = locks.exclusive("hot").within(Duration::from_secs(100));
                    if fair {
                        request = request.fair();
                    }
                    let lock = request.await.unwrap().expect("in time");
                    assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two holders at the same time");
                    assert!(last.swap(lock.token().get(), Ordering::SeqCst) < lock.token().get());
                    tokio::task::yield_now().await;
                    assert!(lock.is_valid());
                    inside.fetch_sub(1, Ordering::SeqCst);
                    lock.release().await.unwrap();
                    done.fetch_add(1, Ordering::SeqCst);
                }
                locks.close().await.unwrap();
            })
        })
        .collect();
    let count = tasks.len() as u64;
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(done.load(Ordering::SeqCst), count * rounds);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_lock_requests_exclude_each_other() {
    for fair in [false, true] {
        compete(vec![Store::new(Memory::new()); 4], 5, fair).await;
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(Fs::open(directory.path()).create(true).await.unwrap());
        compete(vec![store.clone(); 4], 5, fair).await;
        let left: Vec<_> = store.list("_locks/.sessions").stream().collect().await;
        assert!(left.is_empty(), "closed sessions are deleted: {left:?}");
    }
}

#[tokio::test]
async fn waiting_requests_do_not_write_after_a_release() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_of(&probe, &clock, "a").await;
    let mut lock = get(a.exclusive("l")).await;
    let mut waiting = Vec::new();
    for number in 1..=8 {
        let (probe, locks) = locks_of(&probe, &clock, &format!("w{number}")).await;
        let request = tokio::spawn(locks.exclusive("l").into_future());
        // The sessions and the waiting requests sleep.
        clock.settled(1 + 2 * number).await;
        waiting.push((probe, locks, request));
    }
    for (probe, ..) in &waiting {
        probe.take();
    }
    for (number, (probe, _locks, request)) in waiting.into_iter().enumerate() {
        lock.release().await.unwrap();
        let holders = a.observe("l").await.unwrap().unwrap().holders;
        assert_eq!(holders.len(), 1, "the release grants the lock to the next request");
        lock = clock.advance_until(request, 1).await.unwrap();
        assert_eq!(lock.token().get(), number as u64 + 2, "first come, first served");
        assert_eq!(probe.take().puts, 0);
    }
    lock.release().await.unwrap();
}

#[tokio::test]
async fn fair_requests_are_served_in_order() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_of(&probe, &clock, "a").await;
    let held = get(a.exclusive("l")).await;
    let mut line = Vec::new();
    for position in 0..3 {
        line.push(tokio::spawn(a.exclusive("l").fair().into_future()));
        // The session and the waiting requests sleep.
        clock.settled(position + 2).await;
    }
    assert_eq!(a.observe("l").await.unwrap().unwrap().queue.len(), 3);
    // A request outside the queue is not served before it. A cancelled request leaves the queue.
    line.remove(1).abort();
    held.release().await.unwrap();
    assert!(try_for(a.exclusive("l")).await.is_none());
    let mut tokens = Vec::new();
    for waiting in line {
        let lock = clock.advance_until(waiting, 1).await.unwrap();
        tokens.push(lock.token());
        lock.release().await.unwrap();
    }
    assert!(tokens.is_sorted());
    drop(get(a.exclusive("l")).await);
}

/// Advances the clock until `future` completes, while at least `sleepers` tasks sleep.
async fn complete_with<F>(future: F, clock: &ManualClock, sleepers: usize) -> F::Output
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    clock.advance_until(tokio::spawn(future), sleepers).await
}

/// Advances the clock until `future` completes.
async fn complete<F>(future: F, clock: &ManualClock) -> F::Output
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    complete_with(future, clock, 2).await
}

#[tokio::test]
async fn waiting_writer_blocks_new_readers() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_of(&probe, &clock, "a").await;
    let reader = get(a.shared("l")).await;
    let mut writer = a.exclusive("l").into_future();
    assert!((&mut writer).now_or_never().is_none());
    assert!(try_for(a.shared("l")).await.is_none());
    reader.release().await.unwrap();
    complete(writer, &clock).await.unwrap().release().await.unwrap();
    drop(get(a.shared("l")).await);
}

#[tokio::test]
async fn request_leaves_the_queue_after_its_time_limit() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_of(&probe, &clock, "a").await;
    let held = get(a.exclusive("l")).await;
    let waiting = a.exclusive("l").fair().within(Duration::from_secs(3)).into_future();
    let began = clock.now();
    assert!(complete(waiting, &clock).await.unwrap().is_none());
    assert!(clock.now().saturating_sub(began) >= Duration::from_secs(3));
    assert!(a.observe("l").await.unwrap().unwrap().queue.is_empty());
    held.release().await.unwrap();
}

#[tokio::test]
async fn request_with_many_conflicts_continues_to_wait() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    // The time to live is long, so that no renewal uses up the faults.
    let connect = Locks::connect(store(&probe, &clock), Node::new("a").unwrap()).ttl(Ttl::MAX);
    let locks = connect.await.unwrap();
    let inject_conflicts = |times| probe.next_puts(std::iter::repeat_n(Fault::Conflict, times));
    inject_conflicts(150);
    let lock = complete_with(locks.exclusive("l").into_future(), &clock, 1).await.unwrap();
    lock.release().await.unwrap();
    inject_conflicts(250);
    assert!(complete_with(locks.exclusive("l").try_now().into_future(), &clock, 1).await.unwrap().is_none());
    let short = locks.exclusive("l").within(Duration::from_secs(1)).into_future();
    assert!(complete_with(short, &clock, 1).await.unwrap().is_none());
}

#[tokio::test]
async fn name_of_a_lease_cannot_be_locked() {
    let (_probe, _clock, store, leases) = world("a").await;
    let locks = Locks::connect(store, Node::new("a").unwrap()).await.unwrap();
    take(&leases, "lease").await.release().await.unwrap();
    get(locks.exclusive("lock")).await.release().await.unwrap();
    let error = leases.acquire("lock").try_now().await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("name of a lock"), "{error}");
    let error = locks.exclusive("lease").try_now().await.unwrap_err();
    assert!(
        error.kind() == ErrorKind::InvalidInput && error.message().contains("name of a \"lease\""),
        "{error}"
    );
    for name in ["", ".hidden", "a//b", "x\n"] {
        assert_eq!(locks.exclusive(name).await.unwrap_err().kind(), ErrorKind::InvalidInput, "{name:?}");
    }
}

#[tokio::test]
async fn multi_lock_acquires_all_or_none() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_of(&probe, &clock, "a").await;
    let held = get(a.exclusive("m")).await;
    assert!(a.all(["z", "m", "b"]).try_now().await.unwrap().is_none());
    get(a.exclusive("b")).await.release().await.unwrap();
    held.release().await.unwrap();
    let locks = a.all(["z", "m", "b", "z"]).await.unwrap();
    assert_eq!(locks.iter().map(Lock::name).collect::<Vec<_>>(), ["z", "m", "b"]);
    assert!(a.all(["ok", ""]).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_multi_locks_never_deadlock() {
    let locks = Locks::connect(Store::new(Memory::new()), Node::new("a").unwrap()).await.unwrap();
    let names = ["a", "b", "c", "d"];
    let tasks = (0..6_usize).map(|task| {
        let locks = locks.clone();
        tokio::spawn(async move {
            for round in 0..5 {
                let mut wanted = names.to_vec();
                wanted.rotate_left((task + round) % 4);
                locks.all(wanted[..3].to_vec()).within(Duration::from_secs(100)).await.unwrap().unwrap();
            }
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deadlock_has_one_victim_that_receives_the_cycle() {
    let store = Store::new(Memory::new());
    let connect = |node| Locks::connect(store.clone(), Node::new(node).unwrap()).into_future();
    let names = ["a", "b", "c"];
    let mut tasks = Vec::new();
    let barrier = Arc::new(tokio::sync::Barrier::new(names.len()));
    for position in 0..names.len() {
        let locks = connect(["x", "y", "z"][position]).await.unwrap().owner();
        let barrier = barrier.clone();
        tasks.push(tokio::spawn(async move {
            let first = locks.exclusive(names[position]).await.unwrap();
            barrier.wait().await;
            let second = locks.exclusive(names[(position + 1) % 3]).await;
            let victim = match &second {
                Ok(_) => None,
                Err(error) => {
                    Some((first.owner().to_owned(), Deadlock::of(error).expect("a deadlock").clone()))
                }
            };
            first.release().await.unwrap();
            victim
        }));
    }
    let mut victims = Vec::new();
    for task in tasks {
        victims.extend(task.await.unwrap());
    }
    assert_eq!(victims.len(), 1, "one owner is the victim: {victims:?}");
    let (owner, Deadlock { cycle, .. }) = &victims[0];
    assert_eq!((cycle.len(), &cycle[0].owner), (3, owner));
    assert_eq!(cycle.iter().map(|waiting| &waiting.owner).max(), Some(owner), "the greatest ID");
    for waiting in cycle {
        let held = names.iter().position(|name| *name == waiting.holds).unwrap();
        assert_eq!(waiting.waits_for, names[(held + 1) % 3]);
    }
    // No record still contains an entry of a waiting owner.
    for name in names {
        let record = store.get(format!("_locks/{name}")).await.unwrap().unwrap().text().await.unwrap();
        assert!(!record.contains("waiting"), "{record}");
    }
}

#[tokio::test]
async fn owner_waiting_for_its_own_lock_is_a_deadlock() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_of(&probe, &clock, "a").await;
    let owner = a.owner();
    let held = get(owner.exclusive("l")).await;
    let error = complete(owner.exclusive("l").into_future(), &clock).await.unwrap_err();
    assert!(error.is_conflict() && Deadlock::of(&error).unwrap().cycle.len() == 1, "{error}");
    let waiting = a.owner().exclusive("l").within(Duration::from_secs(10)).into_future();
    assert!(complete(waiting, &clock).await.unwrap().is_none());
    held.release().await.unwrap();
}

/// Returns a lock, and the locks of a child process that was started under it. Each has its own
/// session.
async fn nested(store: &Store, node: &str, outer: &str) -> (Lock, Locks) {
    let connect = || Locks::connect(store.clone(), Node::new(node).unwrap()).into_future();
    let held = connect().await.unwrap().owner().exclusive(outer).await.unwrap();
    let inner = connect().await.unwrap().owner_with_context(&held.owner_context()).unwrap();
    (held, inner)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deadlock_between_child_processes_has_one_victim() {
    let store = Store::new(Memory::new());
    let (x, y) = (nested(&store, "x", "a").await, nested(&store, "y", "b").await);
    let ask = |(held, inner): (Lock, Locks), other: &'static str| async move {
        let got = inner.exclusive(other).await;
        held.release().await.unwrap();
        got.map(drop)
    };
    let outcomes: [_; 2] = tokio::join!(ask(x, "b"), ask(y, "a")).into();
    let victims: Vec<_> =
        outcomes.iter().filter_map(|outcome| outcome.as_ref().err().and_then(Deadlock::of)).collect();
    assert_eq!(victims.len(), 1, "one owner is the victim: {outcomes:?}");
    let cycle = &victims[0].cycle;
    assert_eq!(cycle.len(), 2);
    assert_eq!(cycle.iter().map(|waiting| &waiting.owner).max(), Some(&cycle[0].owner), "the greatest ID");
    for name in ["a", "b"] {
        let record = store.get(format!("_locks/{name}")).await.unwrap().unwrap().text().await.unwrap();
        assert!(!record.contains("waiting"), "{record}");
    }
}

#[tokio::test]
async fn child_waiting_for_a_lock_of_its_parent_is_a_deadlock() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_of(&probe, &clock, "a").await;
    let (_b, b) = locks_of(&probe, &clock, "b").await;
    let outer = get(a.owner().exclusive("outer")).await;
    let (one, other) = (
        b.owner_with_context(&outer.owner_context()).unwrap(),
        b.owner_with_context(&outer.owner_context()).unwrap(),
    );
    let error = complete(one.exclusive("outer").into_future(), &clock).await.unwrap_err();
    assert_eq!(Deadlock::of(&error).unwrap().cycle[0].owner, outer.owner(), "{error}");
    let held = get(one.exclusive("inner")).await;
    let waiting = other.exclusive("inner").within(Duration::from_secs(10)).into_future();
    assert!(complete(waiting, &clock).await.unwrap().is_none(), "the sibling process can continue");
    // Locks in the context that have ended are ignored.
    outer.release().await.unwrap();
    let late = one.exclusive("outer").await.unwrap();
    let waiting = other.exclusive("outer").within(Duration::from_secs(10)).into_future();
    assert!(complete(waiting, &clock).await.unwrap().is_none());
    drop((held, late));
    assert_eq!(a.owner_with_context("garbage").unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn close_deletes_the_session_and_its_claims() {
    let store = Store::new(Memory::new());
    let connect = |node| Locks::connect(store.clone(), Node::new(node).unwrap());
    let (a, b) = (connect("a").await.unwrap(), connect("b").await.unwrap());
    let held = a.exclusive("l").await.unwrap();
    let mut waiting = b.exclusive("l").fair().into_future();
    let observer = connect("observer").lazily().await.unwrap();
    while observer.observe("l").await.unwrap().unwrap().queue.is_empty() {
        assert!((&mut waiting).now_or_never().is_none());
        tokio::task::yield_now().await;
    }
    drop(waiting);
    b.close().await.unwrap();
    assert!(observer.observe("l").await.unwrap().unwrap().queue.is_empty());
    held.release().await.unwrap();
    a.close().await.unwrap();
    let keys = |prefix: &'static str| {
        let entries = store.list(prefix).stream();
        entries.map(|entry| entry.unwrap().key.as_str().to_owned()).collect::<Vec<_>>()
    };
    assert!(keys("_locks/.sessions/").await.is_empty());
    assert_eq!(observer.names().map(Result::unwrap).collect::<Vec<_>>().await, ["l"]);
}

#[tokio::test]
async fn request_dropped_in_flight_never_holds_the_lock() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (a_probe, a) = locks_of(&probe, &clock, "a").await;
    let (_b, b) = locks_of(&probe, &clock, "b").await;
    a_probe.next_puts([Fault::Late]);
    {
        let mut asking = a.exclusive("l").into_future();
        // The two sessions sleep, and the request waits to repeat its write.
        assert!(waits(&mut asking, &clock, 3).await);
    }
    // The claim is not in the record, but withdrawing it still writes a new version. The late write
    // then conflicts.
    let record = store(&probe.beside(), &clock);
    let written = async {
        while record.head("_locks/l").await.unwrap().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), written)
        .await
        .expect("withdrawing the claim writes the record");
    assert!(a_probe.deliver().await.iter().all(Result::is_err), "the late write conflicts");
    drop(get(b.exclusive("l")).await);
}

/// Each lock protects a counter that is not updated atomically. If the locks work, no increment is
/// lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn locks_exclude_despite_lost_replies_and_late_writes() {
    for seed in 0..4 {
        let faults = FaultInjection::seeded(seed).lose_request(0.05).lose_reply(0.05).apply_late(0.03);
        let bare = Store::new(Memory::new());
        let store = bare.clone().layer(faults.clone());
        Locks::connect(bare.clone(), Node::new("setup").unwrap()).await.unwrap().close().await.unwrap();
        let late_writes = tokio::spawn({
            let faults = faults.clone();
            async move {
                loop {
                    faults.apply_late_writes().await;
                    tokio::task::yield_now().await;
                }
            }
        });
        let tasks: Vec<_> = (0..5_u64)
            .map(|task| {
                let (store, bare) = (store.clone(), bare.clone());
                tokio::spawn(async move {
                    let node = Node::new(format!("node-{task}")).unwrap();
                    let ttl = Ttl::new(Duration::from_secs(60)).unwrap();
                    let locks = loop {
                        if let Ok(locks) = Locks::connect(store.clone(), node.clone()).ttl(ttl).await {
                            break locks;
                        }
                    };
                    for round in 0..12 {
                        let mut request = locks.exclusive("l");
                        if (round + task) % 2 == 0 {
                            request = request.fair();
                        }
                        let Ok(lock) = request.await else { continue };
                        let seen = match bare.get("counter").await.unwrap() {
                            Some(object) => object.text().await.unwrap().parse().unwrap(),
                            None => 0_u64,
                        };
                        tokio::task::yield_now().await;
                        bare.put("counter", (seen + 1).to_string()).await.unwrap();
                        bare.increment("reference", 1).await.unwrap();
                        let _ = lock.release().await;
                    }
                })
            })
            .collect();
        for task in tasks {
            task.await.unwrap();
        }
        late_writes.abort();
        let mut counted = Vec::new();
        for key in ["counter", "reference"] {
            counted.push(bare.get(key).await.unwrap().unwrap().text().await.unwrap());
        }
        assert_eq!(counted[0], counted[1], "seed {seed}");
        assert!(faults.injected().lost_replies > 0, "seed {seed}: no faults");
    }
}

#[tokio::test]
async fn broken_lock_is_free_and_its_holder_notices() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (_a, a) = locks_for(&probe, &clock, "a", TTL).await;
    let (_b, b) = locks_of(&probe, &clock, "b").await;
    let old = get(a.exclusive("l")).await;
    let before = b.break_lock("l", Wait::Try).await.unwrap().unwrap();
    assert_eq!(before.holders[0].node, "a");
    assert!(get(b.exclusive("l")).await.token() > old.token());
    // The reason depends on whether the renewal or the expiry is first.
    assert_ne!(clock.advance_until(tokio::spawn(old.ended()), 1).await, EndReason::Released);
    assert!(b.break_lock("unknown", Wait::Try).await.unwrap().is_none());
    assert!(b.observe("unknown").await.unwrap().is_none(), "nothing was written");
}

#[tokio::test]
async fn break_lock_waits_until_the_holder_is_not_valid() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (a_probe, a) = locks_for(&probe, &clock, "a", TTL).await;
    let (_b, b) = locks_of(&probe, &clock, "b").await;
    let old = get(a.exclusive("l")).await;
    // The holder cannot notice it in the store.
    a_probe.all_puts(Some(Fault::Refused));
    let broken = tokio::spawn({
        let b = b.clone();
        async move { b.break_lock("l", Wait::Forever).await }
    });
    clock.advance_until(broken, 1).await.unwrap();
    assert!(!old.is_valid());
    drop(get(b.exclusive("l")).await);
}

#[tokio::test]
async fn interrupted_break_does_not_give_the_lock_away_early() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (a_probe, a) = locks_for(&probe, &clock, "a", TTL).await;
    let (b_probe, b) = locks_for(&probe, &clock, "b", TTL).await;
    let (_c, c) = locks_of(&probe, &clock, "c").await;
    let old = get(a.exclusive("l")).await;
    a_probe.all_puts(Some(Fault::Refused));
    b_probe.take();
    let broken = tokio::spawn(async move { b.break_lock("l", Wait::Forever).await });
    b_probe.until(|counts| counts.puts > 0).await;
    broken.abort();
    assert!(broken.await.unwrap_err().is_cancelled());
    let next = tokio::spawn(c.exclusive("l").into_future());
    let next = clock.advance_until(next, 1).await.unwrap();
    assert!(next.is_valid() && !old.is_valid());
}

#[tokio::test]
async fn release_that_fails_continues_in_the_background() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let (a_probe, a) = locks_of(&probe, &clock, "a").await;
    let (_b, b) = locks_of(&probe, &clock, "b").await;
    let lock = get(a.exclusive("l")).await;
    a_probe.take();
    a_probe.next_puts([Fault::Denied]);
    assert_eq!(lock.release().await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    // The clock must not run ahead of the thread that repeats the release.
    tokio::time::timeout(Duration::from_secs(20), a_probe.until(|counts| counts.puts >= 2)).await.unwrap();
    let next = tokio::spawn(b.exclusive("l").within(Duration::from_secs(60)).into_future());
    assert!(clock.advance_until(next, 1).await.unwrap().is_some());
}

#[tokio::test]
async fn session_of_a_dead_process_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::new(Fs::open(directory.path()).create(true).durable(false).await.unwrap());
    let locks = Locks::connect(store, Node::new("a").unwrap()).await.unwrap();
    let lock = get(locks.exclusive("l")).await;
    let view = locks.observe("l").await.unwrap().unwrap();
    let session = locks.session(&view.holders[0]).await.unwrap().unwrap();
    assert_eq!((session.process, session.ttl), (ProcessStatus::Running, Ttl::default()));
    assert!(session.last_renewal.is_some() && view.holders[0].since.is_some());
    lock.release().await.unwrap();
    locks.close().await.unwrap();
    assert_eq!(locks.session(&view.holders[0]).await.unwrap(), None);
}

#[tokio::test]
async fn cancelled_wait_leaves_no_file_of_its_process() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::new(Fs::open(directory.path()).create(true).durable(false).await.unwrap());
    let (holder, waiter) = (connect(&store, "a").await, connect(&store, "b").await);
    let lease = take(&holder, "l").await;
    take(&waiter, "other").await.release().await.unwrap();
    let files = || std::fs::read_dir(directory.path().join(".leasehold/processes")).unwrap().count();
    assert_eq!(files(), 2);
    assert!(waiter.acquire("l").into_future().now_or_never().is_none());
    drop(waiter);
    assert_eq!(files(), 1);
    lease.release().await.unwrap();
}

/// A store can lose its records, for example when a backup is restored to a new one.
#[tokio::test]
async fn token_also_grows_after_the_record_was_deleted() {
    let store = Store::new(Memory::new());
    let locks = Locks::connect(store.clone(), Node::new("a").unwrap()).await.unwrap();
    let first = locks.exclusive("l").await.unwrap().token();
    locks.close().await.unwrap();
    store.delete("_locks/l").await.unwrap();
    // Tokens of the same millisecond could be equal.
    while SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() <= first.get().into() {
        tokio::task::yield_now().await;
    }
    assert!(locks.exclusive("l").await.unwrap().token() > first);
}
