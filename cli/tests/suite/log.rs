//! The command `log`.

mod backups;
mod block_store_roles;
mod blocks;
mod consume;
#[cfg(target_os = "linux")]
mod consume_faults;
mod faults;
mod groups_ahead;
mod json;
mod repair;
mod scaling;
mod underlying_stores;

use std::{
    fs,
    net::Shutdown,
    os::{fd::OwnedFd, unix::net::UnixStream},
    path::Path,
    process::{Command, Stdio},
};

use serde_json::json;

use crate::support::{Outcome, Running, TestStore, leasehold, run, wait_for, workspace::workspace};

fn log(store: &TestStore, line: &str) -> Outcome {
    store.run(["log"].into_iter().chain(line.split(' ')))
}

fn append(store: &TestStore, line: &str, stdin: &[u8]) -> Outcome {
    store.run_with_stdin(["log", "append"].into_iter().chain(line.split(' ')), stdin)
}

#[test]
fn appended_lines_are_read_from_any_offset() {
    let store = TestStore::new();
    log(&store, "read jobs").expect_error(2, "does not exist");
    assert_eq!(append(&store, "jobs --positions", b"a\n\nc").expect(0).stdout, "0/0/0\n0/0/1\n0/0/2\n");
    assert_eq!(log(&store, "read jobs").expect(0).stdout, "a\n\nc\n");
    log(&store, "compact jobs").expect(0);
    assert_eq!(log(&store, "read jobs --from 2").expect(0).stdout, "c\n");
    assert_eq!(log(&store, "read jobs --count 1").expect(0).stdout, "a\n");
    log(&store, "read jobs --from 4").expect_error(2, "use at most 3");
    assert_eq!(log(&store, "show").expect(0).stdout, "jobs\n");
}

#[test]
fn binary_messages_survive_a_copy_as_json() {
    let store = TestStore::new();
    append(&store, "a --input raw --key k", b"\xff\n\0").expect(0);
    append(&store, "b --input json", log(&store, "read a --json").expect(0).stdout.as_bytes()).expect(0);
    let message = log(&store, "read b --json").expect(0).json();
    assert_eq!((&message["key"], &message["value_base64"]), (&json!("k"), &json!("/woA")));
}

#[test]
fn invalid_line_is_named_and_only_earlier_ones_are_appended() {
    let store = TestStore::new();
    append(&store, "a --input json", b"{\"value\":\"1\"}\n{}\n{\"value\":\"3\"}\n")
        .expect_error(2, "before line 2");
    append(&store, "a", &[b"2\n", &vec![b'x'; 1 << 20][..]].concat()).expect_error(2, "before line 2");
    assert_eq!(log(&store, "read a").expect(0).stdout, "1\n2\n");
}

#[test]
fn json_lines_of_any_editor_are_appended_without_loss() {
    let store = TestStore::new();
    let lines = "\u{feff}{\"value\":\"1\"}\r\n\r\n\n{\"value\":\"2\"}\r\n{\"Key\":\"k\",\"value\":\"3\"}\n";
    let error =
        "2 messages were stored; only the lines before line 5 were appended: the field \"Key\" would be lost";
    append(&store, "a --input json --key -k", lines.as_bytes()).expect_error(2, error);
    let messages = log(&store, "read a --json").expect(0).json_lines();
    let texts = messages.iter().map(|it| format!("{} {}", it["key"], it["value"]).replace('"', ""));
    assert_eq!(Vec::from_iter(texts), ["-k 1", "-k 2"]);
}

#[test]
fn append_that_is_interrupted_or_refused_counts_its_messages() {
    let store = TestStore::new();
    let mut command = store.command(["log", "append", "a", "--positions"]);
    command.stdin(Stdio::piped());
    let mut running = Running::start(command);
    running.write_stdin("1\n2\nunfinished");
    assert_eq!([running.next_line(), running.next_line()], ["0/0/0", "0/0/1"]);
    running.signal("TERM");
    let outcome = "2 messages were stored; only the lines before line 3 were appended";
    wait_for("the outcome is printed", || running.stderr().contains(outcome).then_some(()));
    running.wait().expect(143);
    assert_eq!(log(&store, "read a").expect(0).stdout, "1\n2\n");
    log(&store, "append a//b").expect_error(2, "0 messages were stored");
}

#[test]
fn end_and_time_name_a_place_in_all_partitions() {
    let store = TestStore::new();
    append(&store, "jobs", b"a\n").expect(0);
    log(&store, "resize jobs 2").expect(0);
    append(&store, "jobs", b"b\nb\n").expect(0);
    for (place, expected) in [("end", ""), ("1h", "a\nb\nb\n"), ("2999-01-01T00:00:00Z", "")] {
        assert_eq!(log(&store, &format!("read jobs --from {place}")).expect(0).stdout, expected);
    }
    log(&store, "read jobs --from 1").expect_error(2, "several partitions");
    // The group has finished only the first partition, which must stay as well.
    log(&store, "move-group jobs g --to 1/0/0").expect(0);
    log(&store, "trim jobs --before end").expect_error(2, "3 messages before the end");
    assert_eq!(
        log(&store, "trim jobs --before end --force").expect(0).stdout,
        "removed 3 messages before the end\n"
    );
    assert_eq!(log(&store, "read jobs").expect(0).stdout, "");
}

#[test]
fn follower_sees_each_line_at_once_and_ends_with_its_pipe() {
    let store = TestStore::new();
    log(&store, "create jobs").expect(0);
    let follower = Running::start(store.command(["log", "read", "jobs", "--follow"]));
    let mut append = store.command(["log", "append", "jobs"]);
    append.stdin(Stdio::piped());
    let mut writer = Running::start(append);
    for (line, partitions) in [("a", 1), ("b", 3), ("c", 2)] {
        log(&store, &format!("resize jobs {partitions}")).expect(0);
        writer.write_stdin(&format!("{line}\n"));
        assert_eq!(follower.next_line(), line);
    }
    writer.close().expect(0);
    let pipe = "set -o pipefail; $LH log read jobs --follow | head -n 1";
    assert_eq!(run(store.program("bash").args(["-c", pipe])).expect(0).stdout, "a\n");
}

#[test]
fn concurrent_processes_append_each_line_once_and_in_order() {
    let store = TestStore::new();
    let script =
        "for w in a b c; do (for i in 1 2 3 4; do seq -f $w$i%g 9 | $LH log append jobs; done) & done; wait";
    run(store.program("bash").args(["-c", script])).expect(0);
    let output = log(&store, "read jobs").expect(0).stdout;
    for writer in ["a", "b", "c"] {
        let expected = (1..=4).flat_map(|run| (1..=9).map(move |line| format!("{writer}{run}{line}")));
        assert!(output.lines().filter(|line| line.starts_with(writer)).eq(expected), "{output}");
    }
}

#[test]
fn consume_commits_successes_and_moves_a_failing_message() {
    let store = TestStore::new();
    append(&store, "jobs --key k", b"good\nbad\nfine\n").expect(0);
    let script = "v=$(cat); echo $LEASEHOLD_POSITION $LEASEHOLD_KEY $v; test $v != bad";
    let options = "log consume jobs --group g --ttl 10m --retry-delay 1ms --max-attempts 2 --dead-letters dead --count 2";
    let outcome = store.run(options.split(' ').chain(["--", "sh", "-c", script])).expect(0);
    assert_eq!(outcome.stdout, "0/0/0 k good\n0/0/1 k bad\n0/0/1 k bad\n0/0/2 k fine\n");
    assert_eq!(log(&store, "read dead").expect(0).stdout, "bad\n");
    assert_eq!(log(&store, "show jobs --json").expect(0).json()["groups"][0]["lag"], 0);
}

#[test]
fn mistyped_command_or_closed_pipe_uses_no_attempt() {
    let store = TestStore::new();
    append(&store, "jobs", b"a\nb\n").expect(0);
    let consume =
        "consume jobs --group g --ttl 10m --retry-delay 1ms --max-attempts 1 --dead-letters dead --count 2";
    log(&store, &format!("{consume} -- ./typo")).expect_error(127, "not found");
    // Unlike the end of a pipe, no child of another test can keep this socket open.
    let (reader, writer) = UnixStream::pair().unwrap();
    reader.shutdown(Shutdown::Both).unwrap();
    let mut command = store.command(format!("log {consume} -- cat").split(' '));
    run(command.stdout(OwnedFd::from(writer))).expect_error(4, "stdout was closed");
    assert_eq!(log(&store, &format!("{consume} -- cat")).expect(0).stdout, "ab");
}

#[test]
fn message_of_a_killed_worker_is_delivered_again() {
    let store = TestStore::new();
    append(&store, "jobs", b"a\n").expect(0);
    let consume =
        |script| ["log", "consume", "jobs", "--group=g", "--ttl=2s", "--count=1", "--", "sh", "-c", script];
    let mut killed = Running::start(store.command(consume("kill -9 $PPID")));
    wait_for("the worker is killed", || killed.has_ended().then_some(()));
    assert!(store.run(consume("cat")).expect(0).stdout.starts_with('a'));
}

#[test]
fn unprocessed_messages_are_removed_only_with_force() {
    let store = TestStore::new();
    append(&store, "jobs", b"a\nb\nc\n").expect(0);
    log(&store, "trim jobs --before 1").expect_error(2, "no group");
    log(&store, "consume jobs --group g --ttl 10m --count 1 -- true").expect(0);
    log(&store, "trim jobs --before 2").expect_error(2, "only those before 0/0/1");
    log(&store, "trim jobs --before 4 --force").expect_error(2, "no position");
    log(&store, "delete jobs").expect_error(2, "3 messages");
    log(&store, "retention jobs --max-age 1s").expect_error(2, "--force");
    log(&store, "retention jobs --remove-consumed").expect_error(2, "--force");
    log(&store, "retention jobs --max-size 10 --force").expect(2);
    for command in ["trim jobs --before end", "delete jobs"] {
        assert!(log(&store, &format!("{command} --force --dry-run")).expect(0).stdout.starts_with("would"));
    }
    log(&store, "trim jobs --before 1").expect(0);
    assert_eq!(log(&store, "read jobs").expect(0).stdout, "b\nc\n");
    log(&store, "trim jobs --before 2 --force").expect(0);
    log(&store, "consume jobs --group g --ttl 10m -- true").expect_error(2, "were removed");
    assert_eq!(
        log(&store, "consume jobs --group g --ttl 10m --skip-removed --count 1 -- cat").expect(0).stdout,
        "c"
    );
    log(&store, "delete-group jobs typo").expect_error(2, "has no group");
    log(&store, "delete-group jobs g").expect(0);
    assert_eq!(log(&store, "show jobs --json").expect(0).json()["groups"], json!([]));
    log(&store, "delete jobs --force").expect(0);
    log(&store, "read jobs").expect_error(2, "was deleted");
}

#[test]
fn sample_with_remove_consumed_keeps_its_retention() {
    let (directory, samples) =
        (tempfile::tempdir().unwrap(), Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/samples"));
    let mut tar = Command::new("tar");
    tar.args(["-x", "-z", "-p", "--xattrs", "--no-same-owner", "-f"]);
    run(tar.arg(samples.join("0.1.1/log-retention.tar.gz")).current_dir(&directory)).expect(0);
    let command = |store: &str, line: &str| {
        run(leasehold(["--store", store].into_iter().chain(line.split(' '))).current_dir(&directory))
            .expect(0)
    };
    command("fs:restored", "snapshot restore fs:repository");
    for store in ["fs:store", "fs:restored"] {
        assert_eq!(command(store, "log read jobs").stdout, "2\n3\n");
        assert_eq!(command(store, "log consume jobs --group mailer --ttl 10m --count 1 -- cat").stdout, "2");
        command(store, "log compact jobs");
        assert_eq!(command(store, "log read jobs").stdout, "3\n");
    }
}

#[test]
fn sample_is_read_restored_and_continued() {
    let (directory, samples) =
        (tempfile::tempdir().unwrap(), Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/samples"));
    let mut tar = Command::new("tar");
    tar.args(["-x", "-z", "-p", "--xattrs", "--no-same-owner", "-f"]).arg(samples.join("f6aee73/log.tar.gz"));
    run(tar.current_dir(&directory)).expect(0);
    let command = |store: &str, line: &str| {
        let mut command = leasehold(["--store", store].into_iter().chain(line.split(' ')));
        let stdin = fs::File::open(directory.path().join("line")).unwrap();
        run(command.current_dir(&directory).stdin(stdin)).expect(0)
    };
    fs::write(directory.path().join("line"), "new\n").unwrap();
    command("fs:restored", "snapshot restore fs:repository");
    for store in ["fs:store", "fs:restored"] {
        let messages = command(store, "log read jobs --json").json_lines();
        let text = |message: &serde_json::Value| {
            format!("{} {} {}", message["position"], message["key"], message["value"])
        };
        assert_eq!(
            messages.iter().map(text).collect::<Vec<_>>().join("\n").replace('"', ""),
            "0/0/1 null 1\n0/0/2 dog 2\n0/0/3 null 3\n1/4/0 cat 4"
        );
        assert_eq!(command(store, "log consume jobs --group mailer --ttl 10m --count 1 -- cat").stdout, "3");
        // The key selects the same partition as in the sample.
        assert_eq!(command(store, "log append jobs --key cat --positions").stdout, "1/4/1\n");
        command(store, "log compact jobs");
        assert_eq!(command(store, "log repair jobs --cut").stdout, "the log has no gap\n");
        let changes = command(store, "log read changes --json").json_lines();
        assert_eq!(changes.iter().map(|change| change["token"].clone()).collect::<Vec<_>>(), [7, 8]);
    }
}

#[test]
fn retention_without_a_unit_is_refused() {
    let workspace = workspace(r#"stack stack.toml "'data'"; $LH init"#);
    for line in ["log create jobs --max-age 7", "maintain --grace 7", "mirror run stack.toml --grace 7"] {
        assert!(workspace.run(&format!("$LH {line}")).expect(2).stderr.contains("needs a unit"), "{line}");
    }
    workspace.run("$LH log create jobs --max-age 7d; $LH maintain --grace 0").expect(0);
}
