//! The commands `update` and `watch`, which run a command with a value.

use std::process::Stdio;

use crate::support::{Running, TestStore, wait_for};

#[test]
fn update_stores_output_of_command() {
    let store = TestStore::new();
    store.run(["put", "page", "one\n\n", "--attribute", "content-type=text/plain"]).expect(0);
    let script = "sed s/one/two/; test $LEASEHOLD_KEY = page; test -n $LEASEHOLD_VERSION";
    let updated = store.run(["update", "page", "--json", "--", "sh", "-ec", script]).expect(0).json();
    assert_eq!(store.run(["get", "page"]).expect(0).stdout, "two\n\n", "newlines are kept");
    let stat = store.run(["stat", "page", "--json"]).expect(0).json();
    assert_eq!(stat["attributes"]["content-type"], "text/plain");
    assert_eq!((&updated["updated"], &updated["version"]), (&true.into(), &stat["version"]));

    let same = store.run(["update", "page", "--json", "--", "cat"]).expect(0).json();
    assert_eq!(same["updated"], false);
    assert_eq!(store.run(["stat", "page", "--json"]).expect(0).json(), stat, "nothing was written");

    // A missing key is an empty value.
    store.run(["update", "new", "--", "cat"]).expect_error(1, "there is no key");
    store.run(["get", "new"]).expect(1);
    store.run(["update", "new", "--", "sh", "-c", "cat; echo line"]).expect(0);
    assert_eq!(store.run(["get", "new"]).expect(0).stdout, "line\n");
}

#[test]
fn update_command_failure_changes_nothing() {
    let store = TestStore::new();
    store.run(["put", "k", "old"]).expect(0);
    for (command, code) in [
        (&["sh", "-c", "echo new; exit 7"][..], 7),
        (&["sh", "-c", "echo new; kill -9 $$"], 137),
        (&["/no/such/command"], 127),
        (&["/"], 126),
    ] {
        store.run([&["update", "k", "--"], command].concat()).expect_error(code, "the command");
    }
    assert_eq!(store.run(["get", "k"]).stdout, "old");
}

#[test]
fn update_without_output_or_an_end_changes_nothing() {
    let store = TestStore::new();
    store.run(["put", "k", "old"]).expect(0);
    store.run(["update", "k", "--", "true"]).expect_error(1, "has printed nothing");
    assert!(store.run(["update", "k", "--", "yes"]).expect(4).stderr.contains("over 256 MiB"));
    assert_eq!(store.run(["get", "k"]).stdout, "old");
    store.run(["put", "k", ""]).expect(0);
    store.run(["update", "k", "--", "cat"]).expect(0);
}

#[test]
fn update_large_value_through_command_succeeds() {
    let store = TestStore::new();
    // More than the pipes in both directions can hold.
    let large = vec![b'x'; 1 << 20];
    store.run_with_stdin(["put", "k", "-"], &large).expect(0);
    store.run(["update", "k", "--", "tr", "x", "y"]).expect(0);
    assert_eq!(store.run(["get", "k"]).expect(0).stdout, "y".repeat(large.len()));
    // The command does not have to read its input.
    store.run(["update", "k", "--", "echo", "short"]).expect(0);
    assert_eq!(store.run(["get", "k"]).expect(0).stdout, "short\n");
}

#[test]
fn concurrent_updates_lose_no_change() {
    let store = TestStore::new();
    let append = |_| Running::start(store.command(["update", "log", "--", "sh", "-c", "cat; echo line"]));
    let running: Vec<Running> = (0..12).map(append).collect();
    for running in running {
        running.wait().expect(0);
    }
    assert_eq!(store.run(["get", "log"]).expect(0).stdout, "line\n".repeat(12));
}

#[test]
fn update_that_always_loses_exits_with_1() {
    let store = TestStore::new();
    store.run(["put", "k", "0"]).expect(0);
    let script = "\"$LH\" --store \"$LEASEHOLD_STORE\" incr k >/dev/null; echo x >>\"$0\"; echo lost";
    let runs = store.path().with_extension("runs");
    let command = ["update", "k", "--", "sh", "-c", script, runs.to_str().unwrap()];
    store.run(command).expect_error(1, "leasehold lock");
    assert_eq!(
        store.run(["get", "k"]).stdout,
        std::fs::read_to_string(runs).unwrap().lines().count().to_string()
    );
}

#[test]
fn failed_cas_explains_lost_newline() {
    let store = TestStore::new();
    store.run(["put", "conf", "one\n"]).expect(0);
    store.run(["cas", "conf", "one", "two"]).expect_error(1, "only in newlines at the end");
    store.run(["cas", "conf", "other", "two"]).expect_error(1, "does not have the expected value");
    store.run(["cas", "conf", "one\n", "two"]).expect(0);
    store.run(["cas", "conf", "two\n", "one"]).expect_error(1, "leasehold update");
}

/// A script can wait for a value with `leasehold watch KEY | grep -q VALUE`.
#[test]
fn watch_ends_with_the_reader_of_its_output() {
    let store = TestStore::new();
    store.run(["put", "k", "ready"]).expect(0);
    let script = r#"(timeout 60 "$LH" watch k; echo "exit code $?" >&2) | head -n 1"#;
    let ended = store.run(["lock", "l", "--", "sh", "-c", script]).expect(0);
    assert_eq!((&*ended.stdout, ended.stderr.contains("exit code 0")), ("ready\n", true), "{ended:?}");
}

#[test]
fn watch_prints_each_new_value() {
    let store = TestStore::new();
    store.run(["put", "k", "one"]).expect(0);
    let text = Running::start(store.command(["watch", "k"]));
    let json = Running::start(store.command(["watch", "k", "--json"]));
    let next_json = || -> serde_json::Value { serde_json::from_str(&json.next_line()).unwrap() };
    assert_eq!((text.next_line().as_str(), &next_json()["value"]), ("one", &"one".into()));
    store.run(["put", "k", "two\n"]).expect(0);
    assert_eq!((text.next_line().as_str(), &next_json()["value"]), ("two", &"two\n".into()));
    store.run(["del", "k"]).expect(0);
    assert_eq!(next_json(), serde_json::json!({"key": "k", "version": null}));
    store.run(["put", "k", "three"]).expect(0);
    assert_eq!((text.next_line().as_str(), &next_json()["value"]), ("three", &"three".into()));
    for (watch, signal, code) in [(text, "INT", 130), (json, "TERM", 143)] {
        watch.signal(signal);
        watch.wait().expect(code);
    }
}

#[test]
fn watch_runs_command_after_each_change() {
    let store = TestStore::new();
    let script = "echo \"$LEASEHOLD_KEY ${LEASEHOLD_VERSION:+exists} $(cat)\"; exit 3";
    let watch = Running::start(store.command(["watch", "k", "--", "sh", "-c", script]));
    // The command does not run for a key that never existed.
    store.run(["put", "k", "one"]).expect(0);
    assert_eq!(watch.next_line(), "k exists one");
    store.run(["del", "k"]).expect(0);
    assert_eq!(watch.next_line(), "k  ");
    store.run(["put", "k", "two"]).expect(0);
    assert_eq!(watch.next_line(), "k exists two");
    watch.signal("INT");
    let ended = watch.wait().expect(130);
    assert!(ended.stderr.contains("exited with 3; the watch continues"), "{ended:?}");
    store.run(["watch", "k", "--", "/no/such/command"]).expect_error(127, "was not found");
}

#[test]
fn interrupted_watch_ends_running_command() {
    let store = TestStore::new();
    store.run(["put", "k", "v"]).expect(0);
    let script = "trap 'echo ending; exit' TERM; echo started; while :; do sleep 0.01; done";
    let mut command = store.command(["watch", "k", "--", "sh", "-c", script]);
    command.stdin(Stdio::null());
    let mut watch = Running::start(command);
    assert_eq!(watch.next_line(), "started");
    watch.signal("TERM");
    assert_eq!(watch.next_line(), "ending");
    wait_for("the watch ends", || watch.has_ended().then_some(()));
}
