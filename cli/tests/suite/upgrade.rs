//! The command `upgrade`.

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
    assert_eq!(
        store.run(["get", "report", "--raw"]).expect(0).stdout,
        OLD_FENCED.replace("guarded", "fenced")
    );
    assert_eq!(run(&mut leasehold(["upgrade", &store.url()])).expect(0).stdout, "the store is up to date\n");
}

#[test]
fn upgrade_that_skips_a_value_exits_with_1() {
    let outcome = old_store().run(["upgrade"]).expect(1);
    assert!(outcome.stderr.contains("repeat with --lease nightly"), "{outcome:?}");
}

#[test]
fn path_in_a_stack_file_starts_at_the_file() {
    let store = TestStore::new();
    let working_directory = store.path().parent().unwrap().to_owned();
    fs::create_dir(working_directory.join("etc")).unwrap();
    fs::write(working_directory.join("etc/app.toml"), r#"store = "fs:store""#).unwrap();
    let run_here = |arguments: &[&str]| {
        run(leasehold(arguments).args(["--store", "etc/app.toml"]).current_dir(&working_directory))
    };
    // The working directory has a store of that name, too.
    run_here(&["upgrade"]).expect_error(2, "etc/store");
    run_here(&["init"]).expect(0);
    run_here(&["put", "k", "v"]).expect(0);
    assert!(working_directory.join("etc/store/k").exists() && !store.path().join("k").exists());
}
