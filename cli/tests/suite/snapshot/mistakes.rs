//! The command `snapshot` after mistakes of an operator.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use crate::support::{TestStore, leasehold, run};

/// Writes a stack file that encrypts `store` with a key of 64 times `digit`.
fn encrypted(store: &TestStore, digit: &str) -> String {
    let (file, key) =
        (store.path().with_extension(format!("{digit}.toml")), store.path().with_extension(digit));
    fs::write(&key, digit.repeat(64)).unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
    let layer = format!("[[layer]]\nencrypt = {{ keys = [{{ id = \"1\", file = {key:?} }}] }}");
    fs::write(&file, format!("store = {:?}\n{layer}\n", store.url())).unwrap();
    file.to_str().unwrap().to_owned()
}

#[test]
fn snapshot_with_a_wrong_key_is_never_chosen_or_counted() {
    let (store, backup, new) = (TestStore::new(), TestStore::new(), TestStore::missing());
    let (right, wrong, file) =
        (encrypted(&store, "a"), encrypted(&store, "b"), new.path().with_extension("toml"));
    fs::write(&file, format!("store = {:?}", backup.url())).unwrap();
    let backup = file.to_str().unwrap();
    store.run(["--config", &right, "put", "key", "secret"]).expect(0);
    store.run(["--config", &right, "snapshot", "create", backup]).expect(0);
    let failed = store.run(["--config", &wrong, "snapshot", "create", backup, "--json"]).expect(4).json();
    assert_eq!((&failed["complete"], &failed["missing"]["unreadable"]), (&false.into(), &1.into()));
    let id = failed["id"].as_str().unwrap();
    assert!(store.run(["snapshot", "list", backup]).expect(0).stdout.contains("incomplete"));
    store.run(["snapshot", "verify", backup, id, "--read"]).expect_error(4, "incomplete");
    store.run(["snapshot", "prune", backup, "--keep", "1"]).expect(0);
    assert!(new.run(["snapshot", "restore", backup]).expect(0).stderr.contains(id));
    assert_eq!(new.run(["get", "key"]).expect(0).stdout, "secret");
    new.run(["snapshot", "restore", backup, id]).expect(4);
}

#[test]
fn snapshot_without_the_key_does_not_block_a_migration() {
    let (store, backup, new) = (TestStore::new(), TestStore::new(), TestStore::new());
    let (old_stack, new_stack) = (encrypted(&store, "a"), encrypted(&new, "b"));
    store.run(["--config", &old_stack, "put", "key", "secret"]).expect(0);
    // This writes the identity of the store as plain text.
    store.run(["snapshot", "create", &backup.url()]).expect(0);
    store.run(["migrate", &old_stack, &new_stack, "--offline", "--verify"]).expect(0);
    assert_eq!(new.run(["--config", &new_stack, "get", "key"]).expect(0).stdout, "secret");
}

#[test]
fn foreign_files_make_a_snapshot_incomplete() {
    let (store, backup) = (TestStore::new(), TestStore::new());
    store.run(["put", "key", "1"]).expect(0);
    for directory in ["photos", "lost+found"] {
        fs::create_dir(store.path().join(directory)).unwrap();
    }
    fs::write(store.path().join("photos/cat.jpg"), "cat").unwrap();
    let create = ["snapshot", "create", &backup.url(), "--json"];
    assert_eq!(store.run(create).expect(4).json()["missing"]["foreign"], 1);
    let accepted = store.run(create.iter().chain(&["--skip-foreign"])).expect(0).json();
    assert_eq!((&accepted["complete"], &accepted["omitted"]), (&true.into(), &1.into()));
}

#[test]
fn lost_catalog_is_reported_and_repaired() {
    let (store, repository, new) = (TestStore::new(), TestStore::new(), TestStore::missing());
    let backup = &*repository.url();
    store.run(["put", "key", "1"]).expect(0);
    store.run(["snapshot", "create", backup]).expect(0);
    repository.run(["del", "--force", "_snapshots/catalog"]).expect(0);
    new.run(["snapshot", "restore", backup]).expect_error(4, "snapshot repair");
    new.run(["snapshot", "prune", backup, "--keep", "1"]).expect(2);
    store.run(["snapshot", "prune", backup, "--keep", "1"]).expect_error(4, "snapshot repair");
    new.run(["snapshot", "repair", backup, "--dry-run"]).expect(0);
    new.run(["snapshot", "list", backup]).expect(4);
    new.run(["snapshot", "repair", backup]).expect(0);
    new.run(["snapshot", "restore", backup]).expect(0);
    assert_eq!(new.run(["get", "key"]).expect(0).stdout, "1");
}

#[test]
fn restore_to_a_stack_file_continues_ids() {
    let (store, backup, directory) = (TestStore::new(), TestStore::new(), tempfile::tempdir().unwrap());
    store.run(["put", "key", "1"]).expect(0);
    store.run(["ids", "allocate", "orders", "10"]).expect(0);
    store.run(["snapshot", "create", &backup.url()]).expect(0);
    let file = directory.path().join("new.toml");
    fs::write(&file, r#"store = { home = "fs:home?durable=false", copies = ["fs:copy?durable=false"] }"#)
        .unwrap();
    let on_stack =
        |arguments: &[&str]| run(leasehold([Path::new("--config"), &file]).args(arguments)).expect(0);
    let restore = ["snapshot", "restore", &backup.url(), "--skip-ids", "500"];
    assert!(on_stack(&[&restore[..], &["--dry-run"]].concat()).stdout.contains("would restore 1 value"));
    assert!(!directory.path().join("home").exists());
    assert!(on_stack(&restore).stdout.contains("by 500"));
    assert_eq!(on_stack(&["get", "key"]).stdout, "1");
    for (name, start) in [("orders", 510), ("unknown", 500)] {
        assert_eq!(on_stack(&["ids", "allocate", name, "1", "--json"]).json()["start"], start);
    }
    assert!(on_stack(&["snapshot", "create", &backup.url(), "--json"]).json()["store_id"].is_string());
}

#[test]
fn internal_keys_of_a_namespace_need_force() {
    let store = TestStore::new();
    store.run(["put", "tenant/_locks/job", "1"]).expect_error(2, "--force");
    for key in ["tenant/_locks/job", "tenant/value"] {
        store.run(["put", "--force", key, "1"]).expect(0);
    }
    assert_eq!(store.run(["ls"]).expect(0).stdout, "tenant/value\n");
    for arguments in [&["tenant/_locks/job"][..], &["-r", "tenant/_locks"], &["-r", "tenant"]] {
        store.run(["del"].iter().chain(arguments)).expect_error(2, "--force");
    }
    assert_eq!(store.run(["ls", "--all"]).expect(0).stdout, "tenant/_locks/job\n");
}

#[test]
fn restore_over_a_damaged_sequence_blames_the_store() {
    let workspace = crate::support::workspace::workspace(
        r#"stack stack.toml "'data'" "$secret"; $LH init; $LH put a 1; $LH ids allocate orders 5
        $LH snapshot create backup.toml; truncate -s -1 "$(find data -name pool)""#,
    );
    workspace.run("$LH snapshot restore backup --replace").expect_error(4, "restore into a new store");
}
