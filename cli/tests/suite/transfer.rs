//! The commands `import` and `export`.

use std::{fs, os::unix::fs::symlink};

use crate::{support::TestStore, workspace::Workspace};

#[test]
fn imported_tree_is_exported_unchanged() {
    let (store, directory) = (TestStore::missing(), tempfile::tempdir().unwrap());
    let (from, to) = (directory.path().join("from"), directory.path().join("to"));
    let files = [("a b%.txt", vec![1]), ("empty", vec![]), ("ä/deep/.hidden", vec![7; 200_000])];
    fs::create_dir_all(from.join("ä/deep")).unwrap();
    for (name, content) in &files {
        fs::write(from.join(name), content).unwrap();
    }
    let import = ["import", from.to_str().unwrap(), "--prefix", "p/", "--json"];
    assert_eq!(store.run(import.iter().chain(&["--dry-run"])).expect(0).json()["copied"], 3);
    assert!(!store.path().exists());
    assert_eq!(store.run(import).expect(0).json()["bytes"], 200_001);
    assert_eq!(store.run(import).expect(0).json()["unchanged"], 3);
    assert_eq!(store.run(["ls"]).expect(0).stdout, "p/a b%.txt\np/empty\np/ä/deep/.hidden\n");

    let export = ["export", to.to_str().unwrap(), "--prefix", "p/", "--json"];
    assert_eq!(store.run(export.iter().chain(&["--dry-run"])).expect(0).json()["copied"], 3);
    assert!(!to.exists());
    store.run(export).expect(0);
    assert_eq!(store.run(export).expect(0).json()["unchanged"], 3);
    for (name, content) in &files {
        assert_eq!(fs::read(to.join(name)).unwrap(), *content, "{name}");
    }
}

#[test]
fn other_content_is_only_replaced_on_request() {
    let (store, directory) = (TestStore::new(), tempfile::tempdir().unwrap());
    let (path, file) = (directory.path().to_str().unwrap(), directory.path().join("key"));
    for (command, winner) in [("import", "file!"), ("export", "value")] {
        store.run(["put", "key", "value"]).expect(0);
        fs::write(&file, "file!").unwrap();
        let both = || [store.run(["get", "key"]).expect(0).stdout, fs::read_to_string(&file).unwrap()];
        assert!(store.run([command, path]).expect(1).stderr.contains("--replace"));
        assert!(store.run([command, path, "--replace", "-n"]).expect(0).stdout.contains("would replace key"));
        assert_eq!(both(), ["value", "file!"]);
        assert_eq!(store.run([command, path, "--replace", "--json"]).expect(0).json()["replaced"], 1);
        assert_eq!(both(), [winner, winner]);
    }
}

#[test]
fn import_reports_what_it_skips() {
    let (store, directory) = (TestStore::new(), tempfile::tempdir().unwrap());
    fs::create_dir_all(directory.path().join("tenant/_locks")).unwrap();
    for name in ["good", "two\nlines", "tenant/_locks/job"] {
        fs::write(directory.path().join(name), "1").unwrap();
    }
    symlink("good", directory.path().join("link")).unwrap();
    let outcome = store.run(["import", directory.path().to_str().unwrap(), "--json"]).expect(1);
    assert_eq!((&outcome.json()["skipped"], outcome.stderr.lines().count()), (&3.into(), 3));
    assert_eq!(store.run(["ls", "--all"]).expect(0).stdout, "good\n");
    for command in ["import", "export"] {
        store.run([command, store.path().parent().unwrap().to_str().unwrap()]).expect_error(2, "overlap");
    }
}

#[test]
fn export_writes_nothing_outside_of_the_directory() {
    let (store, root) = (TestStore::new(), tempfile::tempdir().unwrap());
    let (inside, outside) = (root.path().join("inside"), root.path().join("outside"));
    for directory in [&inside, &outside] {
        fs::create_dir(directory).unwrap();
    }
    symlink(&outside, inside.join("folder")).unwrap();
    symlink(outside.join("file"), inside.join("link")).unwrap();
    let absolute = outside.join("absolute");
    let skipped = ["../outside/up", absolute.to_str().unwrap(), "folder/x", "link", "a/b", "c//d", "."];
    for key in skipped.iter().chain(&["a", "a.txt"]) {
        store.run(["put", key, "1"]).expect(0);
    }
    let outcome = store.run(["export", inside.to_str().unwrap(), "--replace", "--json"]).expect(1);
    assert_eq!((&outcome.json()["copied"], outcome.stderr.lines().count()), (&2.into(), skipped.len()));
    assert_eq!((fs::read_dir(outside).unwrap().count(), fs::read_dir(root.path()).unwrap().count()), (0, 2));
}

#[test]
fn import_of_a_store_is_refused_or_skipped() {
    let workspace = Workspace::new("mkdir files; $LH --store files/old put a 1; echo 2 > files/b");
    workspace.run("$LH --store new import files/old").expect_error(2, "is a store");
    assert!(workspace.run("$LH --store new import files").expect(1).stderr.contains("is a store"));
    assert_eq!(workspace.run("$LH --store new ls").expect(0).stdout, "b\n");
}
