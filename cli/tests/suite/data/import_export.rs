//! The commands `import` and `export`.

use std::{
    fs::{self, File},
    os::unix::{
        fs::{FileExt, MetadataExt, PermissionsExt, chown, symlink},
        process::CommandExt,
    },
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use rustix::process::geteuid;

use crate::support::{TestStore, run, workspace::Workspace};

#[test]
fn imported_tree_is_exported_unchanged() {
    let (store, directory) = (TestStore::new(), tempfile::tempdir().unwrap());
    let (from, to) = (directory.path().join("from"), directory.path().join("to"));
    let files = [("a b%.txt", vec![1]), ("empty", vec![]), ("ä/deep/.hidden", vec![7; 200_000])];
    fs::create_dir_all(from.join("ä/deep")).unwrap();
    for (name, content) in &files {
        fs::write(from.join(name), content).unwrap();
    }
    let import = ["import", from.to_str().unwrap(), "--prefix", "p/", "--json"];
    assert_eq!(store.run(import.iter().chain(&["--dry-run"])).expect(0).json()["copied"], 3);
    assert_eq!(store.run(["ls"]).expect(0).stdout, "");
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
fn export_creates_a_private_directory() {
    let (store, directory) = (TestStore::new(), tempfile::tempdir().unwrap());
    let path = directory.path().join("new/out");
    let export = || {
        store.run(["export", path.to_str().unwrap()]).expect(0);
        path.metadata().unwrap().mode() & 0o777
    };
    store.run(["put", "key", "secret"]).expect(0);
    assert_eq!(export(), 0o700);
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    assert_eq!(export(), 0o755);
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
fn import_of_many_files_keeps_other_values() {
    // The values fill more than the one page that is listed.
    let (store, directory) = (TestStore::new(), tempfile::tempdir().unwrap());
    let write = |step: usize, content: &str| {
        for name in (1_000..3_400).step_by(step) {
            fs::write(directory.path().join(name.to_string()), content).unwrap();
        }
    };
    let import = |code| {
        let totals = store.run(["import", directory.path().to_str().unwrap(), "--json"]).expect(code).json();
        ["copied", "unchanged", "skipped"].map(|name| totals[name].as_u64().unwrap())
    };
    write(2, "old");
    assert_eq!(import(0), [1_200, 0, 0]);
    write(1, "old");
    write(600, "new");
    assert_eq!(import(1), [1_200, 1_196, 4]);
    assert_eq!(store.run(["get", "2800"]).expect(0).stdout, "old");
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
    let workspace = Workspace::new(
        "mkdir files; $LH init new; $LH init files/old; $LH --store files/old put a 1; echo 2 > files/b",
    );
    workspace.run("$LH --store new import files/old").expect_error(2, "is a store");
    assert!(workspace.run("$LH --store new import files").expect(1).stderr.contains("is a store"));
    assert_eq!(workspace.run("$LH --store new ls").expect(0).stdout, "b\n");
}

#[test]
fn lock_files_of_a_store_are_never_imported() {
    let workspace =
        Workspace::new("$LH init new; $LH init old; $LH --store old put folder/a 1; ln -s old link");
    workspace.run("$LH --store new import link/").expect_error(2, "is a store");
    for directory in ["old/.leasehold", "link/.leasehold/locks"] {
        workspace.run(&format!("$LH --store new import {directory}")).expect_error(2, "lock files");
    }
    assert!(workspace.run("$LH --store new import old/folder%").expect(0).stderr.contains("is a store"));
    let without_format = workspace.run("rm old/.leasehold/format; $LH --store new import old").expect(1);
    assert!(without_format.stderr.contains("lock files"), "{without_format:?}");
    assert_eq!(workspace.run("$LH --store new ls").expect(0).stdout, "a\nfolder%/a\n");
}

#[test]
fn file_that_changes_during_import_is_not_stored_torn() {
    const END: u64 = 8 << 20;
    let (store, directory) = (TestStore::new(), tempfile::tempdir().unwrap());
    let (file, is_done) = (File::create(directory.path().join("busy")).unwrap(), AtomicBool::new(false));
    file.set_len(END + 8).unwrap();
    fs::write(directory.path().join("quiet"), "1").unwrap();
    let outcome = thread::scope(|scope| {
        scope.spawn(|| {
            for count in (1u64..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                for offset in [0, END] {
                    file.write_all_at(&count.to_be_bytes(), offset).unwrap();
                }
            }
        });
        let outcome = store.run(["import", directory.path().to_str().unwrap()]);
        is_done.store(true, Ordering::Relaxed);
        outcome
    });
    if outcome.code == 0 {
        // On a busy machine, the writer may not have run during the read.
        let value = fs::read(store.path().join("busy")).unwrap();
        assert!(value[..8] >= value[END as usize..], "the end is newer than the start");
    } else {
        assert!(outcome.expect(1).stderr.contains("changed while it was read"));
        assert_eq!(store.run(["ls"]).expect(0).stdout, "quiet\n");
    }
}

#[test]
fn replaced_file_keeps_its_permissions_and_owner() {
    let workspace = Workspace::new(
        "$LH init data; $LH --store data put a new; mkdir out; echo old > out/a; chmod 640 out/a",
    );
    let path = workspace.path("out/a");
    // Only root can do this. For other users, the test checks the permissions.
    let _ = chown(&path, Some(1234), Some(5678));
    let state =
        || fs::metadata(&path).map(|file| (file.uid(), file.gid(), file.permissions().mode())).unwrap();
    let before = state();
    workspace.run("$LH --store data export out --replace").expect(0);
    assert_eq!((state(), fs::read_to_string(&path).unwrap()), (before, "new".to_owned()));
}

#[test]
fn prefix_without_a_slash_is_used_with_a_warning() {
    let workspace = Workspace::new("$LH init data; mkdir site; echo 1 > site/a");
    for command in ["import site", "export out"] {
        let outcome = workspace.run(&format!("$LH --store data {command} --prefix www")).expect(0);
        assert!(outcome.stderr.contains("use --prefix www/"), "{outcome:?}");
    }
    assert_eq!(workspace.run("$LH --store data ls; ls out").expect(0).stdout, "wwwa\na\n");
    assert_eq!(workspace.run("$LH --store data import site --prefix www/").expect(0).stderr, "");
}

#[test]
fn export_ignores_only_empty_folder_markers() {
    let workspace =
        Workspace::new("$LH init data; for key in p/ p/a/ p/a/b p/c/; do $LH --store data put $key ''; done");
    for prefix in ["''", "p/"] {
        let outcome =
            workspace.run(&format!("$LH --store data export out --prefix {prefix} --json")).expect(0);
        assert_eq!((&outcome.json()["copied"], outcome.stderr.as_str()), (&1.into(), ""));
    }
    let outcome = workspace.run("$LH --store data put p/c/ content; $LH --store data export out").expect(1);
    assert!(outcome.stderr.contains("skipped \"p/c/\""), "{outcome:?}");
}

#[test]
fn leftovers_of_a_killed_export_are_removed_and_not_imported() {
    let workspace = Workspace::new(
        "$LH init data; for key in a/1 a/b/2; do $LH --store data put $key 1; done; mkdir -p out/a/b
        for folder in out out/a out/a/b; do touch $folder/.leasehold-x7Kq2b.partial; done
        touch out/.leasehold-2027q1",
    );
    let imported =
        workspace.run("$LH init new > created; $LH --store new import out >&2; $LH --store new ls").expect(0);
    assert_eq!((&*imported.stdout, imported.stderr.matches("left out").count()), (".leasehold-2027q1\n", 3));
    let before = workspace.run("find out").stdout;
    assert_eq!(workspace.run("$LH --store data export out -n >&2; find out").expect(0).stdout, before);
    let files = workspace.run("$LH --store data export out >&2; find out -type f | LC_ALL=C sort").expect(0);
    assert_eq!(files.stdout, "out/.leasehold-2027q1\nout/a/1\nout/a/b/2\n");
}

#[test]
fn import_names_why_a_directory_cannot_be_read() {
    let workspace = Workspace::new(
        "mkdir -p files/closed; chmod 0 files/closed; mkdir -m 777 data; $LH init data; chmod 777 . ..; cp $LH leasehold",
    );
    let mut import = workspace.shell("./leasehold --store data import files");
    // Permissions do not stop root.
    if geteuid().is_root() {
        import.uid(65_534).gid(65_534);
    }
    let outcome = run(&mut import);
    workspace.run("chmod 700 files/closed").expect(0);
    assert!(outcome.expect(1).stderr.contains("cannot be read: Permission denied"));
}

#[test]
fn exclude_leaves_out_the_same_paths_in_both_commands() {
    let workspace = Workspace::new(
        "$LH init some; $LH init all; mkdir -p in/build in/a/build in/a/.git; ln -s nowhere in/link.tmp
        touch in/keep in/a/b.tmp in/build/c in/a/build/d in/a/.git/e",
    );
    let transfer = |command: &str| {
        let patterns = "--exclude '*.tmp' --exclude /build/ --exclude .git";
        workspace.run(&format!("$LH {command} --prefix p/ {patterns}")).expect(0);
    };
    transfer("--store some import in");
    assert_eq!(workspace.run("$LH --store some ls").expect(0).stdout, "p/a/build/d\np/keep\n");
    workspace.run("$LH --store all import in --prefix p/").expect(1);
    transfer("--store all export out");
    assert_eq!(workspace.run("find out -type f | sort").expect(0).stdout, "out/a/build/d\nout/keep\n");
    assert!(
        workspace.run("$LH --store some import in --exclude '*.{a,b}'").expect(2).stderr.contains("braces")
    );
}

#[test]
fn import_excludes_a_file_that_is_named_with_the_directory() {
    let workspace =
        Workspace::new("mkdir -p site/a site/b/site; touch site/.env site/a/x site/b/.env site/b/site/y");
    let patterns = "--exclude ./site/.env --exclude $PWD/site/a/ --exclude 'site/*' --exclude ./site";
    workspace.run(&format!("$LH init data; $LH --store data import ./site {patterns}")).expect(0);
    assert_eq!(workspace.run("$LH --store data ls").expect(0).stdout, "b/.env\n");
}

#[test]
fn each_spelling_of_an_existing_path_excludes_only_that_path() {
    let workspace = Workspace::new(
        "mkdir -p 'in/app/[id]' in/app/d 'in/a/Taxes [2025]' 'in/{x'
        touch 'in/app/[id]/1' in/app/d/2 'in/a/Taxes [2025]/3' 'in/{x/4'",
    );
    let spellings = ["app/[id]", "./app/[id]/", "/app//[id]", "in/app/[id]/", "$PWD/in/a/../app/[id]"];
    for (store, path) in spellings.into_iter().enumerate() {
        let patterns =
            format!("--exclude \"{path}\" --exclude 'Taxes [2025]/' --exclude '{{x' --exclude typo");
        let script = format!("export LEASEHOLD_STORE=s{store}; $LH init; $LH import in {patterns}");
        let warnings = workspace.run(&script).expect(0).stderr;
        assert!(warnings.contains("\"typo\" has matched") && warnings.lines().count() == 1, "{warnings}");
        assert_eq!(
            workspace.run(&format!("$LH --store s{store} ls")).expect(0).stdout,
            "app/d/2\n",
            "{path}"
        );
    }
}

#[test]
fn existing_path_does_not_narrow_a_pattern() {
    let workspace = Workspace::new(
        "$LH init data; mkdir -p in/a in/b/log; touch in/a/.env in/b/.env 'in/*.pem' in/b/k.pem in/b/log/1 in/kept",
    );
    let import = "cd in/a; $LH --store ../../data import .. --exclude .env --exclude '*.pem' --exclude log";
    assert_eq!(workspace.run(&format!("{import} --exclude b/log/1")).expect(0).stderr, "");
    assert_eq!(workspace.run("$LH --store data ls").expect(0).stdout, "kept\n");
}

#[test]
fn export_of_a_prefix_without_keys_fails() {
    let workspace =
        Workspace::new("$LH init data; $LH --store data export empty; $LH --store data put a/1 1");
    workspace.run("$LH --store data export out --prefix a/").expect(0);
    assert!(
        workspace
            .run("$LH --store data export out --prefix typo/")
            .expect(1)
            .stderr
            .contains("no key starts")
    );
}

#[test]
fn replaced_value_keeps_its_attributes_except_for_checksums() {
    let workspace = Workspace::new("$LH init data; mkdir in; echo new > in/k");
    for replace in ["import in --replace", "update k -- echo new"] {
        let put = "put k old --attribute content-type=text/css --attribute s3.checksum=crc32:AAAAAA==";
        let script =
            format!("for command in '{put}' '{replace}' 'stat k'; do $LH --store data $command; done");
        let stdout = workspace.run(&script).expect(0).stdout;
        assert!(stdout.contains("text/css") && !stdout.contains("crc32"), "{replace}: {stdout}");
    }
}

#[test]
fn pattern_for_a_folder_with_the_name_of_the_directory_wins() {
    let workspace =
        Workspace::new("mkdir -p shop/static shop/shop/static; touch shop/static/a shop/shop/static/b");
    workspace.run("$LH init data; $LH --store data import shop --exclude shop/static").expect(0);
    assert_eq!(workspace.run("$LH --store data ls").expect(0).stdout, "static/a\n");
}

#[test]
fn import_drops_the_encoding_of_the_replaced_value() {
    let workspace = Workspace::new("$LH init data; mkdir in; echo new > in/k");
    workspace.run("$LH init data; $LH --store data put k old --attribute content-encoding=gzip").expect(0);
    workspace.run("$LH --store data import in --replace").expect(0);
    assert!(!workspace.run("$LH --store data stat k").expect(0).stdout.contains("gzip"));
}
