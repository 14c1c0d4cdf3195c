//! Logs in snapshots, migrations and mirrors.

use std::{fs, path::PathBuf};

use tempfile::TempDir;
use walkdir::WalkDir;

use crate::support::{Outcome, leasehold, run};

/// A directory with the store `a`. Its log has 1 and 2 in segments, and 3 to 5 in slots.
struct Stores(TempDir);

impl Stores {
    fn new(store: &str) -> Self {
        let stores = Self(tempfile::tempdir().unwrap());
        fs::write(stores.0.path().join("mirror.toml"), "store = { home = 'fs:a', copies = ['fs:b'] }")
            .unwrap();
        stores.run(&format!("init {store}")).expect(0);
        for number in 1..=5 {
            stores.append(store, number);
            if number <= 2 {
                stores.run(&format!("--store {store} log compact jobs")).expect(0);
            }
        }
        stores
            .run(&format!("--store {store} log consume jobs --group g --ttl 10m --count 4 -- true"))
            .expect(0);
        stores
    }

    fn run(&self, line: &str) -> Outcome {
        run(leasehold(line.split(' ')).current_dir(&self.0))
    }

    fn append(&self, store: &str, number: u64) {
        let input = self.0.path().join("input");
        fs::write(&input, number.to_string()).unwrap();
        let mut command = leasehold(["--store", store, "log", "append", "jobs"]);
        run(command.current_dir(&self.0).stdin(fs::File::open(input).unwrap())).expect(0);
    }

    /// Returns the file of a key of the log in the store `a`.
    fn file(&self, path: &str) -> PathBuf {
        self.0.path().join("a/_cluster%/logs%/jobs%").join(path)
    }

    /// Appends 6. Returns all messages, and the position of the group.
    fn continued(&self, store: &str) -> String {
        self.append(store, 6);
        let messages = self.run(&format!("--store {store} log read jobs")).expect(0).stdout;
        let status = self.run(&format!("--store {store} log show jobs --json")).expect(0).json();
        messages.replace('\n', " ") + status["groups"][0]["positions"][0].as_str().unwrap()
    }
}

#[test]
fn snapshot_restores_a_log_only_where_it_is_absent() {
    let stores = Stores::new("fs:a");
    stores.run("init fs:repository").expect(0);
    stores.run("--store fs:a snapshot create fs:repository").expect(0);
    stores.run("snapshot verify fs:repository").expect(0);
    let kept = stores.run("--store fs:a snapshot restore fs:repository --replace").expect(1);
    assert!(kept.stderr.contains("logs that exist"), "{}", kept.stderr);
    stores.run("--store fs:a log delete jobs --force").expect(0);
    for (store, expected) in [("fs:new", "1 2 3 4 5 6 0/0/4"), ("fs:a", "1 2 3 4 5 6 1/0/4")] {
        stores.run(&format!("--store {store} snapshot restore fs:repository")).expect(0);
        assert_eq!(stores.continued(store), expected);
    }
}

#[test]
fn migration_carries_a_log_that_is_in_use() {
    let stores = Stores::new("fs:a");
    stores.run("init fs:new").expect(0);
    fs::write(stores.0.path().join("both.toml"), "store = { old = 'fs:a', new = 'fs:new' }").unwrap();
    // The slots that this deletes are still in the old store.
    stores.run("--store both.toml log compact jobs").expect(0);
    stores.run("migrate fs:a fs:new --offline").expect(0);
    assert_eq!(stores.continued("fs:new"), "1 2 3 4 5 6 0/0/4");
}

#[test]
fn mirror_restore_carries_a_log_or_reports_its_gap() {
    for (lost, code, expected) in [(None, 0, "1 2 3 4 5 6 0/0/4"), (Some(3), 4, "1 2 3 6 0/0/3")] {
        let stores = Stores::new("mirror.toml");
        if let Some(slot) = lost {
            fs::remove_file(stores.0.path().join(format!("b/_cluster%/logs%/jobs%/0%/0%/slots%/{slot:020}")))
                .unwrap();
        }
        let outcome = stores.run("mirror restore fs:new fs:b --allow-incomplete").expect(code);
        assert_eq!(outcome.stderr.contains("from 0/0/0 up to 0/0/3"), lost.is_some(), "{}", outcome.stderr);
        assert_eq!(stores.continued("fs:new"), expected);
    }
}

#[test]
fn snapshot_with_a_damaged_segment_is_incomplete() {
    let stores = Stores::new("fs:a");
    stores.run("init fs:repository").expect(0);
    stores.run("--store fs:a snapshot create fs:repository").expect(0);
    let segment = fs::read_dir(stores.file("0%/0%/segments%")).unwrap().next().unwrap().unwrap().path();
    let mut bytes = fs::read(&segment).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(segment, bytes).unwrap();
    stores.run("--store fs:a snapshot create fs:repository").expect(4);
    stores.run("snapshot prune fs:repository --keep 1");
    stores.run("--store fs:new snapshot restore fs:repository").expect(0);
    assert_eq!(stores.continued("fs:new"), "1 2 3 4 5 6 0/0/4");
}

#[test]
fn repeated_restore_of_a_log_with_a_hole_fails() {
    let stores = Stores::new("fs:a");
    stores.run("init fs:repository").expect(0);
    stores.run("--store fs:a snapshot create fs:repository").expect(0);
    let mut files =
        WalkDir::new(stores.0.path().join("repository")).into_iter().map(|entry| entry.unwrap().into_path());
    let has_segments = |path: &PathBuf| fs::read(path).is_ok_and(|bytes| bytes.starts_with(b"LHSG"));
    let (data, aside) = (files.find(has_segments).unwrap(), stores.0.path().join("aside"));
    fs::rename(&data, &aside).unwrap();
    stores.run("--store fs:new snapshot restore fs:repository").expect(4);
    fs::rename(aside, data).unwrap();
    stores.run("--store fs:new snapshot restore fs:repository").expect(1);
    stores.run("--store fs:new log delete jobs --force").expect(0);
    stores.run("--store fs:new snapshot restore fs:repository").expect(0);
    assert_eq!(stores.continued("fs:new"), "1 2 3 4 5 6 1/0/4");
}

#[test]
fn log_without_settings_is_neither_omitted_nor_replaced() {
    let stores = Stores::new("fs:a");
    fs::remove_file(stores.file("settings")).unwrap();
    stores.run("init fs:repository").expect(0);
    stores.run("--store fs:a snapshot create fs:repository").expect(4);
    stores.run("--store fs:a log create jobs").expect_error(4, "settings are missing");
}

#[test]
fn log_with_an_old_root_is_refused_until_its_repair() {
    let stores = Stores::new("fs:a");
    let old = fs::read(stores.file("0%/0%/root")).unwrap();
    stores.run("--store fs:a log compact jobs").expect(0);
    fs::write(stores.file("0%/0%/root"), old).unwrap();
    stores.run("--store fs:a log append jobs --input raw").expect_error(4, "older than its segments");
    let planned = stores.run("--store fs:a log repair jobs --cut --dry-run").expect(0);
    assert!(planned.stdout.is_empty() && planned.stderr.contains("older than its segments"), "{planned:?}");
    stores.run("--store fs:a log repair jobs --cut").expect(0);
    assert_eq!(stores.continued("fs:a"), "1 2 3 4 5 6 0/0/4");
}

#[test]
fn group_ahead_of_the_end_is_refused_until_its_repair() {
    let stores = Stores::new("fs:a");
    for slot in [3, 4] {
        fs::remove_file(stores.file(&format!("0%/0%/slots%/{slot:020}"))).unwrap();
    }
    stores
        .run("--store fs:a log consume jobs --group g --ttl 10m -- true")
        .expect_error(4, "has lost messages");
    assert_eq!(stores.run("--store fs:a log show jobs --json").expect(4).json()["groups"][0]["ahead"], 1);
    stores.run("--store fs:a log repair jobs --cut").expect(4);
    assert_eq!(stores.continued("fs:a"), "1 2 3 6 0/0/3");
}

#[test]
fn export_says_that_it_omits_logs() {
    let outcome = Stores::new("fs:a").run("--store fs:a export files").expect(0);
    assert!(outcome.stderr.contains("left out logs"), "{}", outcome.stderr);
}

#[test]
fn mirror_restore_cuts_a_log_in_a_namespace() {
    let stores = Stores(tempfile::tempdir().unwrap());
    let stack = "store = { home = 'fs:a', copies = ['fs:b'] }\n[[layer]]\nnamespace = { name = 'app' }";
    fs::write(stores.0.path().join("app.toml"), stack).unwrap();
    stores.run("init app.toml").expect(0);
    (1..=3).for_each(|number| stores.append("app.toml", number));
    stores.run("mirror run app.toml").expect(0);
    fs::remove_dir_all(stores.0.path().join("a")).unwrap();
    stores.run("mirror restore app.toml").expect(0);

    fs::remove_dir_all(stores.0.path().join("a")).unwrap();
    fs::remove_file(stores.0.path().join(format!("b/app%/_cluster%/logs%/jobs%/0%/0%/slots%/{:020}", 1)))
        .unwrap();
    let cut = stores.run("mirror restore app.toml --allow-incomplete").expect(4).stderr;
    assert!(cut.contains("lacks messages"), "{cut}");
    assert_eq!(stores.run("--store app.toml log read jobs").expect(0).stdout, "1\n");
}

#[test]
fn append_at_an_older_home_keeps_the_copied_messages() {
    let stores = Stores(tempfile::tempdir().unwrap());
    let stack = "store = { home = 'fs:a', copies = ['fs:b'], wait-for-copies = true }";
    fs::write(stores.0.path().join("mirror.toml"), stack).unwrap();
    stores.run("init mirror.toml").expect(0);
    for number in [1, 222_222, 3] {
        stores.append("mirror.toml", number);
    }
    // An image of the disk from after the first message has replaced home.
    for slot in 1..=2 {
        fs::remove_file(stores.file(&format!("0%/0%/slots%/{slot:020}"))).unwrap();
    }
    stores.append("mirror.toml", 4);
    let kept = stores.run("mirror kept mirror.toml --json").expect(0).json();
    let mut get = leasehold(["mirror", "kept", "mirror.toml", "--get", kept["id"].as_str().unwrap()]);
    let slot = get.current_dir(&stores.0).output().unwrap().stdout;
    assert!(String::from_utf8_lossy(&slot).contains("222222"));

    stores.run("mirror run mirror.toml").expect(0);
    stores.run("mirror recover mirror.toml --since 1h").expect(4);
    assert_eq!(stores.run("--store mirror.toml log read jobs").expect(0).stdout, "1\n4\n");
}
