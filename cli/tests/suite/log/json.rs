//! The JSON of the commands that change a log.

use serde_json::{Value, json};

use crate::support::TestStore;

/// Returns a store whose log `jobs` has three messages.
fn store_with_log() -> TestStore {
    let store = TestStore::new();
    store.run_with_stdin(["log", "append", "jobs"], b"1\n2\n3\n").expect(0);
    store
}

/// Runs a command of `log` with `--json`, and returns the only line of its stdout.
#[track_caller]
fn log(store: &TestStore, arguments: &str) -> Value {
    store.run(format!("log {arguments} --json").split(' ')).expect(0).json()
}

#[test]
fn append_prints_each_position() {
    let appended = store_with_log().run_with_stdin(["log", "append", "jobs", "--json"], b"4\n5\n").expect(0);
    assert_eq!(appended.json_lines(), [json!({"position": "0/0/3"}), json!({"position": "0/0/4"})]);
}

#[test]
fn trim_counts_the_removed_messages() {
    let store = store_with_log();
    for (flag, dry_run) in [("--dry-run", true), ("--force", false)] {
        let trimmed = log(&store, &format!("trim jobs --before 2 {flag}"));
        assert_eq!(trimmed, json!({"removed": 2, "processed": false, "dry_run": dry_run}));
    }
}

#[test]
fn retention_prints_its_limits() {
    let store = store_with_log();
    let set = log(&store, "retention jobs --max-age 1d --max-size 1GiB --remove-consumed --force");
    assert_eq!(set, json!({"max_age_seconds": 86_400, "max_bytes": 1 << 30, "remove_consumed": true}));
    let reset = log(&store, "retention jobs --reset");
    assert_eq!(reset, json!({"max_age_seconds": null, "max_bytes": null, "remove_consumed": false}));
}

#[test]
fn compact_counts_the_removed_messages() {
    let store = store_with_log();
    log(&store, "retention jobs --remove-consumed --force");
    log(&store, "move-group jobs mailer --to end");
    assert_eq!(log(&store, "compact jobs"), json!({"removed": 3}));
}

#[test]
fn repair_of_a_whole_log_prints_no_problem() {
    let store = store_with_log();
    assert_eq!(log(&store, "repair jobs"), json!({"restored": null, "deleted_slots": 0, "problems": []}));
    assert_eq!(log(&store, "repair jobs --cut"), json!({"cuts": [], "dry_run": false}));
}

#[test]
fn repair_of_a_gap_prints_the_cut() {
    let store = store_with_log();
    for message in [b"4", b"5"] {
        store.run_with_stdin(["log", "append", "jobs"], message).expect(0);
    }
    let slots = store.run(["ls", "--all", "_cluster/logs/jobs/0/0/slots/"]).expect(0).stdout;
    store.run(["del", "--force", slots.lines().nth_back(1).unwrap()]).expect(0);
    let report = store.run(["log", "repair", "jobs", "--cut", "--json"]).expect(4).json();
    let cut = &report["cuts"][0];
    assert_eq!(json!([cut["first"], cut["end"], cut["lossless"]]), json!(["0/0/0", "0/0/3", false]));
}

#[test]
fn delete_counts_the_messages() {
    let store = store_with_log();
    for (flag, dry_run) in [("--dry-run", true), ("--force", false)] {
        let deleted = log(&store, &format!("delete jobs {flag}"));
        assert_eq!(deleted, json!({"log": "jobs", "messages": 3, "dry_run": dry_run}));
    }
}

#[test]
fn changes_of_a_group_print_its_name_and_positions() {
    let store = store_with_log();
    let created = log(&store, "move-group jobs mailer --to 1");
    assert_eq!(created, json!({"group": "mailer", "from": null, "to": ["0/0/1"], "lag": 2}));
    let moved = log(&store, "move-group jobs mailer --to end");
    assert_eq!(moved, json!({"group": "mailer", "from": ["0/0/1"], "to": ["0/0/3"], "lag": 0}));
    assert_eq!(log(&store, "delete-group jobs mailer"), json!({"log": "jobs", "group": "mailer"}));
}
