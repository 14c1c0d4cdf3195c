//! The command `migrate`, also while it is killed and other processes write.

mod layers;
mod nested;
mod old_store;
mod preconditions;

use std::{collections::BTreeMap, fs, process::Stdio, thread, time::Duration};

use leasehold::{Store, Version};
use tempfile::TempDir;

use crate::support::{leasehold, run};

/// The number of times that the processes are started and killed.
const KILLS: usize = 30;

const KEYS: usize = 40;

/// Returns the URLs of an old and a new store. The old one has values.
async fn stores(directory: &TempDir) -> [String; 2] {
    let urls =
        ["old", "new"].map(|name| format!("fs:{}?durable=false", directory.path().join(name).display()));
    let old = leasehold::create(&urls[0]).await.unwrap();
    for index in 0..KEYS {
        old.put(format!("key/{index}"), format!("value {index}")).await.unwrap();
    }
    urls
}

#[tokio::test]
async fn offline_migration_copies_compares_and_ends() {
    let directory = tempfile::tempdir().unwrap();
    let [old, new] = stores(&directory).await;
    let migrate = |options: &[&str]| run(&mut leasehold(["migrate", &old, &new].iter().chain(options)));
    let stdout = migrate(&["--offline", "--verify"]).expect(0).stdout;
    assert!(stdout.starts_with("copied 40 values (310 B)\ncompared 40 values: all are equal\n"), "{stdout}");
    assert_eq!(run(&mut leasehold(["--store", &new, "get", "key/7"])).expect(0).stdout, "value 7");
    assert_eq!(migrate(&["--json"]).expect(0).json()["copied"], 0);
    migrate(&["--offline", "--verify"]).expect_error(1, "nothing was copied");
    run(&mut leasehold(["migrate", &old, &old])).expect_error(2, "are the same");
    let missing = format!("fs:{}", directory.path().join("missing").display());
    run(&mut leasehold(["migrate", &missing, &new])).expect_error(2, "leasehold init");
}

#[tokio::test]
async fn killed_migration_loses_no_value_while_others_write() {
    let directory = tempfile::tempdir().unwrap();
    let [old, new] = stores(&directory).await;
    let file = directory.path().join("stack.toml");
    fs::write(&file, format!("store = {{ old = {old:?}, new = {new:?} }}")).unwrap();
    let store = leasehold::create(file.to_str().unwrap()).await.unwrap();
    let mut expected = BTreeMap::new();
    for entry in store.list("").all().await.unwrap() {
        let value = store.get(&entry.key).await.unwrap().unwrap().text().await.unwrap();
        expected.insert(entry.key.to_string(), (entry.metadata.version, value));
    }
    assert_eq!(expected.len(), KEYS);
    for round in 0..KILLS {
        let start = |_| leasehold(["migrate", &old, &new]).stdout(Stdio::null()).spawn().unwrap();
        let mut copiers = [(); 2].map(start);
        write_some(&store, &mut expected, round).await;
        // The processes are killed at another moment in each round.
        thread::park_timeout(Duration::from_millis(round as u64 % 10 * 3));
        for copier in &mut copiers {
            copier.kill().unwrap();
            copier.wait().unwrap();
        }
        check_all(&store, &expected).await;
    }
    run(&mut leasehold(["migrate", &old, &new])).expect(0);
    run(&mut leasehold(["migrate", &old, &new, "--finish"])).expect_error(4, "could still write one");
    run(&mut leasehold(["migrate", &old, &new, "--offline"])).expect(0);
    check_all(&store, &expected).await;
    check_all(&leasehold::open(&new).await.unwrap(), &expected).await;
}

/// Replaces or deletes one value in each round. No condition can fail, because there is no other
/// writer.
async fn write_some(store: &Store, expected: &mut BTreeMap<String, (Version, String)>, round: usize) {
    let (key, value) = (format!("key/{round}"), format!("value of round {round}"));
    let (version, _) = expected.remove(&key).unwrap();
    if round.is_multiple_of(2) {
        store.delete(&key).if_match(version).await.unwrap();
    } else {
        let version = store.put(&key, value.clone()).if_match(version).await.unwrap();
        expected.insert(key, (version, value));
    }
}

async fn check_all(store: &Store, expected: &BTreeMap<String, (Version, String)>) {
    for index in 0..KEYS {
        let key = format!("key/{index}");
        let found = match store.get(&key).await.unwrap() {
            Some(object) => Some(object.text().await.unwrap()),
            None => None,
        };
        assert_eq!(found.as_ref(), expected.get(&key).map(|(_, value)| value), "{key}");
    }
    let entries = store.list("key/").await.unwrap();
    assert_eq!(entries.len(), expected.len());
}

#[test]
fn init_and_migrate_report_files_that_are_not_values() {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir_all(directory.path().join("old/photos")).unwrap();
    fs::write(directory.path().join("old/photos/cat.jpg"), "meow").unwrap();
    let stderr = |arguments: &[&str]| run(leasehold(arguments).current_dir(&directory)).expect(0).stderr;
    assert!(stderr(&["init", "fs:old"]).contains("1 subdirectories or files did not become values"));
    assert_eq!(stderr(&["init", "fs:new"]), "");
    let migrate = ["migrate", "fs:old", "fs:new", "--offline", "--skip-foreign"];
    run(leasehold(&migrate[..4]).current_dir(&directory)).expect_error(4, "--skip-foreign");
    assert!(stderr(&migrate).contains("without a valid key"));
}

#[test]
fn old_store_refuses_writes_and_locks_until_its_release() {
    let directory = tempfile::tempdir().unwrap();
    let command = |line: &str| run(leasehold(line.split(' ')).current_dir(&directory));
    command("init fs:old").expect(0);
    command("--store fs:old put a 1").expect(0);
    let plan = command("migrate fs:old fs:new --offline --dry-run").expect(0).stdout;
    assert!(plan.contains("would copy 1 value (1 B)") && !directory.path().join("new").exists(), "{plan}");
    command("--store fs:old put b 2").expect(0);
    for options in ["", " --offline"] {
        command(&format!("migrate fs:old fs:new{options}")).expect(0);
        command("--store fs:old put a 3").expect_error(2, "--release");
        command("--store fs:old lock job -- true").expect_error(2, "--release");
        command("migrate fs:old fs:typo --offline --quiet").expect_error(2, "a migration to another store");
        assert_eq!(command("--store fs:old get a").expect(0).stdout, "1");
        command("migrate fs:old --release --dry-run").expect(if options.is_empty() { 2 } else { 0 });
    }
    command("--store fs:old put a 3").expect(2);
    command("migrate fs:old --release").expect(0);
    command("--store fs:old put a 3").expect(0);
}

#[test]
fn release_without_the_new_store_warns_of_missing_writes() {
    let directory = tempfile::tempdir().unwrap();
    let command = |line: &str| run(leasehold(line.split(' ')).current_dir(&directory));
    command("init fs:old").expect(0);
    command("--store fs:old put a 1").expect(0);
    command("migrate fs:old fs:new").expect(0);
    let warning = command("migrate fs:old --release --new-store-lost --quiet --json").expect(0).stderr;
    assert!(warning.contains("the old store lacks all writes"), "{warning}");
}

#[test]
fn end_that_ignores_old_writes_warns() {
    let directory = tempfile::tempdir().unwrap();
    let command = |line: &str| run(leasehold(line.split(' ')).current_dir(&directory));
    command("init fs:old").expect(0);
    command("--store fs:old put a 1").expect(0);
    let warning = command("migrate fs:old fs:new --offline --ignore-old-writes --quiet").expect(0).stderr;
    assert!(warning.contains("only the old store has the changes"), "{warning}");
}

#[tokio::test]
async fn verify_reports_a_program_that_still_uses_the_old_store() {
    let directory = tempfile::tempdir().unwrap();
    let [old, new] = stores(&directory).await;
    let program = leasehold::open(&old).await.unwrap();
    program.put("key/7", "before").await.unwrap();
    let migrate = |options: &[&str]| run(&mut leasehold(["migrate", &old, &new].iter().chain(options)));
    migrate(&[]).expect(0);
    program.put("key/7", "later").await.unwrap();
    migrate(&["--verify"]).expect_error(4, "has changed 1 key in the old store, such as \"key/7\"");
    migrate(&["--offline"]).expect_error(2, "has changed keys in the old store");
    run(&mut leasehold(["--store", &new, "put", "key/7", "later"])).expect(0);
    migrate(&["--offline", "--verify"]).expect(0);
    migrate(&["--verify"]).expect(0);
    program.delete("key/8").await.unwrap();
    migrate(&["--verify"]).expect_error(4, "\"key/8\"");
}

#[test]
fn encrypted_store_stays_encrypted() {
    let directory = tempfile::tempdir().unwrap();
    let command = |line: &str| {
        let keys = [("RIGHT", "1".repeat(64)), ("WRONG", "2".repeat(64))];
        run(leasehold(line.split(' ')).current_dir(&directory).envs(keys))
    };
    for (file, url, key) in [("old", "old", "RIGHT"), ("wrong", "old", "WRONG"), ("new", "new", "WRONG")] {
        let text = format!(
            "store = \"fs:{url}\"\n[[layer]]\nencrypt = {{ keys = [{{ id = \"k\", env = {key:?} }}] }}"
        );
        fs::write(directory.path().join(format!("{file}.toml")), text).unwrap();
    }
    command("init old.toml").expect(0);
    command("--store old.toml put a secret").expect(0);
    command("migrate old.toml fs:plain --dry-run").expect_error(2, "as plain text");
    command("migrate wrong.toml new.toml --offline").expect(4);
    assert!(!command("migrate old.toml new.toml --offline --verify").expect(0).stderr.contains("plain text"));
    assert_eq!(command("--store new.toml get a").expect(0).stdout, "secret");
    assert!(!String::from_utf8_lossy(&fs::read(directory.path().join("new/a")).unwrap()).contains("secret"));
    command("--store old.toml put a later").expect_error(2, "--release");
}

#[test]
fn offline_migration_beside_a_live_holder_is_refused() {
    for hold in ["$LH lock job", "$LH elect job", "$LH --store app.toml lock job"] {
        let workspace = crate::support::workspace::workspace(
            r#"stack stack.toml "'data'"; stack app.toml "'data'" "{ namespace = { name = 'a/b' } }"
            $LH init; $LH put a 1"#,
        );
        workspace.run(&format!("{hold} -- $LH migrate data new --offline")).expect_error(2, "job");
        let planned = workspace.run(&format!("{hold} -- $LH migrate data new --offline --dry-run"));
        assert!(planned.expect(0).stderr.contains("stop all programs"));
        workspace.run("test ! -e new && $LH migrate data new --offline").expect(0);
    }
}

#[test]
fn offline_migration_copies_a_key_that_looks_like_a_lock() {
    let setup = r#"stack stack.toml "'data'"; $LH init; $LH put --force a//_locks/x 1"#;
    crate::support::workspace::workspace(setup).run("$LH migrate data new --offline").expect(0);
}

#[test]
fn offline_migration_after_a_killed_holder_succeeds() {
    let workspace =
        crate::support::workspace::workspace(r#"stack stack.toml "'data'"; $LH init; $LH put a 1"#);
    for hold in ["lock", "elect"] {
        workspace.run(&format!("$LH {hold} job -- sh -c 'kill -9 $PPID' || true"));
    }
    workspace.run("grep -q held data/_cluster%/elections%/job%/leader").expect(0);
    workspace.run("$LH migrate data new --offline").expect(0);
}
