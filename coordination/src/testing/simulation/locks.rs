//! Workload for locks of every kind: exclusive, shared, semaphores, fair, several at once, and
//! deadlocks.

use std::{
    future::{Future, IntoFuture},
    time::Duration,
};

use leasehold_core::{BoxFuture, Result};

use super::{
    exclusion::shared_guard,
    executor::Micros,
    fenced::update_data,
    invariants::{LockPeriods, end_period, overlap},
    leases::random_wait,
    program::{Program, TTL, ttl},
    scenario::Scenario,
};
use crate::{Deadlock, Lock, Locks, Wait, locks::LockRequest};

const PERMITS: u32 = 2;

// In a table, all these names share one record.
const MIXED: &str = "x767";
const FAIR: &str = "f643";
const SEMAPHORE: &str = "s473";

/// The locks that owners acquire in any order, which causes deadlocks.
const DEADLOCK_PRONE: [&str; 3] = ["a120", "b1231", "c417"];

/// Returns the client for plain locks, or for a table.
fn client<const IN_TABLE: bool>(locks: Locks) -> Locks {
    if IN_TABLE { locks.table("t") } else { locks }
}

fn workload<const IN_TABLE: bool>(program: Program) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let is_deferred = program.simulation.below(2) == 0;
        // With right clocks, the time in a token would hide one that repeats.
        let store = if IN_TABLE { program.store_with_wrong_time() } else { program.store() };
        let connect = || {
            let connect = Locks::connect(store.clone(), program.node()).ttl(ttl());
            if is_deferred { connect.deferred() } else { connect }.into_future()
        };
        let Some(locks) = program.retry(connect).await.map(client::<IN_TABLE>) else { return };
        let workers: Vec<_> =
            (0..3).map(|_| program.spawn(run_worker(program.clone(), locks.clone()))).collect();
        for worker in workers {
            worker.await.expect("all workers run in this process");
        }
        check_unused_claims(&program).await;
        // If this fails, the session expires after its time to live.
        let _ = locks.close().await;
    })
}

/// Checks that no lock contains a claim of this process. Nothing would remove it before the session
/// ends.
async fn check_unused_claims(program: &Program) {
    let simulation = &program.simulation;
    // Wait until all delayed requests have arrived.
    simulation.sleep(12_000_000).await;
    let sessions = || simulation.network().lock().values("_locks/.sessions/");
    let before = sessions();
    simulation.sleep(4_000_000).await;
    let after = sessions();
    // Only check sessions that are still renewed. Other processes remove the claims of expired
    // ones.
    let own = after.iter().filter(|(_, record)| program.is_mentioned_in(&String::from_utf8_lossy(record)));
    let renewed = own.filter(|(key, record)| before.iter().any(|(other, old)| other == key && old != record));
    let own: Vec<_> = renewed.filter_map(|(key, _)| key.rsplit('/').next()).collect();
    simulation.count(if own.is_empty() { "ended without a session" } else { "ended with a session" });
    let locks = simulation.network().lock().values("_locks/");
    for (key, record) in locks {
        let text = String::from_utf8_lossy(&record).into_owned();
        if !key.contains("/.sessions/") && own.iter().any(|session| text.contains(*session)) {
            simulation.fail(format_args!("unused claim: {key} contains {text}"));
        }
    }
}

async fn run_worker(program: Program, locks: Locks) {
    let simulation = program.simulation.clone();
    while !program.is_stopping() {
        match simulation.below(12) {
            0..2 => acquire(&program, MIXED, 1, locks.exclusive(MIXED)).await,
            2..4 => acquire(&program, MIXED, usize::MAX, locks.shared(MIXED)).await,
            4 | 5 => {
                acquire(&program, SEMAPHORE, PERMITS as usize, locks.semaphore(SEMAPHORE, PERMITS)).await
            }
            6 | 7 => acquire(&program, FAIR, 1, locks.exclusive(FAIR).fair()).await,
            8 => acquire_all(&program, &locks).await,
            9 if simulation.chance(20) => drop(locks.close().await),
            9 => acquire(&program, MIXED, 1, locks.exclusive(MIXED).fair()).await,
            _ => acquire_two(&program, locks.owner()).await,
        }
        program.sleep_up_to(100).await;
    }
}

async fn acquire(program: &Program, name: &str, max_holders: usize, request: LockRequest) {
    let simulation = &program.simulation;
    let wait = random_wait(program);
    let start = simulation.now();
    match program.maybe_cancel(15, request.wait(wait).into_future()).await {
        Some(Ok(Some(lock))) if !lock.is_valid() => {
            simulation.fail(format_args!("{} acquired {name}, but it had already ended", program.name()));
        }
        Some(Ok(Some(lock))) => hold(program, name, max_holders, lock).await,
        Some(Ok(None)) => {
            simulation.count("timed out");
            check_timeout(program, name, start, wait);
        }
        Some(Err(error)) => simulation.note(format!("{} could not lock {name}: {error}", program.name())),
        None => simulation.count("cancelled"),
    }
}

/// Checks that a request without faults does not wait much longer than its timeout.
fn check_timeout(program: &Program, name: &str, start: Micros, wait: Wait) {
    let (simulation, Wait::For(timeout)) = (&program.simulation, wait) else { return };
    let duration = Duration::from_micros(simulation.now() - start);
    if simulation.has_bounded_drift() && program.was_repaired_before(start) && duration > timeout + TTL * 2 {
        simulation.fail(format_args!("progress: waiting {timeout:?} for {name} took {duration:?}"));
    }
}

async fn hold(program: &Program, name: &str, max_holders: usize, lock: Lock) {
    let simulation = &program.simulation;
    let holder = format!("{} token {}", program.name(), lock.token());
    simulation.note(format!("{holder} holds {name}"));
    simulation.count("held");
    let store = lock.fenced(program.store()).ok();
    let ended = lock.ended();
    // A stale holder neither checks its lock nor its clock, so its late writes reach the store.
    let is_stale = simulation.chance(30);
    let guard = shared_guard(lock);
    simulation.add_holder(name, &holder, max_holders, &guard, Lock::remaining);
    tokio::select! {
        biased;
        reason = ended, if !is_stale => {
            if guard.lock().as_ref().is_some_and(Lock::is_valid) {
                simulation.fail(format_args!("{name} of {holder} has ended ({reason}), but is still valid"));
            }
            simulation.count("lost");
        }
        () = async {
            if let Some(store) = store {
                let store = if is_stale { store.without_local_expiry_check() } else { store };
                update_data(program, store, name).await;
            }
            program.sleep_up_to(800).await;
        } => {}
    }
    simulation.check_exclusion(name);
    let Some(lock) = guard.lock().take() else { return };
    simulation.note(format!("{holder} releases {name}"));
    release(program, lock).await;
}

/// Releases or drops a lock.
async fn release(program: &Program, lock: Lock) {
    let released = match program.simulation.below(3) {
        0 => {
            drop(lock);
            Some(Ok(()))
        }
        _ => program.maybe_cancel(20, lock.release()).await,
    };
    if matches!(released, Some(Ok(()))) {
        program.simulation.count("released");
    }
}

/// Acquires three locks with one request.
async fn acquire_all(program: &Program, locks: &Locks) {
    let start = program.simulation.now();
    let request = locks.all(DEADLOCK_PRONE).wait(random_wait(program)).into_future();
    match program.maybe_cancel(15, request).await {
        Some(Ok(Some(acquired))) => {
            program.simulation.count("several at once");
            for lock in acquired {
                let name = lock.name().to_owned();
                hold(program, &name, 1, lock).await;
            }
        }
        Some(Err(error)) => {
            if let Some(deadlock) = Deadlock::of(&error) {
                check_deadlock(program, deadlock, start);
            }
        }
        Some(Ok(None)) | None => {}
    }
}

/// Acquires two of three locks for one owner, in any order. This causes deadlocks.
async fn acquire_two(program: &Program, locks: Locks) {
    let simulation = &program.simulation;
    let (first, offset) = (simulation.below(3) as usize, simulation.below(2) as usize);
    let (first, second) = (DEADLOCK_PRONE[first], DEADLOCK_PRONE[(first + 1 + offset) % 3]);
    let request = |name| if simulation.chance(30) { locks.shared(name) } else { locks.exclusive(name) };
    let Ok(Some(lock)) = request(first).within(TTL * 3).await else { return };
    let owner = lock.owner().to_owned();
    program.sleep_up_to(300).await;
    let start = simulation.now();
    let wait = if simulation.chance(60) {
        Wait::Forever
    } else {
        Wait::For(TTL + Duration::from_millis(simulation.below(2_000)))
    };
    let request = request(second).wait(wait).into_future();
    match program.maybe_cancel(10, record_wait(program, &owner, second, request)).await {
        Some(Ok(Some(lock))) => {
            program.sleep_up_to(300).await;
            release(program, lock).await;
        }
        Some(Err(error)) => {
            if let Some(deadlock) = Deadlock::of(&error) {
                simulation.note(format!("{} is the victim of a deadlock: {deadlock}", program.name()));
                check_deadlock(program, deadlock, start);
            }
        }
        Some(Ok(None)) if wait == Wait::Forever => {
            simulation.fail("a request without a time limit timed out");
        }
        // Hold the first lock a little longer, without waiting for another one.
        Some(Ok(None)) | None => program.sleep_up_to(2_000).await,
    }
    release(program, lock).await;
}

/// Awaits a request, and records the period in which its owner waits.
async fn record_wait<T>(
    program: &Program,
    owner: &str,
    lock: &str,
    request: impl Future<Output = Result<Option<T>>>,
) -> Result<Option<T>> {
    let key = (owner.to_owned(), lock.to_owned());
    let start = program.simulation.now();
    program.simulation.invariants().lock().waits.entry(key.clone()).or_default().push((start, None));
    let _recorder = WaitRecorder { program: program.clone(), owner: key.0, lock: key.1 };
    request.await
}

/// Records the end of a wait. The wait of a crashed process does not end, because other processes
/// only notice the crash later.
struct WaitRecorder {
    program: Program,
    owner: String,
    lock: String,
}

impl Drop for WaitRecorder {
    fn drop(&mut self) {
        if self.program.is_alive() {
            let simulation = &self.program.simulation;
            let now = simulation.now();
            end_period(&mut simulation.invariants().lock().waits, &self.owner, &self.lock, now);
        }
    }
}

/// Checks that a reported deadlock existed at some moment since `start`, and that it has one
/// victim.
fn check_deadlock(program: &Program, deadlock: &Deadlock, start: Micros) {
    let simulation = &program.simulation;
    let invariants = simulation.invariants();
    let mut invariants = invariants.lock();
    invariants.count("deadlocks");
    let periods = |of: &LockPeriods, owner: &str, lock: &str| {
        of.get(&(owner.to_owned(), lock.trim_start_matches(".tables/t/").to_owned()))
            .cloned()
            .unwrap_or_default()
    };
    let mut cycle: Vec<_> = deadlock.cycle.iter().map(|edge| edge.owner.clone()).collect();
    let victim = cycle[0].clone();
    cycle.sort();
    let first_victim = invariants.victims.entry(cycle).or_insert_with(|| victim.clone()).clone();
    let mut edges = Vec::new();
    for edge in &deadlock.cycle {
        let held = periods(&invariants.holds, &edge.owner, &edge.holds);
        // A request for several locks records no wait. It waits as long as it holds its first lock.
        let has_waits = invariants.waits.keys().any(|(owner, _)| *owner == edge.owner);
        edges.push(if has_waits {
            periods(&invariants.waits, &edge.owner, &edge.waits_for)
        } else {
            held.clone()
        });
        edges.push(held);
    }
    drop(invariants);
    if first_victim != victim {
        simulation.fail(format_args!("deadlock: one cycle has two victims, {first_victim} and {victim}"));
    }
    if !overlap(&edges, start) {
        simulation.fail(format_args!("deadlock: it did not exist: {deadlock}"));
    }
}

/// Acquires every lock, which first requires that the sessions of crashed processes expire.
fn final_check<const IN_TABLE: bool>(program: Program) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let simulation = program.simulation.clone();
        let connect = || Locks::connect(program.store(), program.node()).ttl(ttl()).into_future();
        let locks = client::<IN_TABLE>(connect().await.expect("there are no faults"));
        for name in [MIXED, FAIR, SEMAPHORE].into_iter().chain(DEADLOCK_PRONE) {
            let view = locks.observe(name).await.expect("there are no faults");
            let queued = view.map_or(0, |view| view.queue.len()) as u32;
            let start = simulation.now();
            let request =
                if name == SEMAPHORE { locks.semaphore(name, PERMITS) } else { locks.exclusive(name) };
            let lock = request.await.expect("there are no faults");
            let duration = Duration::from_micros(simulation.now() - start);
            // A crashed process in the queue is only detected when it is first. With the slowest
            // clocks, each takes about three times as long.
            let factor = if simulation.has_bounded_drift() { 1 } else { 4 };
            if duration > (TTL * 4 + TTL * 3 * queued) * factor {
                simulation.fail(format_args!("progress: {name} took {duration:?} behind {queued} claims"));
            }
            hold(&program, name, 1, lock).await;
        }
        drop(locks.exclusive(MIXED).await.expect("there are no faults"));
        locks.close().await.expect("there are no faults");
        check_remaining_sessions(&program);
    })
}

/// Checks that at most one session record remains. Deleting it may have failed for too long.
fn check_remaining_sessions(program: &Program) {
    let simulation = &program.simulation;
    let mut remaining = Vec::new();
    let sessions = simulation.network().lock().values("_locks/.sessions/");
    for (key, bytes) in sessions {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        // These may remain: sessions whose opening was never acknowledged, those of crashed
        // processes, and those that a late write created again.
        let is_unused =
            ["0", "1", "2"].iter().any(|sequence| text.contains(&format!("\"sequence\":{sequence},")));
        let is_recreated = simulation.invariants().lock().recreated_sessions.contains(&key);
        if !is_unused && !program.mentions_crashed_process(&text) && !is_recreated {
            remaining.push(format!("{key}: {text}"));
        }
    }
    if remaining.len() > 1 {
        simulation.fail(format_args!("sessions were not deleted: {remaining:?}"));
    }
}

const SCENARIO: Scenario =
    Scenario { workload: workload::<false>, final_check: final_check::<false>, drift: 0.01 };

#[test]
fn locks_are_exclusive_and_make_progress() {
    let stats = SCENARIO.run_seeds(21_000, 400);
    stats.assert_happened(&[
        "held",
        "lost",
        "released",
        "timed out",
        "cancelled",
        "several at once",
        "deadlocks",
        "takeovers",
        "grants from the queue",
        "acknowledged writes",
        "crashes",
        "ended with a session",
    ]);
    assert_eq!(stats.count("overlaps"), 0);
}

#[test]
fn locks_fence_stale_writes_with_unbounded_drift() {
    let stats = Scenario { drift: 0.7, ..SCENARIO }.run_seeds(30_000, 200);
    stats.assert_happened(&["held", "lost", "released", "takeovers", "acknowledged writes", "crashes"]);
}

#[test]
fn locks_in_one_record_of_a_table_are_exclusive() {
    let scenario = Scenario { workload: workload::<true>, final_check: final_check::<true>, ..SCENARIO };
    let stats = scenario.run_seeds(40_000, 300);
    stats.assert_happened(&["held", "lost", "cancelled", "deadlocks", "grants from the queue", "crashes"]);
    assert_eq!(stats.count("overlaps"), 0);
}

#[test]
fn seed_determines_the_run() {
    for seed in 20_000..20_006 {
        let [(first, first_trace), (second, second_trace)] = [(); 2].map(|()| SCENARIO.run(seed));
        assert_eq!(first.events, second.events, "seed {seed}");
        assert_eq!(first_trace, second_trace, "seed {seed}");
    }
}
