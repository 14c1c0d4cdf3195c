//! The command `demo` on a small directory tree.

use std::{
    fs,
    io::{BufRead, BufReader, Read},
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
    process::{Child, ChildStderr, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{self, Outcome, Running, TestStore, leasehold, run};

/// Creates a directory tree with this number of files.
fn tree(files: usize) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for number in 0..files {
        let directory = root.path().join(format!("d{}", number % 3));
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join(format!("f{number}")), format!("line\n{number}\n").repeat(number)).unwrap();
    }
    root
}

/// Returns the arguments of a demo with a short TTL.
fn demo(root: &Path, more: &[&str]) -> Vec<String> {
    let mut all = vec!["demo", "--json", "--input", root.to_str().unwrap()];
    if !more.contains(&"--ttl") {
        all.extend(["--ttl", "600ms"]);
    }
    all.extend(more);
    all.into_iter().map(str::to_owned).collect()
}

/// Checks that the demo succeeded and proved something.
#[track_caller]
fn verified(outcome: Outcome) -> Value {
    let outcome = outcome.expect(0);
    let report = outcome.json();
    for name in ["lost", "duplicated", "mismatched", "token_regressions", "stale_writes_accepted"] {
        assert_eq!(report[name], 0, "{outcome:?}");
    }
    for name in ["takeovers", "stale_writes_refused"] {
        assert!(report[name].as_u64().unwrap() > 0, "{outcome:?}");
    }
    let failover = &report["failover_ms"];
    assert!(failover["max"].as_u64() >= failover["p50"].as_u64());
    // The paused node loses its shards when the TTL has passed since its last renewal, which
    // happened at most a third of the TTL before the pause.
    assert!(was_blocked(&outcome) || failover["max"].as_u64().unwrap() > 400, "{outcome:?}");
    report
}

/// Returns whether a file lock prevented a takeover. The paused node can hold one in any run.
fn was_blocked(outcome: &Outcome) -> bool {
    outcome.stderr.contains("could not take over in time")
}

#[test]
fn demo_with_leases_is_verified() {
    let root = tree(40);
    let report = verified(run(&mut leasehold(demo(root.path(), &["--seed", "1"]))));
    assert_eq!((&report["files"], &report["shards"], &report["nodes"]), (&40.into(), &16.into(), &3.into()));
    assert_eq!((&report["ok"], &report["seed"]), (&true.into(), &1.into()));
    // One write for each file, except those that the killed node could not report: at most one for
    // each shard.
    assert!(report["acknowledged"].as_u64().unwrap() >= 40 - 16);
}

#[cfg(feature = "raft")]
#[test]
fn demo_with_consensus_needs_no_access_token() {
    let root = tree(40);
    let mut command = leasehold(demo(root.path(), &["--coordinator", "consensus", "--ttl", "2s"]));
    assert_eq!(run(command.env_remove("LEASEHOLD_ACCESS_TOKEN")).expect(0).json()["ok"], true);
}

#[test]
fn demo_with_leader_is_verified() {
    let root = tree(40);
    let report = verified(run(&mut leasehold(demo(root.path(), &["--coordinator", "leader"]))));
    assert_eq!((&report["coordinator"], &report["shards"]), (&"leader".into(), &16.into()));
}

#[test]
fn demo_with_two_nodes_and_one_file_is_verified() {
    let root = tree(1);
    let outcome = run(&mut leasehold(demo(root.path(), &["--nodes", "2", "--ttl", "3s"])));
    // The demo repeats a pause that did not lead to a stale write.
    let takeovers = 1 + outcome.stderr.matches("continuing").count();
    let report = verified(outcome);
    assert_eq!((&report["files"], &report["shards"]), (&1.into(), &1.into()));
    assert_eq!((&report["takeovers"], &report["stale_writes_refused"]), (&takeovers.into(), &1.into()));
}

#[test]
fn demo_tries_again_if_file_lock_prevents_takeover() {
    let root = tree(1);
    // On a busy machine, the takeover can be faster than this test.
    let mut outcomes = (0..5).map(|_| run_with_locked_pause(&demo(root.path(), &["--nodes", "2"])));
    verified(outcomes.find(was_blocked).expect("the locks prevent a takeover"));
}

/// Runs a demo, and holds the file locks of its store during the first pause.
fn run_with_locked_pause(arguments: &[String]) -> Outcome {
    let temporary = tempfile::tempdir().unwrap();
    let (child, mut stderr, mut printed) = start_until_killing(arguments, temporary.path());
    read_until(&mut stderr, &mut printed, &["pausing"]);
    let paths = |folder: &Path| fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let files = paths(temporary.path()).flat_map(|store| paths(&store.join(".leasehold/locks")));
    let files = files.map(|path| fs::File::open(path).unwrap());
    let locks: Vec<_> = files.filter(|file| file.try_lock().is_ok()).collect();
    read_until(&mut stderr, &mut printed, &["trying again", "continuing"]);
    drop(locks);
    stderr.read_to_string(&mut printed).unwrap();
    Outcome { stderr: printed, ..child.wait_with_output().unwrap().into() }
}

#[test]
fn demos_on_one_store_are_separate_and_leave_nothing() {
    let store = TestStore::new();
    let root = tree(12);
    store.run(["put", "mine", "kept"]).expect(0);
    let start = || Running::start(store.command(demo(root.path(), &["--shards", "4"])));
    let (one, other) = (start(), start());
    assert_eq!(verified(one.wait())["files"], 12);
    assert_eq!(verified(other.wait())["files"], 12);
    assert_eq!(store.run(["ls"]).stdout, "mine\n");
}

#[test]
fn demo_reports_skipped_files() {
    let root = tree(6);
    let at = |path: &str| root.path().join(path);
    symlink("f1", at("link")).unwrap();
    fs::write(at("secret"), "x").unwrap();
    fs::set_permissions(at("secret"), fs::Permissions::from_mode(0o000)).unwrap();
    fs::create_dir(at(".git")).unwrap();
    // The superuser can read this file too.
    let readable = fs::read(at("secret")).is_ok();

    let outcome = run(&mut leasehold(demo(root.path(), &[])));
    let printed = outcome.stderr.clone();
    let report = verified(outcome);
    assert!(printed.contains("1 symbolic links") && printed.contains("namespace "), "{printed}");
    assert!(printed.contains("--all includes them"), "{printed}");
    assert_eq!(printed.contains("1 unreadable files"), !readable, "{printed}");
    let (files, skipped) = if readable { (7, 2) } else { (6, 3) };
    assert_eq!((&report["files"], &report["skipped"]), (&files.into(), &skipped.into()));
}

#[test]
fn demo_with_changed_file_is_verified() {
    let (root, temporary) = (tree(8), tempfile::tempdir().unwrap());
    let (child, mut stderr, _) = start_until_killing(&demo(root.path(), &[]), temporary.path());
    fs::write(root.path().join("d0/f0"), "changed").unwrap();
    // Nothing reads stderr otherwise, and the demo would block.
    let rest = std::thread::spawn(move || std::io::copy(&mut stderr, &mut std::io::sink()));
    verified(child.wait_with_output().unwrap().into());
    rest.join().unwrap().unwrap();
}

#[test]
fn demo_with_invalid_arguments_is_refused() {
    let root = tree(1);
    for (more, words) in [
        (["--nodes", "1"], "2..=32"),
        (["--nodes", "1000"], "2..=32"),
        (["--shards", "0"], "1..=256"),
        (["--shards", "100000"], "1..=256"),
        (["--ttl", "200ms"], "300ms"),
        (["--max-files", "0"], "0 is not in 1.."),
        (["--store", "mem:"], "cannot open mem:"),
    ] {
        let outcome = run(&mut leasehold(demo(root.path(), &more))).expect(2);
        assert!(outcome.stdout.is_empty() && outcome.stderr.contains(words), "{outcome:?}");
    }
    let empty = tempfile::tempdir().unwrap();
    let refuse = |path: &Path, words| run(&mut leasehold(demo(path, &[]))).expect_error(2, words);
    refuse(empty.path(), "no readable files");
    refuse(&empty.path().join("missing"), "is not a directory");
    refuse(&root.path().join("d0/f0"), "is not a directory");
}

#[test]
fn interrupted_demo_ends_nodes_and_leaves_nothing() {
    let (root, temporary) = (tree(5), tempfile::tempdir().unwrap());
    let (mut child, mut stderr, mut printed) =
        start_until_killing(&demo(root.path(), &["--ttl", "30s"]), temporary.path());
    support::send_signal(child.id(), "INT");
    // The nodes share this pipe, so it is closed when all of them have ended.
    stderr.read_to_string(&mut printed).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130), "{printed}");
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0, "the temporary store is deleted");
}

#[test]
fn nodes_of_killed_demo_end() {
    let (root, temporary) = (tree(5), tempfile::tempdir().unwrap());
    let (mut child, mut stderr, mut printed) =
        start_until_killing(&demo(root.path(), &["--ttl", "30s"]), temporary.path());
    child.kill().unwrap();
    stderr.read_to_string(&mut printed).unwrap();
    child.wait().unwrap();
}

/// Starts a demo, with its temporary directory in `temporary`, and waits until it kills a node.
fn start_until_killing(arguments: &[String], temporary: &Path) -> (Child, BufReader<ChildStderr>, String) {
    let mut command = leasehold(arguments);
    command.env("TMPDIR", temporary).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut stderr = BufReader::new(child.stderr.take().unwrap());
    let mut printed = String::new();
    read_until(&mut stderr, &mut printed, &["killing"]);
    (child, stderr, printed)
}

/// Appends lines to `printed` until it contains one of `texts`.
fn read_until(stderr: &mut impl BufRead, printed: &mut String, texts: &[&str]) {
    while !texts.iter().any(|text| printed.contains(text)) {
        assert_ne!(stderr.read_line(printed).unwrap(), 0, "{printed}");
    }
}
