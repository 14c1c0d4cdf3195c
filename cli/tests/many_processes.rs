//! Hundreds of processes that wait for one lock.
//!
//! This is a binary of its own, so that Cargo runs it alone. The processes take almost all CPU
//! time, and tests with leases or elections would time out beside them.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

#[path = "suite/support/process.rs"]
#[expect(dead_code, reason = "the other tests use the rest")]
mod support;

use std::{fs, time::Duration};

use leasehold_conformance::Effort;
use leasehold_testkit::wait_for_at_most;

use crate::support::{Running, TestStore};

/// Each process reads and rewrites a plain file. An increment is lost if two hold the lock at once.
#[test]
fn waiting_processes_count_exactly() {
    let processes = Effort::from_environment().rounds(200);
    let store = TestStore::new();
    store.run(["lock", "hot", "--", "true"]).expect(0);
    let counter = store.path().with_extension("count");
    fs::write(&counter, "0").unwrap();
    let script = format!("read n <'{0}'; echo $((n + 1)) >'{0}'", counter.display());
    let start = |number: usize| {
        // Renewals are slow with so many processes.
        let mut arguments = vec!["lock", "hot", "--ttl", "1m"];
        arguments.extend(number.is_multiple_of(2).then_some("--fair"));
        arguments.extend(["--", "sh", "-c", &script]);
        Running::start(store.command(arguments))
    };
    let mut running: Vec<Running> = (0..processes).map(start).collect();
    let timeout = Duration::from_secs(240);
    wait_for_at_most(timeout, "all have ended", || running.iter_mut().all(Running::has_ended).then_some(()));
    for process in running {
        process.wait().expect(0);
    }
    assert_eq!(fs::read_to_string(&counter).unwrap(), format!("{processes}\n"));
    assert_eq!(store.run(["ls", "_locks/.sessions/"]).expect(0).stdout, "");
}
