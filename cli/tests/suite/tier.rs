//! The command `tier`, also while it is killed.

mod members;
mod recover;

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use leasehold::{Store, Version};
use tempfile::TempDir;

use crate::support::{Outcome, leasehold, run, workspace::Workspace};

/// The number of times that both processes are started and killed.
const KILLS: usize = 40;

const KEYS: usize = 20;

/// Writes a stack file whose values all move in each pass.
fn stack_file(directory: &TempDir) -> PathBuf {
    let path = |name: &str| format!("fs:{}?durable=false", directory.path().join(name).display());
    let (file, hot, cold) = (directory.path().join("stack.toml"), path("hot"), path("cold"));
    let text = format!(
        "store = {{ hot = {hot:?}, cold = {cold:?}, min-idle = \"0s\", min-bytes = \"1\", grace = \"0s\" }}"
    );
    fs::write(&file, text).unwrap();
    run(&mut leasehold(["init", file.to_str().unwrap()])).expect(0);
    file
}

#[test]
fn tier_run_moves_values_and_status_counts_them() {
    let directory = tempfile::tempdir().unwrap();
    let file = stack_file(&directory);
    let file = file.to_str().unwrap();
    let command = |arguments: &[&str]| run(&mut leasehold(["--config", file].iter().chain(arguments)));
    command(&["put", "report", "42 orders"]).expect(0);
    assert_eq!(command(&["tier", "run"]).expect(0).stdout, "moved 1 value (9 B), deleted 0 old ones\n");
    assert_eq!(command(&["tier", "status"]).expect(0).stdout, "hot   0 values, 0 B\ncold  1 value, 9 B\n");
    let status = run(&mut leasehold(["tier", "status", file, "--json"])).expect(0).json();
    assert_eq!(status["cold"]["values"], 1);
    assert_eq!(command(&["get", "report"]).expect(0).stdout, "42 orders");
    let hot = directory.path().join("hot");
    run(&mut leasehold(["tier", "run", hot.to_str().unwrap()])).expect_error(2, "has no hot and cold store");
}

#[tokio::test]
async fn tier_status_counts_the_hits_of_all_processes() {
    let used = Used::new();
    let file = used.path("stack.toml");
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text.replace("grace", "promote = \"1MiB\", grace")).unwrap();
    used.run(&["tier", "status"]).expect_error(2, "promote is at least");
    fs::write(&file, text.replace("grace", "promote = \"64MiB\", grace")).unwrap();
    let store = leasehold::create(file.to_str().unwrap()).await.unwrap();
    for _ in 0..2 {
        store.get("report").await.unwrap().unwrap().bytes().await.unwrap();
    }
    store.flush().await.unwrap();

    assert_eq!(used.run(&["get", "report"]).expect(0).stdout, "42 orders");
    assert!(used.run(&["tier", "status"]).expect(0).stdout.ends_with(", 1 hit, 2 misses\n"));
    assert_eq!(used.run(&["tier", "status", "--json"]).expect(0).json()["promoted"]["hits"], 1);
}

#[test]
fn dry_run_with_promotion_prints_no_warning() {
    let used = Used::new();
    let file = used.path("stack.toml");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("grace", "promote = \"64MiB\", grace"))
        .unwrap();
    used.run(&["get", "report"]).expect(0);
    let stderr = used.run(&["export", "--dry-run", "out"]).expect(0).stderr;
    assert!(!stderr.contains("cache"), "{stderr}");
}

/// A tiered store in which `report` was moved, and `recent` was not.
struct Used(TempDir);

impl Used {
    fn new() -> Self {
        let used = Self(tempfile::tempdir().unwrap());
        stack_file(&used.0);
        used.run(&["put", "report", "42 orders"]).expect(0);
        used.run(&["tier", "run"]).expect(0);
        used.run(&["put", "recent", "7 orders"]).expect(0);
        used
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn run(&self, arguments: &[&str]) -> Outcome {
        run(leasehold(["--config", "stack.toml"].iter().chain(arguments)).current_dir(self.0.path()))
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn assert_complete(&self) {
        self.run(&["tier", "run"]).expect(0);
        self.run(&["tier", "status"]).expect(0);
        assert_eq!(self.run(&["get", "report"]).expect(0).stdout, "42 orders");
    }
}

#[test]
fn copy_without_attributes_is_reported_and_repaired() {
    let used = Used::new();
    used.rename("hot", "original");
    assert!(
        Command::new("cp")
            .args(["-R", "original", "hot"])
            .current_dir(used.0.path())
            .status()
            .unwrap()
            .success()
    );
    // Some systems copy attributes by default.
    fs::remove_file(used.path("hot/report")).unwrap();
    fs::write(used.path("hot/report"), fs::read(used.path("original/report")).unwrap()).unwrap();
    used.run(&["get", "report"]).expect_error(4, "leasehold tier repair");
    assert_eq!(used.run(&["tier", "run", "--json"]).expect(4).json()["damaged"], 1);
    assert_eq!(used.run(&["tier", "status", "--json"]).expect(4).json()["last_pass"]["complete"], false);
    assert_eq!(
        used.run(&["tier", "repair", "--dry-run"]).expect(0).stdout,
        "plan: repair 1 stub\nnothing was changed\n"
    );
    used.run(&["tier", "repair"]).expect(0);
    used.assert_complete();
}

#[test]
fn lost_hot_store_is_recovered_from_the_cold_one() {
    let used = Used::new();
    used.rename("hot", "lost");
    for command in [&["put", "k", "v"][..], &["init"], &["tier", "run"]] {
        used.run(command).expect_error(4, "leasehold tier --help");
    }
    let plan = used.run(&["tier", "recover", "--dry-run"]).expect(0).stdout;
    assert!(plan.contains("plan: restore 1 key") && !used.path("hot").exists(), "{plan}");
    assert_eq!(used.run(&["tier", "recover", "--json"]).expect(0).json()["restored"], 1);
    used.assert_complete();
}

#[test]
fn recovery_without_the_cold_store_creates_nothing() {
    let used = Used::new();
    used.rename("cold", "unmounted");
    assert_eq!(used.run(&["get", "recent"]).expect(0).stdout, "7 orders");
    used.run(&["get", "report"]).expect_error(4, "(cold) is missing");
    used.run(&["tier", "recover"]).expect_error(2, "is mounted");
    assert!(!used.path("cold").exists());
    used.rename("unmounted", "cold");
    used.assert_complete();
}

#[test]
fn tier_move_replaces_the_hot_store() {
    let used = Used::new();
    used.rename("hot", "old");
    used.run(&["tier", "move", "--from", "typo"]).expect_error(2, "there is no store");
    assert!(used.run(&["tier", "move", "--from", "old"]).expect(0).stdout.contains("plan: copy 2 keys"));
    assert_eq!(used.run(&["get", "recent"]).expect(0).stdout, "7 orders");
    used.assert_complete();
}

#[test]
fn killed_tier_runs_lose_no_value() {
    let directory = tempfile::tempdir().unwrap();
    let file = stack_file(&directory);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let store = runtime.block_on(leasehold::create(file.to_str().unwrap())).unwrap();
    let mut expected = BTreeMap::new();
    for round in 0..KILLS {
        let start = |_| leasehold(["tier", "run"]).arg(&file).stdout(Stdio::null()).spawn().unwrap();
        let mut movers = [(); 2].map(start);
        runtime.block_on(write_all(&store, &mut expected, round));
        // The processes are killed at another moment in each round.
        thread::park_timeout(Duration::from_millis(round as u64 % 10 * 3));
        for mover in &mut movers {
            mover.kill().unwrap();
            mover.wait().unwrap();
        }
        runtime.block_on(check_all(&store, &expected));
    }
    let run = || run(leasehold(["tier", "run", "--json"]).arg(&file)).expect(0).json();
    run();
    assert_eq!((run()["moved"].as_u64(), run()["deleted"].as_u64()), (Some(0), Some(0)));
    runtime.block_on(check_all(&store, &expected));
}

/// Replaces, deletes or creates each value. No condition can fail, because there is no other
/// writer.
async fn write_all(store: &Store, expected: &mut BTreeMap<String, (Version, String)>, round: usize) {
    for index in 0..KEYS {
        let (key, value) = (format!("key/{index}"), format!("value {index} of round {round}"));
        let written = match expected.remove(&key) {
            Some((version, _)) if (index + round).is_multiple_of(5) => {
                store.delete(&key).if_match(version).await.unwrap();
                continue;
            }
            Some((version, _)) => store.put(&key, value.clone()).if_match(version).await,
            None => store.put(&key, value.clone()).if_absent().await,
        };
        expected.insert(key, (written.unwrap(), value));
    }
}

async fn check_all(store: &Store, expected: &BTreeMap<String, (Version, String)>) {
    for index in 0..KEYS {
        let key = format!("key/{index}");
        let found = match store.get(&key).await.unwrap() {
            Some(object) => Some((object.version().clone(), object.text().await.unwrap())),
            None => None,
        };
        assert_eq!(found.as_ref(), expected.get(&key), "{key}");
    }
    assert_eq!(store.list("").all().await.unwrap().len(), expected.len());
}

#[test]
fn recursive_del_above_a_cold_store_deletes_nothing() {
    let workspace = Workspace::new(
        r#"
        printf 'store = "fs:bucket"\nlayer = [{ namespace = { name = "archive/cold" } }]' > cold.toml
        echo 'store = { hot = "fs:hot", cold = "cold.toml", min-idle = "0s", min-bytes = "1B" }' > stack.toml
        $LH init; $LH put a precious; $LH tier run"#,
    );
    workspace.run("$LH --store bucket del -r archive").expect_error(2, "nothing was deleted");
    assert_eq!(workspace.run("$LH get a").expect(0).stdout, "precious");
}
