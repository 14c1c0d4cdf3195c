//! Regression tests for single faults that the simulations have found.

use std::{
    future::{Future, IntoFuture},
    time::Duration,
};

use leasehold_core::ErrorKind;

use super::{
    executor::{Pause, SimulatedThread, Simulation},
    network::Notifications,
    program::{Program, ttl},
};
use crate::{Deadlock, Elections, Leases, Locks};

/// Runs a test without random faults, and returns its duration in true time.
fn run<F>(test: impl FnOnce(Simulation) -> F) -> Duration
where
    F: Future<Output = ()> + Send + 'static,
{
    let simulation = Simulation::new(0, 3, 0.0);
    simulation.network().lock().notifications = Notifications::Always;
    simulation.run(120_000_000, test(simulation.clone()));
    let duration = Duration::from_micros(simulation.now());
    simulation.end();
    duration
}

async fn connect(program: &Program) -> Locks {
    Locks::connect(program.store(), program.node()).ttl(ttl()).await.expect("there are no faults")
}

/// Runs a future on the machine of a program.
async fn run_on<T: Send + 'static>(program: &Program, future: impl Future<Output = T> + Send + 'static) -> T {
    program.spawn(future).await.expect("the machine does not crash")
}

#[test]
fn connect_retries_after_a_hanging_read() {
    let duration = run(|simulation| async move {
        let program = simulation.program(1);
        Leases::connect(program.store(), program.node()).await.expect("there are no faults");
        simulation.network().lock().unanswered = vec!["get"];
        simulation.after(3_000_000, |simulation| simulation.network().lock().unanswered.clear());
        Leases::connect(program.store(), program.node()).await.expect("the second attempt succeeds");
    });
    assert!(duration < Duration::from_secs(8), "{duration:?}");
}

#[test]
fn observe_times_out_if_the_read_hangs() {
    let duration = run(|simulation| async move {
        let program = simulation.program(1);
        let elections = Elections::connect(program.store(), program.node()).await;
        let elections = elections.expect("there are no faults");
        simulation.network().lock().unanswered = vec!["get"];
        let error = elections.observe("scheduler").await.expect_err("there is no response");
        assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    });
    assert!(duration < Duration::from_secs(8), "{duration:?}");
}

#[test]
fn lock_is_acquired_although_the_subscription_hangs() {
    let duration = run(|simulation| async move {
        let program = simulation.program(1);
        let locks = connect(&program).await;
        let node = program.clone();
        run_on(&program, async move {
            let lock = locks.exclusive("l").await.expect("there are no faults");
            node.simulation.network().lock().unanswered = vec!["watch"];
            let waiter = node.spawn(locks.exclusive("l").into_future());
            node.store().environment().clock.sleep(Duration::from_secs(2)).await;
            lock.release().await.expect("there are no faults");
            let lock = waiter.await.expect("the machine does not crash").expect("there are no faults");
            assert!(lock.is_valid());
        })
        .await;
    });
    assert!(duration < Duration::from_secs(5), "{duration:?}");
}

#[test]
fn lock_is_acquired_although_deleting_a_dead_session_hangs() {
    let duration = run(|simulation| async move {
        let (crashing, program) = (simulation.program(1), simulation.program(2));
        let node = crashing.clone();
        let lock = run_on(&crashing, async move {
            connect(&node).await.exclusive("l").await.expect("there are no faults")
        })
        .await;
        simulation.crash(1);
        simulation.network().lock().unanswered = vec!["delete"];
        let node = program.clone();
        run_on(&program, async move {
            let lock = connect(&node).await.exclusive("l").await.expect("there are no faults");
            assert!(lock.token().get() > 1);
        })
        .await;
        drop(lock);
    });
    assert!(duration < Duration::from_secs(4), "{duration:?}");
}

/// The second process crashes while it removes the session of the first. This must not add another
/// time to live for the third.
#[test]
fn two_crashed_holders_delay_a_waiter_only_once() {
    let duration = run(|simulation| async move {
        for machine in [1, 2] {
            let program = simulation.program(machine);
            let node = program.clone();
            let task = program.spawn(async move {
                let locks = connect(&node).await;
                let lock = locks.exclusive("l").await.expect("there are no faults");
                std::future::pending::<()>().await;
                drop(lock);
            });
            if machine == 1 {
                simulation.sleep(500_000).await;
            } else {
                // Crash it directly after it has fenced the first session.
                while !simulation.invariants().lock().events.contains_key("takeovers") {
                    simulation.sleep(1_000).await;
                }
            }
            simulation.crash(machine);
            drop(task);
        }
        let program = simulation.program(3);
        let node = program.clone();
        run_on(&program, async move {
            let lock = connect(&node).await.exclusive("l").await.expect("there are no faults");
            assert!(lock.is_valid(), "all other processes have crashed");
        })
        .await;
    });
    assert!(duration < Duration::from_secs(5), "{duration:?}");
}

#[test]
fn deadlock_with_a_multi_lock_request_is_detected() {
    let duration = run(|simulation| async move {
        let program = simulation.program(1);
        let node = program.clone();
        run_on(&program, async move {
            let locks = connect(&node).await;
            let owner = locks.owner();
            let lock_b = owner.exclusive("b").await.expect("there are no faults");
            let multi_request = node.spawn(locks.all(["a", "b"]).into_future());
            node.store().environment().clock.sleep(Duration::from_millis(300)).await;
            let single_request = owner.exclusive("a").within(Duration::from_secs(60)).await;
            // One of the two requests is the victim. The other one can continue.
            drop(lock_b);
            let multi_request = multi_request.await.expect("the machine does not crash");
            let errors = [single_request.err(), multi_request.err()];
            let victims = errors.iter().flatten().filter(|error| Deadlock::of(error).is_some()).count();
            assert_eq!(victims, 1, "{errors:?}");
        })
        .await;
    });
    assert!(duration < Duration::from_secs(10), "{duration:?}");
}

#[test]
fn lock_whose_release_is_delayed_causes_no_deadlock() {
    let duration = run(|simulation| async move {
        let program = simulation.program(1);
        let node = program.clone();
        run_on(&program, async move {
            let locks = Locks::connect(node.store(), node.node()).await.expect("there are no faults");
            let owner = locks.owner();
            let _lock_a = owner.exclusive("a").await.expect("there are no faults");
            let lock_b = owner.exclusive("b").await.expect("there are no faults");
            // Block the thread that sends the release.
            node.simulation.pause(1, Pause::Thread(SimulatedThread::Renewal));
            node.simulation.after(4_000_000, |simulation| simulation.resume(1));
            drop(lock_b);
            let lock_b = owner.exclusive("b").await.expect("no other owner waits for lock a");
            assert!(lock_b.token().get() > 1);
        })
        .await;
    });
    assert!(duration > Duration::from_secs(4), "{duration:?}");
}
