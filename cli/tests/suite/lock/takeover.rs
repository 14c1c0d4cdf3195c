//! Locks and elections whose holder was killed.

use std::{fs::File, process::Stdio, time::Duration};

use leasehold_fault_proxy::Bug;
use serde_json::json;

use crate::support::{Outcome, Running, TestStore, bucket::Bucket, run, send_signal, wait_for};

/// Starts a command that holds a resource, and kills the process that renews it. The other process
/// of `leasehold` then ends the command.
fn kill_holder(mut holder: std::process::Command) {
    holder.stdin(Stdio::piped());
    let mut running = Running::start(holder);
    running.write_stdin("held\n");
    assert_eq!(running.next_line(), "held");
    send_signal(running.supervisor(), "KILL");
    running.wait().expect(70);
}

/// Repeats an attempt that does not wait, until it succeeds.
fn retry(mut attempt: impl FnMut() -> Outcome) {
    wait_for("the resource is taken over", || match attempt() {
        Outcome { code: 0, .. } => Some(()),
        outcome => {
            outcome.expect(75);
            None
        }
    });
}

#[test]
fn dead_holder_on_directory_is_replaced_before_its_ttl() {
    for verb in [&["lock", "job"][..], &["semaphore", "slots", "--permits", "1"], &["elect", "leader"]] {
        let store = TestStore::new();
        // The test would fail if an attempt had to wait for the TTL.
        let arguments =
            |command: &'static [&'static str]| [verb, &["--ttl", "1h", "--no-wait", "--"], command].concat();
        kill_holder(store.command(arguments(&["cat"])));
        retry(|| store.run(arguments(&["true"])));
        let processes = store.path().join(".leasehold/processes");
        // Only the holder that was killed left a file.
        assert_eq!(std::fs::read_dir(processes).unwrap().count(), 1, "{verb:?}");
    }
}

#[test]
fn wrong_ages_replace_a_dead_holder_but_no_live_one() {
    let bucket = Bucket::start();
    bucket.proxy.plant(Bug::BackdatesValue, 1);
    let lock =
        |command| bucket.command(&["lock", "job", "--ttl", "5s", "--no-wait", "--", "sh", "-c", command]);
    let mut holder = lock("echo held; exec cat");
    holder.stdin(Stdio::piped());
    let holder = Running::start(holder);
    assert_eq!(holder.next_line(), "held");
    run(&mut lock("true")).expect(75);

    send_signal(holder.supervisor(), "KILL");
    holder.wait().expect(70);
    retry(|| run(&mut lock("true")));
}

#[test]
fn locks_break_ends_holder() {
    let store = TestStore::new();
    let lock = |command: &'static [&'static str]| {
        store.command([&["lock", "job", "--ttl", "5s", "--"], command].concat())
    };
    let mut holder = lock(&["sh", "-c", "echo held; exec cat"]);
    holder.stdin(Stdio::piped());
    let holder = Running::start(holder);
    assert_eq!(holder.next_line(), "held");
    let shown = store.run(["locks", "job", "--json"]).expect(0).json();
    assert_eq!(shown["holders"][0]["session"]["process"], "running");
    assert_eq!(shown["holders"][0]["session"]["ttl_ms"], 5_000);

    let broken = store.run(["locks", "break", "job"]).expect(0);
    assert!(broken.stdout.starts_with("job is no longer held by "), "{broken:?}");
    let last = store.run(["locks", "job", "--json"]).expect(0).json()["token"].as_u64().unwrap();
    let print_token = ["lock", "job", "--no-wait", "--", "sh", "-c", "echo $LEASEHOLD_TOKEN"];
    let token = || store.run(print_token).expect(0).stdout.trim_end().parse::<u64>().unwrap();
    assert!(token() > last);
    holder.wait().expect(70);

    store.run(["locks", "break", "missing"]).expect_error(1, "missing");
    assert_eq!(store.run(["locks", "--all", "--json"]).expect(0).json()["holders"], json!([]));
}

#[test]
fn dead_holder_whose_age_is_not_confirmed_is_replaced() {
    // Either only the file is old, or only the time in it. The directory does not know the process.
    for (written_ms, file_age) in [(None, 3600), (Some(1), 0)] {
        let (store, key) = (TestStore::new(), "_cluster/elections/job/leader");
        let record = json!({
            "format": 1, "kind": "lease", "token": 7, "state": "held", "sequence": 3, "ttl_ms": 1000,
            "holder": {"node": "a", "incarnation": "0a", "process": "0b"}, "op_id": "b", "recent": [],
            "written_ms": written_ms,
        });
        store.run(["put", key, &record.to_string(), "--force"]).expect(0);
        let file = File::open(store.path().join("_cluster%/elections%/job%/leader")).unwrap();
        file.set_modified(file.metadata().unwrap().modified().unwrap() - Duration::from_secs(file_age))
            .unwrap();
        store.run(["elect", "job", "--no-wait", "--", "true"]).expect(0);
    }
}
