//! The command `check`.

mod stores;

use std::os::unix::process::CommandExt;

use rustix::process::geteuid;

use crate::support::{
    run,
    workspace::{ENCRYPTED, NESTED, Workspace},
};

const SAVE: &str = "$LH maintain; $LH snapshot create backup";

const SINGLE: &str =
    "echo 'store = \"fs:data\"' > stack.toml; $LH init; $LH put a 1; $LH put b 2; $LH init backup";

/// Checks that `check` fails with `options`, and that a problem contains `words`.
#[track_caller]
fn assert_problem(workspace: &Workspace, options: &str, words: &str) {
    let outcome = workspace.run(&format!("$LH check {options}")).expect(4);
    let is_found = outcome.stderr.lines().any(|line| line.contains("problem: ") && line.contains(words));
    assert!(is_found, "{outcome:?}");
}

#[test]
fn check_changes_no_file_and_counts_what_it_checks() {
    let workspace = Workspace::new(&format!("{NESTED}{SAVE}; rm -r cache"));
    let before = workspace.files();
    let quick = workspace.run("$LH check").expect(0).stdout;
    assert!(quick.contains("add --read\n") && quick.contains("not checked: the backup"), "{quick}");
    let report = workspace.run("$LH check --repository backup --read --json").expect(0).json();
    workspace.assert_unchanged(&before);

    assert_eq!((&report["state"], &report["not_checked"]), (&"good".into(), &serde_json::json!([])));
    let parts = report["parts"].as_array().unwrap();
    let names: Vec<_> = parts.iter().map(|part| part["part"].as_str().unwrap()).collect();
    assert_eq!(names, ["stores", "values", "tiers", "mirrors", "partitions", "logs", "snapshots"]);
    assert_eq!(parts[2]["checked"][0], "1 cold value");
    assert_eq!(parts[5]["checked"], serde_json::json!(["1 log", "3 messages", "1 block"]));
    assert!(parts[6]["checked"][0].as_str().unwrap().starts_with("read 3 values"), "{report}");
}

#[test]
fn check_works_without_the_permission_to_write() {
    let workspace = Workspace::new(&format!("{NESTED}{SAVE}"));
    let mut check = workspace.shell("./leasehold check --repository backup --read");
    // Root ignores permissions, and another user may not reach the folder of the build.
    workspace.run("ln $LH leasehold || cp $LH leasehold; chmod a+rx .. .; chmod -R a+rX,a-w */").expect(0);
    if geteuid().is_root() {
        check.uid(65_534).gid(65_534);
    }
    let outcome = run(&mut check);
    workspace.run("chmod -R u+w */").expect(0);
    assert!(outcome.expect(0).stdout.ends_with("No problems found\n"));
}

#[test]
fn check_with_read_finds_a_value_under_a_removed_key() {
    let rotate = "encrypted stack.toml fs:data 1; $LH init; $LH put old 1; encrypted stack.toml fs:data 2 1; $LH put new 2";
    let workspace = Workspace::new(&format!("{ENCRYPTED}\n{rotate}; $LH check --read"));
    workspace.run(&format!("{ENCRYPTED}\nencrypted stack.toml fs:data 2")).expect(0);
    let outcome = workspace.run("$LH check --read");
    assert!(outcome.code != 0 && !outcome.stdout.contains("No problems"), "{outcome:?}");
}

#[test]
fn check_needs_a_snapshot_of_this_store() {
    let workspace = Workspace::new(SINGLE);
    assert_problem(&workspace, "--repository backup", "it is empty");
    // The other store has had the same path, and so its snapshot has the same name.
    workspace.run("$LH snapshot create backup; mv data other; $LH init; $LH put a 1; $LH put b 1").expect(0);
    assert_problem(&workspace, "--repository backup", "no snapshot of this store");
    workspace.run("$LH check other --repository backup").expect(0);

    workspace.run("$LH snapshot create backup; $LH check --repository backup").expect(0);
    let old = workspace.run("$LH check --repository backup --max-age 0").expect(1);
    assert!(old.stderr.contains("warning: The newest snapshot"), "{old:?}");
    workspace.run("mkdir data/photos; touch data/photos/cat.jpg; $LH snapshot create backup").expect(4);
    assert_problem(&workspace, "--repository backup", "is incomplete");
}

#[test]
fn check_finds_a_read_only_store_by_its_name() {
    let save = "echo 'layer = [{ read-only = {} }]' >> stack.toml; $LH snapshot create backup --name archive";
    let workspace = Workspace::new(&format!("{SINGLE}; {save}"));
    assert_problem(&workspace, "--repository backup", "no snapshot of this store");
    workspace.run("$LH check --repository backup --name archive").expect(0);
}

#[test]
fn check_finds_a_snapshot_that_lacks_older_values() {
    let workspace = Workspace::new(&format!("{SINGLE}; $LH snapshot create backup; $LH init; $LH put c 3"));
    workspace.run("$LH check --repository backup").expect(0);
    ["data/a", "data/b", "data/c"].into_iter().for_each(|file| workspace.age(file));
    assert_problem(&workspace, "--repository backup", "has 2 values, but 3 in the store are older");
}

#[test]
fn check_finds_snapshot_data_under_a_removed_key() {
    let save = "encrypted repo.toml fs:backup 1; $LH snapshot create repo.toml
        encrypted repo.toml fs:backup 2; $LH check --repository repo.toml && exit 1
        encrypted repo.toml fs:backup 2 1; $LH check --repository repo.toml";
    let workspace = Workspace::new(&format!("{ENCRYPTED}\n{SINGLE}; {save}"));
    // All records get the new key, and the data keeps the old one.
    let rotate = "for key in $($LH --store repo.toml ls _snapshots/ | grep -v /data/); do
            $LH --store repo.toml get $key > value; $LH --store repo.toml put --force $key - < value
        done; encrypted repo.toml fs:backup 2";
    workspace.run(&format!("{ENCRYPTED}\n{rotate}")).expect(0);
    assert_problem(&workspace, "--repository repo.toml", "_snapshots/data/");
}

#[test]
fn check_of_an_empty_store_warns() {
    let outcome = Workspace::new("$LH init typo").run("$LH check typo").expect(1);
    assert!(outcome.stderr.contains("has no keys"), "{outcome:?}");
}

#[test]
fn key_that_the_primary_has_lost_is_returned_by_the_advice() {
    let workspace = Workspace::new(
        r#"echo 'store = { home = "data", copies = ["one", "two"] }' > stack.toml
        $LH init; for key in kept lost deleted; do $LH put $key 1; done; $LH maintain; $LH del deleted; rm data/lost; $LH maintain"#,
    );
    let warning = workspace.run("$LH check").expect(1).stderr;
    assert!(warning.contains(r#"lacks 1 key that is in the trash: "lost";"#), "{warning}");

    // The time of the removal is in the notes of the trash.
    workspace
        .run(r#"sed -i.old 's/"since":[0-9]*/"since":1/' */_leasehold%/kept%/*/*[0-9a-f][0-9a-f]"#)
        .expect(0);
    let note = workspace.run("rm */_leasehold%/kept%/*/*.old; $LH check").expect(0).stdout;
    let advice = note.lines().find_map(|line| line.split_once("run: leasehold ")).unwrap().1;
    workspace.run(&format!("$LH {advice}")).expect(0);
    assert_eq!(workspace.run("$LH get lost").expect(0).stdout, "1");
    assert!(!workspace.run("$LH check").expect(0).stdout.contains("trash"));
}
