//! Killed writers lose no acknowledged write, leave no partial value and block no other process.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use leasehold_conformance::values::{check_pattern, pattern};
use leasehold_core::{Bytes, Change, Clock, Store, SystemClock};
use tempfile::TempDir;

use super::{
    child::{receive_line, send_line},
    parent::{Lines, Process},
};

const PROCESSES: usize = 4;
const KILLS: usize = 100;
const LARGE_KEYS: [&str; 3] = ["large/0", "large/1", "large"];

/// Adds 1 to a stored number.
fn add_one(current: Option<Bytes>) -> leasehold_core::Result<Change> {
    let sum = leasehold_core::apply_delta(current.as_deref(), 1)?;
    Ok(Change::Put(sum.to_string().into()))
}

/// Returns a description of the damage if the value of `key` is incomplete or mixed.
async fn check_value(store: &Store, key: &str) -> Option<String> {
    let object = store.get(key).await.expect("get works")?;
    check_pattern(&object.bytes().await.expect("the value can be read")).err()
}

/// Sends random calls until the parent closes the pipe.
///
/// The calls are updates and increments of counters, writes and reads of large values, and the
/// creation and deletion of one key.
pub(super) async fn child(store: Store) {
    let stopped = Arc::new(AtomicBool::new(false));
    let stop = stopped.clone();
    thread::spawn(move || {
        while receive_line().is_some() {}
        stop.store(true, Ordering::SeqCst);
    });
    let mut random = fastrand::Rng::with_seed(std::process::id().into());
    while !stopped.load(Ordering::SeqCst) {
        let key = LARGE_KEYS[random.usize(..LARGE_KEYS.len())];
        match random.u8(..6) {
            0 | 1 => {
                store.try_update("updated", add_one).await.expect("an update works");
                send_line("updated");
            }
            2 => {
                store.increment("incremented", 1).await.expect("an increment works");
                send_line("incremented");
            }
            3 => {
                let bytes = pattern(random.u64(..), random.usize(16..600_000));
                store.put(key, bytes).await.expect("a large put works");
            }
            4 => {
                let head = store.head("created").await.expect("head works");
                let done = match head {
                    None => store.put("created", pattern(1, 5000)).if_absent().await.map(drop),
                    Some(head) => store.delete("created").if_match(head.version).await,
                };
                assert!(done.as_ref().err().is_none_or(|error| error.is_conflict()), "{done:?}");
            }
            _ => {
                if let Some(why) = check_value(&store, key).await {
                    send_line(&format!("damaged value: {why}"));
                }
            }
        }
    }
}

/// The acknowledged calls of all children.
#[derive(Default)]
struct Acknowledged {
    updated: u64,
    incremented: u64,
    /// The number of children that have exited.
    exited: usize,
}

impl Acknowledged {
    fn record(&mut self, line: &str) {
        match line {
            "updated" => self.updated += 1,
            "incremented" => self.incremented += 1,
            "" => self.exited += 1,
            other => panic!("a child sent {other:?}"),
        }
    }
}

/// Kills writers at random times. At the end, `check_files` is called while two handles are open.
pub async fn check_killed_writers(open: impl AsyncFn(&Path) -> Store, check_files: fn(&Path)) {
    let mut random = fastrand::Rng::with_seed(crate::effort::seed());
    let directory = TempDir::new().expect("a temporary directory can be made");
    let (store, lines, mut acknowledged_calls) =
        (open(directory.path()).await, Lines::default(), Acknowledged::default());
    let start = |number| Process::start("write", directory.path(), number, &lines);
    let mut processes: Vec<Process> = (0..PROCESSES).map(start).collect();
    for kills in 0..KILLS {
        for _ in 0..random.usize(1..40) {
            acknowledged_calls.record(&lines.next().1);
            assert!(acknowledged_calls.exited <= kills, "a child exited without being killed");
        }
        let number = random.usize(..PROCESSES);
        let killed = std::mem::replace(&mut processes[number], start(number));
        killed.kill();
        let key = LARGE_KEYS[random.usize(..LARGE_KEYS.len())];
        assert_eq!(check_value(&store, key).await, None, "the value of {key:?} after a kill");
    }
    processes.into_iter().for_each(Process::stop);
    lines.drain().iter().for_each(|(_, line)| acknowledged_calls.record(line));

    let checks = async {
        let reopened = open(directory.path()).await;
        check_store(&reopened, &acknowledged_calls).await;
        check_files(directory.path());
    };
    let timeout = SystemClock.sleep(Duration::from_secs(20));
    let finished = futures_util::future::select(Box::pin(checks), timeout).await;
    assert!(matches!(finished, futures_util::future::Either::Left(_)), "a killed writer blocks the store");
}

async fn check_store(store: &Store, acknowledged_calls: &Acknowledged) {
    for (key, acknowledged) in
        [("updated", acknowledged_calls.updated), ("incremented", acknowledged_calls.incremented)]
    {
        let stored: u64 = store
            .get(key)
            .await
            .expect("the call works")
            .expect("a value")
            .text()
            .await
            .expect("the call works")
            .parse()
            .expect("a number");
        let max = acknowledged + KILLS as u64;
        println!("{key}: {acknowledged} acknowledged, {stored} stored, {KILLS} killed");
        assert!(
            (acknowledged..=max).contains(&stored),
            "{key}: {acknowledged} acknowledged, {stored} stored"
        );
    }
    let known: BTreeSet<&str> = LARGE_KEYS.into_iter().chain(["updated", "incremented", "created"]).collect();
    for entry in store.list("").all().await.expect("the call works") {
        assert!(known.contains(entry.key.as_str()), "a temporary file is visible as the key {:?}", entry.key);
    }
    for key in known {
        store.put(key, "1").await.expect("the call works");
        store.increment(key, 1).await.expect("the call works");
        assert!(store.compare_and_swap(key, Some("2"), Some("3")).await.expect("the call works"));
        store.delete(key).await.expect("the call works");
    }
    assert!(store.list("").all().await.expect("the call works").is_empty());
}
