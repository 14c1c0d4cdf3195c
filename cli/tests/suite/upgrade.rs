//! The command `upgrade`, and the command lines of preview 1.

use std::fs;

use serde_json::json;

use crate::support::{TestStore, leasehold, run};

const OLD_FENCED: &str = "leasehold-guarded/1 lease=nightly token=3 sequence=1 \
                          op=0123456789abcdef0123456789abcdef recent= state=value\nreport";

/// Returns an old directory with a fenced value, whose lease is in another store.
fn old_store() -> TestStore {
    let store = TestStore::missing();
    fs::create_dir_all(store.path().join(".leasehold")).unwrap();
    fs::write(store.path().join(".leasehold/format"), r#"{"format":1,"stripes":64,"names":"plain"}"#)
        .unwrap();
    fs::write(store.path().join("report"), OLD_FENCED).unwrap();
    store
}

#[test]
fn old_directory_opens_only_after_the_upgrade() {
    let store = old_store();
    let dry_run = store.run(["upgrade", "--dry-run", "--lease", "nightly"]).expect(0);
    assert_eq!(dry_run.stdout, "report\nwould convert the directory and 1 value\n");
    for arguments in [&["get", "report"][..], &["put", "k", "v"], &["init"], &["lock", "a", "--", "true"]] {
        store.run(arguments).expect_error(2, "run `leasehold upgrade`");
    }
    let report = store.run(["upgrade", "--json", "--lease", "nightly"]).expect(0).json();
    assert_eq!(report, json!({"dry_run": false, "old_directory": true, "converted": 1, "skipped": 0}));
    assert_eq!(store.run(["get", "report"]).expect(0).stdout, OLD_FENCED.replace("guarded", "fenced"));
    assert_eq!(run(&mut leasehold(["upgrade", &store.url()])).expect(0).stdout, "the store is up to date\n");
}

#[test]
fn upgrade_that_skips_a_value_exits_with_1() {
    let outcome = old_store().run(["upgrade"]).expect(1);
    assert!(outcome.stderr.contains("repeat with --lease nightly"), "{outcome:?}");
}

#[test]
fn stack_file_whose_store_is_at_the_old_place_is_refused() {
    let store = TestStore::new();
    let working_directory = store.path().parent().unwrap().to_owned();
    fs::create_dir(working_directory.join("etc")).unwrap();
    fs::write(working_directory.join("etc/app.toml"), r#"store = "fs:store""#).unwrap();
    let run_in = |directory: &str, arguments: &[&str]| {
        let stack = working_directory.join("etc/app.toml");
        let mut command = leasehold(arguments);
        run(command.arg("--store").arg(stack).current_dir(working_directory.join(directory)))
    };
    for arguments in [&["put", "k", "v"][..], &["init"], &["upgrade"], &["ids", "allocate", "a", "1"]] {
        run_in(".", arguments).expect_error(2, "write its absolute path");
    }
    assert!(!working_directory.join("etc/store").exists());

    // A store beside the file is used, regardless of the working directory.
    run_in("etc", &["init"]).expect(0);
    run_in(".", &["put", "k", "v"]).expect(0);
    assert!(working_directory.join("etc/store/k").exists());
}

#[test]
fn old_commands_and_flags_work() {
    let store = TestStore::new();
    let stdout = |line: &str| store.run(line.split(' ')).expect(0).stdout;
    stdout("put a 1");
    stdout("put b 2");
    assert_eq!(store.run(["head", "a", "--json"]).expect(0).json()["size"], 1);
    assert_eq!(stdout("ls --after a"), "b\n");

    let range = stdout("id-range take orders 10");
    let parts = stdout(&format!("id-range divide orders {} 2", range.trim()));
    stdout(&format!("id-range return orders {}", parts.lines().last().unwrap()));
    assert!(stdout("id-range take orders 1").starts_with("orders:5-6:"));

    for command in ["lock a", "semaphore --permits 1 b", "elect c"] {
        stdout(&format!("{command} --try -- true"));
    }
    store.run(["cluster", "forget", "a"]).expect_error(1, "\"a\"");

    let cases = stdout("conformance --list --only C1 --longest 5");
    assert_eq!(cases, stdout("conformance --list --filter C1"));
    let unknown_case = store.run(["conformance", "--except", "a=b"]).expect(2);
    assert!(unknown_case.stderr.contains("there is no case"), "{unknown_case:?}");
    stdout("demo --files-max 1 --bytes-max 1 --help");
}

#[test]
fn old_names_are_not_in_the_help() {
    for (command, name) in [("--help", "id-range"), ("lock --help", "--try"), ("ls --help", " --after")] {
        assert!(!run(&mut leasehold(command.split(' '))).expect(0).stdout.contains(name), "{name}");
    }
}
