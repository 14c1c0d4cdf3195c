//! Runs the examples and checks what they print.

use std::{path::PathBuf, process::Command};

/// Returns the path of an example. Cargo builds the examples next to the tests.
pub(crate) fn example_path(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("a test has a path");
    let target =
        test.parent().and_then(|deps| deps.parent()).expect("tests are built in a directory of their own");
    target.join("examples").join(format!("{name}{}", std::env::consts::EXE_SUFFIX))
}

#[test]
fn examples_succeed_with_expected_output() {
    let directory = tempfile::tempdir().expect("there is a temporary directory");
    let store = directory.path().join("cluster").display().to_string();
    let runs: [(&str, &[&str], &str); 12] = [
        ("adapter", &[], "for locks: safe"),
        ("stack", &[], "each tenant has 2 orders"),
        ("bank", &[], &"the accounts have 300\n".repeat(5)),
        ("counter", &[&store], ""),
        ("singleton", &[&store, "node-1"], "step 3 is written"),
        ("layers", &[], "read:"),
        ("route", &[], "fast: wal/1\nlarge: reports/2026"),
        ("regions", &[], "us reads tea"),
        ("cron", &[], "3 runs, each on one machine"),
        ("worker_pool", &[], "all 8 shards were processed"),
        ("leader", &[], "node-2 leads term "),
        ("coordinators", &[], "leader: {\"node-1\": 3, \"node-2\": 3}"),
    ];
    // Requires a feature that the other examples do not need.
    let sharded_service = ("sharded_service", &[][..], "all writes are there");
    let sharded_service = cfg!(feature = "remote").then_some(sharded_service);
    let log = cfg!(feature = "log").then_some(("log", &[][..], "the replica has [\"a=1\", \"b=2\"]"));
    let gossip = cfg!(feature = "gossip").then_some(("gossip", &[][..], "uploads go to disk-2"));
    let maintenance =
        cfg!(feature = "maintenance").then_some(("maintenance", &[][..], "store: 1\nhealth: good"));
    let optional = [sharded_service, log, gossip, maintenance].into_iter().flatten();
    for (name, arguments, expected) in runs.into_iter().chain(optional) {
        let path = example_path(name);
        let output = Command::new(&path).args(arguments).output();
        let output = output.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let (stdout, stderr) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success() && stdout.contains(expected), "{name}:\n{stdout}\n{stderr}");
    }
}
