//! Concurrent conditional writes from several processes have exactly one winner.

use std::{path::Path, sync::Arc};

use leasehold_core::{Precondition, Store};
use tempfile::TempDir;
use tokio::{sync::Barrier, task::JoinSet};

use super::{
    child::{receive_line, send_line},
    parent::{Lines, Process},
};

const PROCESSES: usize = 4;
const TASKS: usize = 8;
const ROUNDS: usize = 200;

/// Writes each key that the parent sends with several concurrent tasks, and replies with the
/// winners.
pub(super) async fn child(store: Store) {
    while let Some(key) = receive_line() {
        let head = store.head(key.as_str()).await.expect("head works");
        let precondition = head.map_or(Precondition::Absent, |head| Precondition::Matches(head.version));
        send_line("ready");
        receive_line().expect("the parent says go");
        let barrier = Arc::new(Barrier::new(TASKS));
        let mut tasks = JoinSet::new();
        for task in 0..TASKS {
            let (store, key, barrier) = (store.clone(), key.clone(), barrier.clone());
            let precondition = precondition.clone();
            tasks.spawn(async move {
                let name = format!("{}.{task}", std::process::id());
                barrier.wait().await;
                match store.put(key.as_str(), name.as_str()).precondition(precondition).await {
                    Ok(_) => Some(name),
                    Err(error) => {
                        assert!(error.is_lost_race(), "{error}");
                        None
                    }
                }
            });
        }
        let winners: Vec<String> = tasks.join_all().await.into_iter().flatten().collect();
        send_line(&format!("won {}", winners.join(" ")));
    }
}

/// Runs the race and returns the number of rounds with a wrong result.
///
/// A result is right if there was exactly one winner and its value is stored. If `key_exists` is
/// `true`, the race is for `if_match` and otherwise for `if_absent`.
async fn count_wrong_rounds(open: impl AsyncFn(&Path) -> Store, role: &str, key_exists: bool) -> usize {
    let mut wrong = 0;
    let directory = TempDir::new().expect("a temporary directory can be made");
    let (store, lines) = (open(directory.path()).await, Lines::default());
    let mut processes: Vec<Process> =
        (0..PROCESSES).map(|number| Process::start(role, directory.path(), number, &lines)).collect();
    for round in 0..ROUNDS {
        // Half of the keys are in a directory that the first writer has to create.
        let key = if round % 2 == 0 { format!("r{round}") } else { format!("d{}/r{round}", round / 4) };
        if key_exists {
            store.put(key.as_str(), "before").await.expect("put works");
        }
        processes.iter_mut().for_each(|process| process.send_line(&key));
        assert!(lines.next_from_each(PROCESSES).iter().all(|line| line == "ready"));
        processes.iter_mut().for_each(|process| process.send_line("go"));
        let replies = lines.next_from_each(PROCESSES);
        let winners: Vec<&str> = replies
            .iter()
            .flat_map(|line| line.strip_prefix("won").expect("a result").split_whitespace())
            .collect();
        let value = store.get(key.as_str()).await.expect("get works").expect("a value");
        if winners != [value.text().await.expect("text")] {
            wrong += 1;
        }
    }
    processes.into_iter().for_each(Process::stop);
    wrong
}

/// Checks that exactly one of several processes wins each race for `if_match` or `if_absent`.
pub async fn check_race_has_one_winner(open: impl AsyncFn(&Path) -> Store, key_exists: bool) {
    let wrong = count_wrong_rounds(open, "race", key_exists).await;
    assert_eq!(wrong, 0, "rounds without exactly one winner, of {ROUNDS}");
}

/// Checks that the race is fast enough to detect a store without exact preconditions.
pub async fn check_race_detects_defect(open: impl AsyncFn(&Path) -> Store) {
    let wrong = count_wrong_rounds(open, "defective race", true).await;
    println!("{wrong} of {ROUNDS} rounds had a wrong result");
    assert!(
        wrong > ROUNDS / 4,
        "only {wrong} of {ROUNDS} rounds had a wrong result; the processes do not write at the same time"
    );
}
