//! The alarms of a router: their times, their costs, their failures and their sweeps.

use std::{
    future::pending,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures_util::future::join_all;
use leasehold_coordination::{
    Cell, Node,
    shards::{LeaderCoordinator, ShardRouter, StartShardRouter},
};
use leasehold_core::{Error, ErrorKind, Store};
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::{
    cluster::{Bucket, Kind, SECOND},
    service::Service,
};

const MINUTE: Duration = Duration::from_secs(60);

type Timer = Option<SystemTime>;

struct World {
    service: Service,
    store: Store,
    /// The name of each handled cell, and the time since it was due.
    handled: Arc<Mutex<Vec<(String, Duration)>>>,
}

impl World {
    fn new() -> Self {
        let service = Service::new(Kind::Leader, 16, Bucket::default());
        Self { store: service.store(), service, handled: Arc::default() }
    }

    fn now(&self) -> SystemTime {
        self.store.environment().clock.wall()
    }

    /// Adds an alarm, whose handler acts by the start of the cell's name.
    fn with_alarm(&self, start: StartShardRouter) -> StartShardRouter {
        let (clock, handled) = (self.store.environment().clock.clone(), self.handled.clone());
        start.alarm("timers", Timer::clone, move |_, cell: Cell<Timer>| {
            let (now, handled) = (clock.wall(), handled.clone());
            async move {
                let delay = now.duration_since(cell.read(Timer::clone).await?.unwrap()).unwrap();
                handled.lock().push((cell.name().to_string(), delay));
                match cell.name().split('-').next().unwrap() {
                    "fails" => Err(Error::new(ErrorKind::Unavailable, "the mail server is down")),
                    "hangs" => pending().await,
                    "stays" => Ok(()),
                    "erased" => cell.erase().await,
                    _ => cell.update(|due| *due = None).await,
                }
            }
        })
    }

    async fn start(&self, name: &str) -> (ShardRouter, FaultInjection) {
        let (start, network) = self.service.join(name).await;
        let router = self.with_alarm(start).await;
        sleep(10 * SECOND).await;
        (router, network)
    }

    async fn set(&self, router: &ShardRouter, name: &str, after: Duration) {
        let due = Some(self.now() + after);
        timer(router, name).update(move |timer| *timer = due).await.unwrap();
    }

    fn take_handled(&self) -> Vec<(String, Duration)> {
        std::mem::take(&mut *self.handled.lock())
    }

    async fn hints(&self) -> usize {
        self.store.list("_cluster/alarms/@timers/hints/").await.unwrap().len()
    }
}

fn timer(router: &ShardRouter, name: &str) -> Cell<Timer> {
    router.local(name).unwrap().unwrap().store().namespace("timers").unwrap().cell(name).unwrap()
}

#[tokio::test(start_paused = true)]
async fn handler_runs_at_its_time_and_leaves_no_hint() {
    let world = World::new();
    let (router, _) = world.start("a").await;
    for (name, after) in [("now", Duration::ZERO), ("soon", 5 * SECOND), ("beyond the horizon", 90 * MINUTE)]
    {
        world.set(&router, name, after).await;
        sleep(after + SECOND).await;
        let [(handled, delay)] = &world.take_handled()[..] else { panic!("{name}") };
        assert!(handled == name && *delay < SECOND / 10, "{name}: {delay:?}");
        assert_eq!(world.hints().await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_earlier_time_needs_another_hint() {
    let world = World::new();
    let (router, _) = world.start("a").await;
    for (minutes, hints) in [(5, 1), (6, 1), (20, 1), (2, 2), (30, 2)] {
        world.set(&router, "a", minutes * MINUTE).await;
        assert_eq!(world.hints().await, hints);
    }
    sleep(29 * MINUTE).await;
    assert_eq!((world.take_handled().len(), world.hints().await), (0, 1));
    sleep(MINUTE + SECOND).await;
    assert_eq!((world.take_handled().len(), world.hints().await), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn next_owner_runs_the_alarms_of_a_killed_one() {
    let world = World::new();
    let (killed, network) = world.start("a").await;
    let names = Vec::from_iter((0..200).map(|number| number.to_string()));
    join_all(names.iter().map(|name| world.set(&killed, name, 5 * SECOND))).await;
    network.set_disconnected(true);
    drop(killed);
    let router = world.with_alarm(world.service.join("b").await.0).await;
    while router.status().ready.len() < 16 {
        sleep(SECOND / 10).await;
    }
    sleep(2 * SECOND).await;
    assert_eq!((world.take_handled().len(), world.hints().await), (200, 0));
}

#[tokio::test(start_paused = true)]
async fn late_put_fails_once_its_hint_is_deleted() {
    let world = World::new();
    let (killed, network) = world.start("a").await;
    world.set(&killed, "a", 30 * MINUTE).await;
    network.next_on("timers/a", OperationKind::Put, Fault::ApplyLate).unwrap();
    let is_sent = async {
        while network.late_writes() == 0 {
            sleep(SECOND / 1000).await;
        }
    };
    tokio::select! {
        () = world.set(&killed, "a", MINUTE) => panic!("the put is late"),
        () = is_sent => network.set_disconnected(true),
    }
    drop(killed);
    let _next = world.start("b").await;
    sleep(2 * MINUTE).await;
    assert!(network.apply_late_writes().await[0].as_ref().is_err_and(Error::is_conflict));
}

#[tokio::test(start_paused = true)]
async fn erased_cell_leaves_no_key_after_an_hour() {
    let world = World::new();
    let (router, _) = world.start("a").await;
    world.set(&router, "erased", SECOND).await;
    sleep(59 * MINUTE).await;
    assert_eq!((world.store.list("timers/").await.unwrap().len(), world.hints().await), (0, 1));
    sleep(2 * MINUTE).await;
    assert_eq!((world.take_handled().len(), world.hints().await), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn failing_handlers_are_repeated_and_delay_no_other() {
    for (kind, message) in
        [("fails", "mail server"), ("stays", "left the cell due"), ("hangs", "alarm_timeout")]
    {
        let world = World::new();
        let (router, _) = world.start("a").await;
        let names = Vec::from_iter((0..100).map(|number| format!("{kind}-{number}")));
        join_all(names.iter().map(|name| world.set(&router, name, Duration::ZERO))).await;
        sleep(10 * SECOND).await;
        assert_eq!(router.status().overdue_alarms, if kind == "hangs" { 36 } else { 0 });
        sleep(10 * MINUTE).await;
        let (status, calls) = (router.status(), world.take_handled().len());
        assert_eq!((status.overdue_alarms, status.failing_alarms), (0, 100), "{kind}");
        assert!(status.alarm_error.unwrap().message().contains(message) && (200..2000).contains(&calls));
        world.set(&router, "healthy", Duration::ZERO).await;
        sleep(SECOND).await;
        assert!(world.take_handled().iter().any(|(name, _)| name == "healthy"), "{kind}");
        join_all(names.iter().map(async |name| timer(&router, name).delete().await.unwrap())).await;
        sleep(3 * MINUTE).await;
        assert!(router.status().failing_alarms == 0 && router.status().alarm_error.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn hanging_handler_delays_a_shutdown_by_two_seconds() {
    let world = World::new();
    let (router, _) = world.start("a").await;
    world.set(&router, "hangs", Duration::ZERO).await;
    sleep(SECOND).await;
    let start = world.now();
    router.shutdown().await.unwrap();
    assert!(world.now() < start + 3 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn sweep_finds_the_cells_that_got_no_hint() {
    let world = World::new();
    let without_alarm = world.service.join("old").await.0.await;
    sleep(10 * SECOND).await;
    world.set(&without_alarm, "before", Duration::ZERO).await;
    world.set(&without_alarm, "later", 100 * MINUTE).await;
    without_alarm.shutdown().await.unwrap();
    let (router, _) = world.start("a").await;
    assert_eq!((world.take_handled()[0].0.as_str(), world.hints().await), ("before", 1));
    let timers = router.local("plain").unwrap().unwrap().store().namespace("timers").unwrap();
    timers.put_json("plain", &world.now()).await.unwrap();
    router.sweep_alarms().await.unwrap();
    sleep(SECOND).await;
    assert_eq!((world.take_handled()[0].0.as_str(), world.hints().await), ("plain", 1));
}

#[tokio::test(start_paused = true)]
async fn cell_below_an_alarm_needs_its_namespace() {
    let world = World::new();
    let (router, _) = world.start("a").await;
    let store = |name| router.local(name).unwrap().unwrap().store().clone();
    let nested = store("a").namespace("timers/old").unwrap();
    for error in
        [store("timers/a").cell::<Timer>("timers/a").unwrap_err(), nested.cell::<u8>("a").unwrap_err()]
    {
        assert!(error.message().contains("namespace of an alarm"), "{error}");
    }
    store("a").namespace("timers-old").unwrap().cell::<u8>("a").unwrap();
    world.set(&router, "old/a", Duration::ZERO).await;
}

#[tokio::test(start_paused = true)]
async fn hint_that_is_not_stored_leaves_the_cell_unchanged() {
    let world = World::new();
    let (store, node) = (world.service.store(), Node::new("a").unwrap());
    let shards = LeaderCoordinator::join(store.clone(), node, 1).await.unwrap();
    let network = FaultInjection::new().with_environment(store.environment().clone());
    let router = world.with_alarm(ShardRouter::start(shards, store.layer(network.clone()))).await;
    sleep(10 * SECOND).await;
    network.times(1000, OperationKind::Put, Fault::LoseReply);
    let due = Some(world.now());
    let error = timer(&router, "a").update(move |timer| *timer = due).await.unwrap_err();
    assert!(error.is_retryable() && !error.is_indeterminate(), "{error}");
    assert!(world.store.list("timers/").await.unwrap().is_empty());
}
