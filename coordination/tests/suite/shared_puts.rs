//! The callers of one process, which share the requests for a record.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use futures_util::{FutureExt, future::join_all};
use leasehold_coordination::{Counter, Locks, Node, TokioClock};
use leasehold_core::{Change, Error, ErrorKind, Store};
use leasehold_layers::FaultInjection;
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Bucket, Kind, SECOND},
    service::Service,
    support::{self, Fault, Probe, take},
};

const LATENCY: Duration = Duration::from_millis(30);

fn distant(probe: &Probe) -> Store {
    let store = probe.store().with_clock(TokioClock::new());
    let network = FaultInjection::new().latency(LATENCY).with_environment(store.environment().clone());
    store.layer(network)
}

async fn connect(store: Store) -> Locks {
    Locks::connect(store, Node::new("node").unwrap()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn permits_of_one_process_share_their_puts() {
    let probe = Probe::new();
    let (locks, start) = (connect(distant(&probe)).await, Instant::now());
    let user = async |_| locks.semaphore("pool", 32).await.unwrap().release().await.unwrap();
    probe.take();
    join_all((0..32).map(user)).await;
    assert!(probe.counts().puts <= 3 && start.elapsed() <= 4 * LATENCY, "{:?}", probe.counts());
}

#[tokio::test(start_paused = true)]
async fn failed_put_reaches_only_the_changes_that_it_carried() {
    let probe = Probe::new();
    let counter = Counter::connect(distant(&probe), "c").await.unwrap();
    counter.add(1).await.unwrap();
    probe.next_puts([Fault::Denied]);
    let later = async |delta| {
        sleep(LATENCY / 2).await;
        counter.add(delta).await.map_err(|error| error.kind())
    };
    let (carried, overflows, first, second) =
        tokio::join!(counter.add(1), later(i64::MAX), later(2), later(3));
    assert_eq!(carried.unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert_eq!(
        (overflows, first.and(second).and(counter.get().await.map_err(|it| it.kind()))),
        (Err(ErrorKind::InvalidInput), Ok(6))
    );
}

#[tokio::test(start_paused = true)]
async fn failed_put_of_a_lock_spares_the_requests_that_changed_nothing() {
    let probe = Probe::new();
    let locks = connect(distant(&probe)).await;
    let _held = locks.exclusive("a").await.unwrap();
    probe.next_puts([Fault::Denied]);
    let (unchanged, carried) =
        tokio::join!(biased; locks.exclusive("a").try_now(), locks.exclusive("a").into_future());
    assert!(unchanged.unwrap().is_none() && carried.unwrap_err().kind() == ErrorKind::PermissionDenied);
}

#[tokio::test(start_paused = true)]
async fn failed_put_of_a_fenced_update_spares_the_next_one() {
    let probe = Probe::new();
    let store = distant(&probe);
    let lease = take(&support::connect(&store, "a").await, "l").await;
    let fenced = lease.fenced(store);
    let update = || {
        fenced.try_update_async("k", async |old| {
            sleep(LATENCY).await;
            Ok::<_, Error>(Change::Put([&old.unwrap_or_default()[..], b"x"].concat().into()))
        })
    };
    probe.next_puts([Fault::Denied]);
    probe.take();
    let results = join_all((0..16).map(|_| update())).await;
    assert_eq!((results.iter().flatten().count(), probe.take().gets), (15, 16));
    assert_eq!(fenced.get("k").await.unwrap().unwrap().len(), 15);
}

#[tokio::test(start_paused = true)]
async fn cancelled_and_stalled_callers_delay_no_other() {
    let counter = Counter::connect(distant(&Probe::new()), "c").await.unwrap();
    counter.add(1).await.unwrap();
    let (mut stalled, start) = (Box::pin(counter.add(10)), Instant::now());
    assert!((&mut stalled).now_or_never().is_none() && counter.add(100).now_or_never().is_none());
    assert_eq!((counter.add(1).await.unwrap(), start.elapsed()), (12, 2 * LATENCY));
    assert_eq!(stalled.await.unwrap(), 11);
}

#[tokio::test(start_paused = true)]
async fn busy_process_leaves_turns_to_another_one() {
    for permits in [1, 64] {
        let (service, has_ended) = (Service::new(Kind::Leader, 1, Bucket::default()), AtomicBool::new(false));
        let (busy, other) = (connect(service.store()).await, connect(service.store()).await);
        let thread = async |number: u32| {
            sleep(LATENCY * number / 7).await;
            while !has_ended.load(Relaxed) {
                busy.semaphore("s", permits).await.unwrap().release().await.unwrap();
            }
        };
        let visitor = async {
            for _ in 0..5 {
                sleep(SECOND).await;
                let permit = other.semaphore("s", permits).within(10 * SECOND).await.unwrap();
                permit.expect("it gets a turn").release().await.unwrap();
            }
            has_ended.store(true, Relaxed);
        };
        tokio::join!(join_all((0..40).map(thread)), visitor);
    }
}

#[tokio::test(start_paused = true)]
async fn request_keeps_its_time_limit_under_conflicts() {
    let probe = Probe::new();
    let locks = connect(distant(&probe)).await;
    probe.next_puts([Fault::Conflict; 20]);
    let start = Instant::now();
    let limited = async { (locks.shared("a").within(SECOND).await.unwrap().is_some(), start.elapsed()) };
    let ((is_held, time), patient) = tokio::join!(limited, locks.shared("a").into_future());
    assert!(!is_held && time < SECOND * 3 / 2 && patient.is_ok(), "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn request_keeps_its_time_limit_behind_a_slow_put() {
    let probe = Probe::new();
    let locks = connect(distant(&probe)).await;
    let (_held, start) = (locks.shared("a").await.unwrap(), Instant::now());
    probe.next_puts([Fault::Hangs]);
    let limited = async { (locks.shared("a").within(SECOND).await.unwrap().is_some(), start.elapsed()) };
    let (_slow, (is_held, time)) = tokio::join!(biased; locks.shared("a").into_future(), limited);
    assert!(!is_held && time < SECOND * 3 / 2, "{time:?}");
}

#[test]
fn callers_end_while_their_runtime_runs_no_tasks() {
    let idle = tokio::runtime::Builder::new_current_thread().build().unwrap();
    idle.handle().block_on(async {
        let store = Probe::new().store().layer(FaultInjection::new().latency(LATENCY));
        let counter = Counter::connect(store.clone(), "c").await.unwrap();
        assert_eq!(join_all([(); 3].map(|()| counter.add(1))).await.into_iter().flatten().max(), Some(3));
        let lock = connect(store.clone()).await.exclusive("l").await.unwrap();
        lock.fenced(store).unwrap().put("k", "").await.unwrap();
        lock.release().await.unwrap();
    });
}
