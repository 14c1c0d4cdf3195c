//! The command `snapshot`, also while it is interrupted or killed.

mod concurrent_changes;
mod log_settings;
mod mistakes;
mod moments;
mod prune;
mod repositories;
mod restore;
mod restore_layers;
mod retention;
mod shared_repositories;
mod value_times;

use std::{fs, path::Path, process::Stdio, thread, time::Duration};

use leasehold::Store;

use crate::support::{Running, TestStore, leasehold, run, wait_for};

/// The number of times that each operation is started and killed.
const KILLS: u64 = 30;

/// Writes a stack file for `path` in which each call takes up to `max_delay`.
fn slow_store(path: &Path, max_delay: &str) -> String {
    let file = path.with_extension("toml");
    let url = format!("fs:{}?durable=false", path.display());
    let layer = format!("[[layer]]\nfault-injection = {{ delay = 1.0, max-delay = {max_delay:?} }}");
    fs::write(&file, format!("store = {url:?}\n{layer}\n")).unwrap();
    file.to_str().unwrap().to_owned()
}

#[test]
fn snapshot_is_created_listed_verified_restored_and_pruned() {
    let (store, backup, new) = (TestStore::new(), TestStore::missing(), TestStore::missing());
    store.run(["snapshot", "create", &backup.url()]).expect_error(2, "leasehold init");
    run(&mut leasehold(["init", &backup.url()])).expect(0);
    let backup = &*backup.url();
    store.run(["put", "users/42", "ada", "--attribute", "content-type=text/plain"]).expect(0);
    store.run(["lock", "nightly", "--", "true"]).expect(0);
    let first = store.run(["snapshot", "create", backup, "--json"]).expect(0).json();
    assert_eq!((&first["values"], &first["new_bytes"]), (&1.into(), &3.into()));
    store.run(["put", "users/43", "grace"]).expect(0);
    let second = store.run(["snapshot", "create", backup]).expect(0);
    assert!(second.stdout.ends_with("2 values, 8 B, of which 5 B are new\n"), "{second:?}");

    run(&mut leasehold(["snapshot", "prune", backup, ""])).expect_error(2, "is empty");
    let list = run(&mut leasehold(["snapshot", "list", backup])).expect(0).stdout;
    assert_eq!(list.lines().count(), 3, "{list}");
    let id = first["id"].as_str().unwrap();
    for arguments in [&["--read"][..], &[id], &[&id[..6], "--read", "--json"]] {
        run(leasehold(["snapshot", "verify", backup]).args(arguments)).expect(0);
    }
    let restored = new.run(["snapshot", "restore", backup, "--json"]).expect(0).json();
    assert_eq!((&restored["restored"], &restored["unchanged"]), (&2.into(), &0.into()));
    assert_eq!(new.run(["ls", "--all"]).expect(0).stdout, "_cluster/id-floor\nusers/42\nusers/43\n");
    let value = new.run(["get", "users/42", "--json"]).expect(0).json();
    assert_eq!(
        (&value["value"], &value["attributes"]["content-type"]),
        (&"ada".into(), &"text/plain".into())
    );

    new.run(["put", "users/42", "linus"]).expect(0);
    let refused = new.run(["snapshot", "restore", backup, id]).expect(1);
    assert!(refused.stderr.contains("1 key has another value: \"users/42\""), "{refused:?}");
    new.run(["snapshot", "restore", backup, id, "--prefix", "x", "--replace"])
        .expect_error(1, "starts with \"x\"");
    assert_eq!(new.run(["get", "users/42"]).expect(0).stdout, "linus");
    new.run(["snapshot", "restore", backup, id, "--replace"]).expect(0);
    assert_eq!(new.run(["get", "users/42"]).expect(0).stdout, "ada");

    run(&mut leasehold(["snapshot", "prune", backup, "--keep", "1"])).expect(0);
    run(&mut leasehold(["snapshot", "verify", backup, id])).expect_error(1, "no such snapshot");
    run(&mut leasehold(["snapshot", "verify", backup, "--read"])).expect(0);
    run(&mut leasehold(["snapshot", "prune", backup, "--keep", "0"])).expect(2);
    let last = run(&mut leasehold(["snapshot", "list", backup, "--json"])).expect(0).json();
    let prune = ["snapshot", "prune", backup, last["id"].as_str().unwrap(), "--json"];
    assert_eq!(run(&mut leasehold(prune)).expect(0).json()["remaining"], 0);
    run(&mut leasehold(["snapshot", "verify", backup])).expect_error(1, "no complete snapshot");
}

#[test]
fn snapshots_of_several_stores_are_kept_apart() {
    let [one, other, backup] = [(); 3].map(|()| TestStore::new());
    let backup = &*backup.url();
    for (store, name) in [(&one, "one"), (&other, "other")] {
        store.run(["put", "key", name]).expect(0);
        // The machines could have the store at the same path.
        store.run(["snapshot", "create", backup, "--name", name]).expect(0);
    }
    run(&mut leasehold(["snapshot", "prune", backup, "--keep", "1"])).expect(0);
    TestStore::new().run(["snapshot", "restore", backup]).expect_error(2, "several stores");
    one.run(["put", "key", "changed"]).expect(0);
    one.run(["snapshot", "restore", backup, "--replace"]).expect(0);
    assert_eq!(one.run(["get", "key"]).expect(0).stdout, "one");
    let list = run(&mut leasehold(["snapshot", "list", backup, "--json"])).expect(0).json_lines();
    assert_eq!([&list[0]["store"], &list[1]["store"]], ["one", "other"]);
}

#[test]
fn snapshot_in_its_own_store_is_refused() {
    let store = TestStore::new();
    store.run(["put", "a", "1"]).expect(0);
    let inside = store.path().join("backup");
    for url in [store.path().to_str().unwrap(), inside.to_str().unwrap()] {
        store.run(["snapshot", "create", url]).expect_error(2, "is inside of the store");
        assert!(!inside.exists());
    }
    store.run(["snapshot", "create", "mem:"]).expect_error(2, "mem:");
}

#[test]
fn damaged_value_is_reported_by_verify() {
    let (store, backup) = (TestStore::new(), TestStore::new());
    store.run(["put", "a", "123"]).expect(0);
    store.run(["snapshot", "create", &backup.url()]).expect(0);
    let data = backup.run(["ls", "_snapshots/data/"]).expect(0).stdout;
    backup.run(["put", data.trim_end(), "124"]).expect_error(2, "--force");
    backup.run(["put", "--force", data.trim_end(), "124"]).expect(0);
    run(&mut leasehold(["snapshot", "verify", &backup.url(), "--no-read"])).expect(0);
    run(&mut leasehold(["snapshot", "verify", &backup.url()])).expect_error(4, "damaged: \"a\"");
    let list = run(&mut leasehold(["snapshot", "list", &backup.url(), "--json"])).expect(0).json();
    assert_eq!((&list["complete"], &list["missing"]["damaged"]), (&false.into(), &1.into()));
    store.run(["snapshot", "create", &backup.url()]).expect(0);
    run(&mut leasehold(["snapshot", "verify", &backup.url(), "--read"])).expect(0);
}

#[test]
fn interrupted_snapshot_can_be_resumed() {
    let (store, backup) = (TestStore::new(), TestStore::new());
    for index in 0..40 {
        store.run(["put", &index.to_string(), "value"]).expect(0);
    }
    let (source, backup_url) = (slow_store(&store.path(), "1h"), backup.url());
    let running = Running::start(leasehold(["--config", &source, "snapshot", "create", &backup_url]));
    let list = || run(&mut leasehold(["snapshot", "list", &backup_url, "--json"])).expect(0).json_lines();
    wait_for("the snapshot has started", || (!list().is_empty()).then_some(()));
    running.signal("INT");
    let interrupted = running.wait().expect(130);
    assert!(interrupted.stderr.contains("--resume"), "{interrupted:?}");
    let unfinished = list();
    assert_eq!(unfinished[0]["complete"], false);
    store.run(["snapshot", "create", &backup_url, "--resume"]).expect(0);
    assert_eq!((&list()[0]["id"], &list()[0]["values"]), (&unfinished[0]["id"], &40.into()));
}

#[test]
fn killed_snapshots_lose_no_value() {
    let (store, backup, new) = (TestStore::new(), TestStore::new(), TestStore::new());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let open = |store: &TestStore| runtime.block_on(leasehold::open(&store.url())).unwrap();
    let (source, destination) = (open(&store), open(&new));
    let [slow_source, slow_backup, slow_new] =
        [&store, &backup, &new].map(|store| slow_store(&store.path(), "10ms"));
    for round in 0..KILLS {
        runtime.block_on(write_all(&source, round));
        // Two processes create snapshots, and one deletes old ones.
        let create = ["--config", &slow_source, "snapshot", "create", &slow_backup];
        let mut processes = [
            leasehold(create.iter().chain(&["--resume"])),
            leasehold(create),
            leasehold(["snapshot", "prune", &slow_backup, "--keep", "2"]),
            leasehold(["--config", &slow_new, "snapshot", "restore", &slow_backup, "--replace"]),
        ]
        .map(|mut command| command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
        // The processes are killed at another moment in each round.
        thread::park_timeout(Duration::from_millis(round * 17 % 200));
        for process in &mut processes {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }
    store.run(["snapshot", "create", &backup.url()]).expect(0);
    let list = run(&mut leasehold(["snapshot", "list", &backup.url(), "--json"])).expect(0).json_lines();
    for snapshot in &list {
        let id = snapshot["id"].as_str().unwrap();
        if snapshot["complete"] == true {
            run(&mut leasehold(["snapshot", "verify", &backup.url(), id, "--read"])).expect(0);
        } else {
            run(&mut leasehold(["snapshot", "prune", &backup.url(), id])).expect(0);
        }
    }
    new.run(["snapshot", "restore", &backup.url(), "--replace"]).expect(0);
    assert_eq!(runtime.block_on(read_all(&source)), runtime.block_on(read_all(&destination)));
    let list = run(&mut leasehold(["snapshot", "list", &backup.url(), "--json"])).expect(0).json_lines();
    let ids = list.iter().map(|snapshot| snapshot["id"].as_str().unwrap());
    run(&mut leasehold(["snapshot", "prune", &backup.url()].into_iter().chain(ids))).expect(0);
    assert_eq!(backup.run(["ls", "_snapshots/"]).expect(0).stdout, "_snapshots/catalog\n");
}

async fn write_all(store: &Store, round: u64) {
    for index in 0..20 {
        if (index + round).is_multiple_of(3) {
            store.put(format!("{index}"), format!("value {index} of round {round}")).await.unwrap();
        }
    }
}

async fn read_all(store: &Store) -> Vec<(String, String)> {
    let mut values = Vec::new();
    for entry in store.list("").all().await.unwrap().into_iter().filter(|entry| !entry.key.starts_with('_')) {
        let text = store.get(&entry.key).await.unwrap().unwrap().text().await.unwrap();
        values.push((entry.key.to_string(), text));
    }
    values
}
