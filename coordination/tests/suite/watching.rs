//! Watches of keys and prefixes. They must always yield the last state, also with lost
//! notifications and errors.

use std::{path::Path, process::Command, sync::Arc, time::Duration};

use futures_util::{
    FutureExt, StreamExt,
    future::{Either, select},
};
use leasehold_coordination::{KeyWatch, PrefixChanges, PrefixWatch, Watch};
use leasehold_core::{Environment, Error, ErrorKind, Result, Store, SystemRandom};
use leasehold_fs::Fs;
use leasehold_layers::{Fault, FaultInjection, OperationKind, ReadOnly};
use leasehold_memory::Memory;

use crate::{
    change_notifications::{Notifications, ReadCounter, with_timeout},
    support::{ManualClock, Probe, store},
};

/// An interval at which no test ever polls.
const NEVER: Duration = Duration::from_secs(100_000);

async fn text(watch: &mut KeyWatch) -> Option<String> {
    match watch.next().await.unwrap() {
        Some(object) => Some(object.text().await.unwrap()),
        None => None,
    }
}

/// Returns the names of the added, changed and removed keys.
fn names(changes: &PrefixChanges) -> [Vec<&str>; 3] {
    [
        changes.added.iter().map(|entry| entry.key.as_str()).collect(),
        changes.changed.iter().map(|entry| entry.key.as_str()).collect(),
        changes.removed.iter().map(|key| key.as_str()).collect(),
    ]
}

/// Returns a wrapped memory store that uses `clock`.
fn counted_store(counted: &ReadCounter, clock: &ManualClock, notifications: Notifications) -> Store {
    let environment = Environment { clock: Arc::new(clock.clone()), random: Arc::new(SystemRandom) };
    counted.wrap(Store::new(Memory::new()), notifications).with_environment(environment)
}

/// Advances the clock until `future` completes, and fails after `limit`.
async fn within<T>(clock: &ManualClock, limit: Duration, future: impl Future<Output = T>) -> T {
    match select(Box::pin(future), Box::pin(clock.advance_settled(limit, 1))).await {
        Either::Left((output, _)) => output,
        Either::Right(_) => panic!("not within {limit:?}"),
    }
}

async fn directory(path: &Path) -> Store {
    Store::new(Fs::open(path).create(true).durable(false).await.unwrap())
}

#[tokio::test]
async fn key_watch_yields_the_current_value_then_changes() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let store = store(&probe, &clock);
    let mut watch = Watch::key(&store, "k").unwrap();
    assert_eq!(text(&mut watch).await, None);
    assert_eq!(probe.take().gets, 1);
    for (value, expected) in
        [(Some("a"), Some("a")), (Some("a"), Some("a")), (None, None), (Some("b"), Some("b"))]
    {
        assert!(watch.next().now_or_never().is_none(), "nothing has changed");
        match value {
            Some(value) => drop(store.put("k", value).await.unwrap()),
            None => store.delete("k").await.unwrap(),
        }
        let state = within(&clock, Duration::from_secs(1), text(&mut watch)).await;
        assert_eq!(state.as_deref(), expected);
    }
    probe.take();
    // Without changes, there is one read every 0.5 to 1 s.
    let waiting = tokio::spawn(async move { watch.next().await.map(drop) });
    clock.advance_settled(Duration::from_secs(60), 1).await;
    assert!((59..=121).contains(&probe.take().gets));
    waiting.abort();
}

#[tokio::test]
async fn prefix_watch_yields_the_current_keys_then_changes() {
    let store = Store::new(Memory::new());
    store.put("jobs/1", "v").await.unwrap();
    store.put("other", "v").await.unwrap();
    let mut watch = Watch::prefix(&store, "jobs/").unwrap();
    assert_eq!(names(&watch.next().await.unwrap()), [vec!["jobs/1"], vec![], vec![]]);
    assert!(watch.next().now_or_never().is_none());
    store.put("other", "w").await.unwrap();
    store.put("jobs/2", "v").await.unwrap();
    store.put("jobs/1", "w").await.unwrap();
    let version = store.put("jobs/2", "w").await.unwrap();
    let changes = watch.next().await.unwrap();
    assert_eq!(names(&changes), [vec!["jobs/2"], vec!["jobs/1"], vec![]]);
    assert_eq!(changes.added[0].metadata.version, version);
    store.delete("jobs/1").await.unwrap();
    // A key that was created and deleted between two reads is not reported.
    store.put("jobs/3", "v").await.unwrap();
    store.delete("jobs/3").await.unwrap();
    assert_eq!(names(&watch.next().await.unwrap()), [vec![], vec![], vec!["jobs/1"]]);
    let mut empty = Watch::prefix(&store, "none/").unwrap();
    assert!(empty.next().await.unwrap().is_empty());
    assert!(Watch::prefix(&store, "\n").is_err() && Watch::key(&store, "").is_err());
}

#[tokio::test]
async fn prefix_watch_with_too_many_keys_fails_and_recovers() {
    let store = Store::new(Memory::new());
    for key in ["a/1", "a/2", "a/3"] {
        store.put(key, "v").await.unwrap();
    }
    let mut watch = Watch::prefix(&store, "a/").unwrap().max_keys(2);
    let error = watch.next().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(error.to_string().contains("more than 2 keys"), "{error}");
    store.delete("a/2").await.unwrap();
    assert_eq!(names(&watch.next().await.unwrap())[0], ["a/1", "a/3"]);
}

#[tokio::test]
async fn notification_ends_the_wait_without_polling() {
    let (counted, clock) = (ReadCounter::default(), ManualClock::default());
    let store = counted_store(&counted, &clock, Notifications::Delivered);
    let (mut one, mut all) = (Watch::key(&store, "a/k").unwrap(), Watch::prefix(&store, "a/").unwrap());
    assert_eq!(text(&mut one).await, None);
    assert!(all.next().await.unwrap().is_empty());
    for number in 0..5 {
        store.put("a/k", number.to_string()).await.unwrap();
        assert_eq!(with_timeout(text(&mut one), "a state").await, Some(number.to_string()));
        assert!(!with_timeout(all.next(), "changes").await.unwrap().is_empty());
    }
    assert_eq!((counted.reads(), counted.subscriptions()), (12, 2));
    drop((one, all));
    assert_eq!(counted.open_subscriptions(), 0);
}

#[tokio::test]
async fn change_during_subscription_is_not_missed() {
    let (counted, clock) = (ReadCounter::default(), ManualClock::default());
    let store = counted_store(&counted, &clock, Notifications::Delivered);
    let writer = store.clone();
    // The subscription does not cover this write, so only a read after its start can find it.
    counted.on_subscribe(move || async move {
        writer.put("k", "meanwhile").await.unwrap();
    });
    let mut watch = Watch::key(&store, "k").unwrap();
    let change = async { while text(&mut watch).await.as_deref() != Some("meanwhile") {} };
    with_timeout(change, "the write during the subscription").await;
}

#[tokio::test]
async fn lost_notification_is_compensated_by_polling() {
    for (notifications, longest) in
        [(Notifications::Lost, 10), (Notifications::Ended, 1), (Notifications::None, 1)]
    {
        let (counted, clock) = (ReadCounter::default(), ManualClock::default());
        let store = counted_store(&counted, &clock, notifications);
        let mut watch = Watch::key(&store, "k").unwrap();
        assert_eq!(text(&mut watch).await, None);
        for number in 0..3 {
            if notifications == Notifications::Ended {
                // The end of a subscription causes one read. Let it happen before the write.
                assert!(watch.next().now_or_never().is_none());
            }
            store.put("k", number.to_string()).await.unwrap();
            assert!(watch.next().now_or_never().is_none(), "{notifications:?}: there is no notification");
            let state = within(&clock, Duration::from_secs(longest), text(&mut watch)).await;
            assert_eq!(state, Some(number.to_string()), "{notifications:?}");
        }
        let watches = counted.subscriptions();
        assert!(
            if notifications == Notifications::Lost { watches == 1 } else { (3..=9).contains(&watches) },
            "{watches}"
        );
    }
}

#[tokio::test]
async fn many_notifications_cause_a_limited_number_of_reads() {
    let (counted, clock) = (ReadCounter::default(), ManualClock::default());
    let store = counted_store(&counted, &clock, Notifications::Delivered);
    let mut watch = Watch::key(&store, "k").unwrap();
    assert_eq!(text(&mut watch).await, None);
    counted.reads();
    let mut states = 0;
    for number in 0..100 {
        store.put("k", number.to_string()).await.unwrap();
        states += usize::from(watch.next().now_or_never().is_some());
    }
    assert_eq!((states, counted.reads()), (8, 8));
    let last = within(&clock, Duration::from_millis(100), text(&mut watch)).await;
    assert_eq!(last.as_deref(), Some("99"));
}

#[tokio::test]
async fn transient_errors_are_retried_and_lasting_ones_returned() {
    let (faults, clock) = (FaultInjection::new(), ManualClock::default());
    let environment = Environment { clock: Arc::new(clock.clone()), random: Arc::new(SystemRandom) };
    let inner = Store::new(Memory::new());
    let store = inner.clone().layer(faults.clone()).with_environment(environment);
    let mut watch = Watch::key(&store, "k").unwrap().retry_for(Duration::from_secs(20));
    faults.times(5, OperationKind::Get, Fault::LoseRequest);
    let state = within(&clock, Duration::from_secs(4), text(&mut watch)).await;
    assert_eq!((state, faults.injected().lost_requests), (None, 5));
    inner.put("k", "v").await.unwrap();
    faults.set_disconnected(true);
    for _ in 0..2 {
        let error = within(&clock, Duration::from_secs(45), watch.next()).await;
        assert_eq!(error.unwrap_err().kind(), ErrorKind::Unavailable);
    }
    faults.set_disconnected(false);
    let state = within(&clock, Duration::from_secs(10), text(&mut watch)).await;
    assert_eq!(state.as_deref(), Some("v"));
}

#[tokio::test]
async fn cancelled_wait_loses_no_state() {
    let (counted, clock) = (ReadCounter::default(), ManualClock::default());
    let store = counted_store(&counted, &clock, Notifications::Delivered);
    let mut watch = Watch::key(&store, "k").unwrap();
    assert_eq!(text(&mut watch).await, None);
    for number in 0..8 {
        for _ in 0..3 {
            assert!(watch.next().now_or_never().is_none());
        }
        store.put("k", number.to_string()).await.unwrap();
        assert_eq!(with_timeout(text(&mut watch), "a state").await, Some(number.to_string()));
    }
    assert_eq!((counted.open_subscriptions(), counted.subscriptions()), (1, 1));
    let waiting = tokio::spawn(async move { watch.next().await.map(drop) });
    tokio::task::yield_now().await;
    waiting.abort();
    assert!(waiting.await.unwrap_err().is_cancelled());
    assert_eq!(counted.open_subscriptions(), 0);
}

#[tokio::test]
async fn watches_implement_stream() {
    let store = Store::new(Memory::new()).layer(ReadOnly);
    let first: Vec<Result<bool>> = Watch::key(&store, "k")
        .unwrap()
        .take(1)
        .map(|state| state.map(|object| object.is_some()))
        .collect()
        .await;
    assert_eq!(first.into_iter().collect::<Result<Vec<_>>>().unwrap(), [false]);
    let first = Watch::prefix(&store, "").unwrap().take(1).next().await;
    assert!(first.unwrap().unwrap().is_empty());
}

/// Waits until both watches yield the last state, without polling.
async fn until_last(mut one: KeyWatch, mut all: PrefixWatch, store: Store, key: &str) {
    while text(&mut one).await.as_deref() != Some("last") {}
    loop {
        let changes = all.next().await.unwrap();
        let entries = changes.added.iter().chain(&changes.changed);
        let Some(entry) = entries.rev().find(|entry| entry.key.as_str() == key) else { continue };
        // The key watch has yielded the last state, so there are no more writes.
        if store.head(key).await.unwrap().is_some_and(|head| head.version == entry.metadata.version) {
            return;
        }
    }
}

async fn race(stores: [Store; 3], rounds: usize) {
    for round in 0..rounds {
        let key = format!("a/{}/k", round % 4);
        let one = Watch::key(&stores[0], key.as_str()).unwrap().interval(NEVER);
        let all = Watch::prefix(&stores[0], "a/").unwrap().interval(NEVER);
        let writers = stores[1..].iter().map(|store| {
            let (store, key) = (store.clone(), key.clone());
            tokio::spawn(async move {
                for number in 0..5 {
                    store.put(&key, number.to_string()).await?;
                    store.delete(&key).await?;
                }
                Ok::<(), Error>(())
            })
        });
        let (last, name) = (stores[1].clone(), key.clone());
        let writers: Vec<_> = writers.collect();
        let writing = tokio::spawn(async move {
            for writer in writers {
                writer.await.unwrap().unwrap();
            }
            last.put(&name, "last").await.unwrap();
        });
        with_timeout(until_last(one, all, stores[0].clone(), &key), "the last state").await;
        writing.await.unwrap();
        stores[2].delete(&key).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_state_is_yielded_with_racing_writers_in_memory() {
    let store = Store::new(Memory::new());
    race([store.clone(), store.clone(), store], 60).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_state_is_yielded_with_racing_writers_in_directory() {
    let at = tempfile::tempdir().unwrap();
    race([directory(at.path()).await, directory(at.path()).await, directory(at.path()).await], 20).await;
}

#[tokio::test]
async fn deleted_and_recreated_directory_is_still_watched() {
    let at = tempfile::tempdir().unwrap();
    let (store, writer) = (directory(at.path()).await, directory(at.path()).await);
    let mut one = Watch::key(&store, "jobs/deep/1").unwrap().interval(NEVER);
    let mut all = Watch::prefix(&store, "jobs/").unwrap().interval(NEVER);
    assert_eq!(text(&mut one).await, None);
    assert!(all.next().await.unwrap().is_empty());
    for _ in 0..3 {
        writer.put("jobs/deep/1", "v").await.unwrap();
        assert_eq!(with_timeout(text(&mut one), "a key in a new directory").await.as_deref(), Some("v"));
        assert_eq!(
            names(&with_timeout(all.next(), "the same key in the prefix").await.unwrap())[0],
            ["jobs/deep/1"]
        );
        std::fs::remove_dir_all(at.path().join("jobs%")).unwrap();
        assert_eq!(with_timeout(text(&mut one), "the deletion of the directory").await, None);
        assert_eq!(
            names(&with_timeout(all.next(), "the same key in the prefix").await.unwrap())[2],
            ["jobs/deep/1"]
        );
    }
}

#[tokio::test]
async fn deleted_store_is_reported_without_a_panic() {
    let at = tempfile::tempdir().unwrap();
    let store = directory(&at.path().join("store")).await;
    store.put("k", "v").await.unwrap();
    let mut watch = Watch::key(&store, "k").unwrap().interval(NEVER).retry_for(Duration::ZERO);
    assert_eq!(text(&mut watch).await.as_deref(), Some("v"));
    std::fs::remove_dir_all(at.path().join("store")).unwrap();
    let state = with_timeout(watch.next(), "the deletion of the store").await;
    assert!(state.map_or(true, |object| object.is_none()), "the key is absent, or there is an error");
}

const CHILD: &str = "LEASEHOLD_WATCHED_DIRECTORY";

/// The code of a child process.
#[tokio::test]
#[ignore = "other tests start it"]
async fn child_entry() {
    let path = std::env::var_os(CHILD).unwrap();
    let store = directory(Path::new(&path)).await;
    for number in 0..200 {
        store.put(format!("a/{}/k", number % 3), number.to_string()).await.unwrap();
    }
    store.delete("a/1/k").await.unwrap();
    store.put("a/0/k", "last").await.unwrap();
    store.put("a/last", "v").await.unwrap();
}

#[tokio::test]
async fn writes_of_another_process_are_reported() {
    let at = tempfile::tempdir().unwrap();
    let store = directory(at.path()).await;
    let mut one = Watch::key(&store, "a/0/k").unwrap().interval(NEVER);
    let mut all = Watch::prefix(&store, "a/").unwrap().interval(NEVER);
    assert_eq!(text(&mut one).await, None);
    assert!(all.next().await.unwrap().is_empty());
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["watching::child_entry", "--exact", "--ignored"])
        .env(CHILD, at.path())
        .stdout(std::process::Stdio::null())
        .spawn()
        .unwrap();
    with_timeout(async { while text(&mut one).await.as_deref() != Some("last") {} }, "the last value").await;
    let mut keys = std::collections::BTreeSet::new();
    let all_keys = async {
        while !keys.contains("a/last") {
            let PrefixChanges { added, removed, .. } = all.next().await.unwrap();
            keys.retain(|key: &String| removed.iter().all(|removed| removed.as_str() != key));
            keys.extend(added.into_iter().map(|entry| entry.key.to_string()));
        }
    };
    with_timeout(all_keys, "the last key").await;
    assert!(child.wait().unwrap().success());
    assert_eq!(keys.into_iter().collect::<Vec<_>>(), ["a/0/k", "a/2/k", "a/last"]);
}
