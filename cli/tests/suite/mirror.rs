//! The command `mirror`.

mod lost_files;
mod missed_writes;
#[cfg(feature = "sqlite")]
mod outdated_primary;
mod replicas;
mod restore;
mod sync;

use std::{fs, process::Command};

use serde_json::json;
use tempfile::TempDir;

use crate::support::{Outcome, leasehold, run, workspace::Workspace};

#[test]
fn mirror_run_does_not_skip_a_failed_inner_mirror() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let command = |line: &str| run(leasehold(line.split(' ')).current_dir(&directory));
    fs::write(path("1.toml"), "store = { home = 'fs:a', copies = ['fs:b'] }").unwrap();
    fs::write(path("2.toml"), "store = { home = 'fs:c', copies = ['fs:d'] }").unwrap();
    fs::write(path("all.toml"), "store = [{ keys = 'a/*', url = '1.toml' }, { url = '2.toml' }]").unwrap();
    command("init all.toml").expect(0);
    for name in ["a", "b"] {
        fs::remove_dir_all(path(name)).unwrap();
    }
    command("--store all.toml put b/1 v").expect(0);
    command("mirror run all.toml").expect_error(4, "cannot be opened");
}

#[test]
fn mirror_commands_copy_and_compare_all_keys() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| format!("fs:{}?durable=false", directory.path().join(name).display());
    let (file, primary, replica) = (directory.path().join("stack.toml"), path("home"), path("copy"));
    fs::write(&file, format!("store = {{ home = {primary:?}, copies = [{replica:?}] }}")).unwrap();
    let file = file.to_str().unwrap();
    run(&mut leasehold(["init", file])).expect(0);
    let command = |arguments: &[&str]| run(&mut leasehold(["--config", file].iter().chain(arguments)));

    // The command waits for the copy before it ends.
    command(&["put", "report", "42 orders"]).expect(0);
    assert_eq!(run(&mut leasehold(["--store", &replica, "get", "report"])).expect(0).stdout, "42 orders");
    assert!(command(&["mirror", "status"]).expect(0).stdout.ends_with("  never complete\n"));

    // A program that writes to home without the mirror.
    run(&mut leasehold(["--store", &primary, "put", "report", "43 orders"])).expect(0);
    assert_eq!(command(&["mirror", "verify"]).expect(4).stdout, "report\n");
    assert_eq!(command(&["mirror", "run"]).expect(0).stdout, "compared 1 key, copied 1\n");
    assert_eq!(command(&["mirror", "verify", "--contents"]).expect(0).stdout, "");
    let status = run(&mut leasehold(["mirror", "status", file, "--json"])).expect(0).json();
    assert!(status["last_pass"].is_string() && status["error"].is_null(), "{status}");
    run(&mut leasehold(["mirror", "run", &primary])).expect_error(2, "has no replicas");

    // The directory with the home store is lost.
    let new = path("new");
    run(&mut leasehold(["mirror", "restore", &new, &replica])).expect(0);
    assert_eq!(run(&mut leasehold(["--store", &new, "get", "report"])).expect(0).stdout, "43 orders");
}

/// A directory with a stack file and its stores.
struct Site(TempDir);

impl Site {
    /// Creates a mirror of `home` with the copies `c1` and `c2`, the key `a` and a complete pass.
    fn new() -> Self {
        let site = Self::with(&mirror("home", &["c1", "c2"]));
        site.run("put a old").expect(0);
        site.run("mirror run").expect(0);
        site
    }

    fn with(store: &str) -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        site.set(store);
        site.run("init").expect(0);
        site
    }

    fn set(&self, store: &str) {
        fs::write(self.0.path().join("stack.toml"), format!("store = {store}")).unwrap();
    }

    fn run(&self, arguments: &str) -> Outcome {
        run(leasehold(arguments.split(' ')).env("LEASEHOLD_STORE", "stack.toml").current_dir(self.0.path()))
    }

    fn get(&self, store: &str, key: &str) -> String {
        self.run(&format!("--store {store} get {key}")).expect(0).stdout
    }

    fn shell(&self, script: &str) {
        run(Command::new("sh").args(["-ec", script]).current_dir(self.0.path())).expect(0);
    }
}

fn mirror(primary: &str, replicas: &[&str]) -> String {
    let url = |name: &&str| format!("fs:{name}?durable=false");
    format!("{{ home = {:?}, copies = {:?} }}", url(&primary), replicas.iter().map(url).collect::<Vec<_>>())
}

#[test]
fn every_command_copies_its_writes_before_it_exits() {
    let site = Site::new();
    for command in ["ids allocate orders 10", "lock job -- true", "elect leader -- true"] {
        site.run(command).expect(0);
        site.run("mirror verify").expect(0);
    }
    site.run("lock job -- false").expect(1);
    site.run("mirror verify").expect(0);
}

#[test]
fn restore_mistyped_replica_changes_nothing() {
    let site = Site::new();
    site.shell("rm -r home");
    site.run("init typo").expect(0);
    let refusal = site.run("mirror restore new typo c2").expect(2).stderr;
    assert!(refusal.contains("typo: the store is not a replica"), "{refusal}");
    site.run("mirror restore new missing c2").expect_error(2, "check the URL");
    assert!(!site.0.path().join("new").exists());
    site.run("mirror restore c1 c2").expect_error(2, "use a new, empty store");
    site.set(&mirror("other", &["c1", "c2"]));
    assert!(site.run("mirror restore --dry-run").expect(0).stdout.starts_with("the replicas have 1 value"));
    assert!(!site.0.path().join("other").exists());
    site.run("mirror restore stack.toml").expect(0);
    assert_eq!(site.run("get a").expect(0).stdout, "old");
}

#[test]
fn restore_incomplete_replica_needs_a_flag() {
    let site = Site::with(&mirror("home", &["c1"]));
    site.run("put a 1").expect(0);
    site.run("init new").expect(0);
    site.run("mirror restore new c1").expect_error(2, "--allow-incomplete");
    assert!(site.run("mirror restore new c1 --allow-incomplete").expect(0).stderr.contains("warning"));
    assert_eq!(site.get("new", "a"), "1");
}

#[test]
fn restore_skips_ids_that_were_not_copied() {
    let site = Site::new();
    site.run("ids allocate orders 10").expect(0);
    site.run("--store home ids allocate orders 10").expect(0);
    site.shell("rm -r home");
    assert!(site.run("mirror restore --skip-ids 1000").expect(0).stderr.contains("by 1000"));
    let range = site.run("ids allocate orders 1 --json").expect(0).json();
    assert_eq!(range["start"], 1010);
    site.run("mirror verify").expect(0);
}

#[test]
fn older_primary_is_accepted_and_newer_values_are_recovered() {
    let site = Site::new();
    site.shell("cp -a home backup");
    site.run("put a new").expect(0);
    site.run("put b new").expect(0);
    site.shell("rm -r home; mv backup home");
    let planned = site.run("mirror run --accept-older-home --skip-ids 5 --dry-run").expect(0).stdout;
    let steps = ["plan: raise all ids by 5", "compared 4 keys, would copy 2, would delete 2"];
    assert_eq!(Vec::from_iter(planned.lines()), steps);
    assert_eq!(site.run("mirror kept").expect(0).stdout, "");
    site.run("mirror run --accept-older-home").expect(0);
    let kept = site.run("mirror kept --json").expect(0).json_lines();
    let b = kept.iter().find(|value| value["key"] == "b").unwrap();
    site.run(&format!("mirror recover --id {}", b["id"].as_str().unwrap())).expect(0);
    assert_eq!((site.get("home", "a"), site.get("home", "b")), ("old".into(), "new".into()));
    site.run("mirror recover --id unknown").expect_error(1, "mirror kept");
    for _ in 0..2 {
        site.run("mirror recover --since 1h").expect(0);
        assert_eq!(site.get("home", "a"), "new");
    }
    site.run("mirror verify --contents").expect(0);
}

#[test]
fn foreign_file_in_primary_makes_the_replica_incomplete() {
    let site = Site::new();
    site.shell("mkdir home/photos; touch home/photos/1.jpg");
    for command in ["mirror run --json", "mirror verify --json", "mirror status --json"] {
        let result = &site.run(command).expect(4).json_lines()[0];
        assert!(result["omitted"].as_u64() > Some(0) && result["complete"] != true, "{result}");
    }
    assert!(site.run("mirror status").expect(4).stdout.contains("  incomplete: "));
    site.shell("mv home/photos photos");
    site.run("mirror run").expect(0);
    assert_eq!(site.run("mirror status --json").expect(0).json_lines()[0]["complete"], true);
}

#[test]
fn set_copies_replaces_a_copy() {
    let site = Site::new();
    site.set(&mirror("home", &["c2", "c3"]));
    let plan = site.run("mirror set-copies --dry-run").expect(0).stdout;
    assert!(plan.contains("c2 as copy 1\nadd a new store as copy 2\n"), "{plan}");
    assert!(!site.0.path().join("c3").exists());
    site.run("mirror set-copies").expect(0);
    site.run("put a new").expect(0);
    assert_eq!(["c1", "c2", "c3"].map(|replica| site.get(replica, "a")), ["old", "new", "new"]);
}

#[test]
fn lost_region_is_restored_with_the_stack_file() {
    let regions = |us: &str| {
        let us = format!(r#"{{ name = "us", url = "fs:{us}?durable=false", keys = "us/**" }}"#);
        format!(r#"{{ region = "eu", regions = [{us}, {{ name = "eu", url = "fs:eu?durable=false" }}] }}"#)
    };
    let site = Site::with(&regions("us"));
    site.run("put us/a 1").expect(0);
    site.run("put b 2").expect(0);
    site.run("mirror run").expect(0);
    site.shell("rm -r us");
    assert!(site.run("mirror restore us eu").expect(2).stderr.contains("--region"));
    site.set(&regions("new"));
    site.run("mirror restore").expect_error(2, "--region");
    site.run("mirror restore --region us").expect(0);
    assert_eq!((site.get("new", "us/a"), site.get("new", "b")), ("1".into(), "2".into()));
    site.run("put us/a 3").expect(0);
    site.run("mirror verify --contents").expect(0);
}

#[test]
fn trial_restore_leaves_production_working() {
    let site = Site::new();
    site.shell("cp -a c1 before");
    let plan = site.run("mirror restore drill c1").expect(0).stdout;
    assert!(plan.contains("only read the replicas"), "{plan}");
    site.shell(&format!("cat > trial.toml <<'END'\nstore = {}\nEND", mirror("trial", &["c1", "c2"])));
    for command in ["mirror restore trial.toml", "mirror restore trial.toml --dry-run"] {
        assert!(site.run(command).expect(2).stderr.contains("still exists"));
    }
    let plan = site.run("mirror restore trial.toml --force --dry-run").expect(0).stdout;
    assert!(plan.contains("take the replicas over from fs:"), "{plan}");
    site.run("mirror restore trial.toml --read-only").expect(0);
    assert_eq!((site.get("drill", "a"), site.get("trial.toml", "a")), ("old".into(), "old".into()));
    site.shell("diff -r before c1");
    site.run("mirror run").expect(0);

    // The loss is real, and the restored store takes the copies over.
    site.shell("mv home lost");
    site.run("mirror run trial.toml").expect_error(2, "leasehold mirror restore");
    site.run("mirror restore trial.toml").expect(0);
    site.run("mirror run trial.toml").expect(0);
    site.shell("mv lost home");
    assert_eq!(site.run("get a").expect(0).stdout, "old");
    site.run("mirror run").expect_error(2, "set-copies");
}

#[test]
fn accepted_older_primary_repeats_no_id() {
    let site = Site::with(&format!("{}\n{NAMESPACE}", mirror("home", &["c1"])));
    let allocate = || site.run("ids allocate orders 10 --json").expect(0).json()["start"].as_u64().unwrap();
    site.run("mirror run").expect(0);
    // The backup does not know the sequence, and is put in place twice.
    site.shell("cp -a home backup");
    for _ in 0..2 {
        let used = allocate();
        site.run("mirror run").expect(0);
        site.shell("rm -r home; cp -a backup home");
        site.run("mirror run --accept-older-home --json").expect(0).json();
        assert!(allocate() >= used + 10);
    }
}

const NAMESPACE: &str = "[[layer]]\nnamespace = { name = 'app' }";

#[test]
fn changed_trial_restore_takes_over_only_on_request() {
    let workspace = Workspace::new(
        r#"echo 'store = { home = "fs:home?durable=false", copies = ["fs:copy?durable=false"] }' > stack.toml
        $LH init; $LH put a 1; $LH put gone 1; $LH ids allocate orders 1; echo 1 | $LH log append jobs; $LH maintain
        $LH del gone; $LH maintain; rm -r home"#,
    );
    let try_out = |change: &str| {
        let restore = "rm -rf home; $LH mirror restore 'fs:home?durable=false' fs:copy";
        workspace.run(&format!("{restore}; $LH --store fs:home {change}")).expect(0);
        workspace.run("$LH mirror restore --dry-run")
    };
    try_out("lock job -- true").expect(0);
    for change in ["del a", "put new 1", "log append jobs < stack.toml", "put a 2"] {
        try_out(change).expect_error(2, "--accept-changes");
    }
    workspace.run("$LH mirror restore").expect_error(2, "such as \"a\"");
    workspace.run("$LH mirror restore --accept-changes").expect(0);
    assert_eq!(workspace.run("$LH --store fs:copy get a").expect(0).stdout, "2");
}

#[test]
fn restore_with_json_prints_one_result() {
    let site = Site::new();
    site.shell("rm -r home");
    let planned = site.run("mirror restore --dry-run --json").expect(0).json();
    assert_eq!(json!([planned["values"], planned["restored"], planned["dry_run"]]), json!([1, 0, true]));
    let mut restored = site.run("mirror restore --json").expect(0).json();
    assert_eq!(restored["sync"].take()["complete"], true);
    let expected = json!({
        "values": 1, "restored": 1, "damaged": 0, "unreadable": 0,
        "has_cut_logs": false, "dry_run": false, "sync": null,
    });
    assert_eq!(restored, expected);
}

#[test]
fn set_copies_with_json_prints_each_replica() {
    let site = Site::new();
    site.set(&mirror("home", &["c2", "c3"]));
    let planned = site.run("mirror set-copies --dry-run --json").expect(0).json();
    assert_eq!(planned["replicas"][1], json!({"role": "copy 2", "store": null, "is_new": true}));
    assert_eq!(json!([planned["dry_run"], planned["sync"]]), json!([true, null]));
    let changed = site.run("mirror set-copies --json").expect(0).json();
    assert_eq!(changed["replicas"][0]["is_new"], false);
    assert!(changed["replicas"][1]["store"].as_str().unwrap().ends_with("/c3"), "{changed}");
    assert_eq!(json!([changed["dry_run"], changed["sync"]["copied"]]), json!([false, 1]));
}

#[test]
fn first_replica_does_not_call_its_primary_new() {
    let workspace = Workspace::new(
        r#"$LH init data; $LH --store data put a 1; echo 'store = { home = "data", copies = ["replica"] }' > stack.toml"#,
    );
    let note = workspace.run("$LH init").expect(0).stdout;
    assert!(note.contains("created the missing parts of"), "{note}");
}
