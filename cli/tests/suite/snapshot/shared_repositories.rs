//! Repositories that several stores, or hosts with different keys, use.

use crate::support::workspace::{Workspace, workspace};

/// Puts the key 2 before the key 1 in the stack file `$1`.
const ROTATE: &str = r#"rotate() { sed -i 's/keys = \[/&{ id = "2", file = "next" }, /' $1; }
    (umask 077; printf %064d 2 > next)"#;

fn encrypted_repository(script: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "'data'"; stack repo.toml "'backup'" "$secret"; {ROTATE}
        $LH put a 1; $LH snapshot create repo.toml; {script}"#
    ))
}

#[test]
fn prune_works_after_the_loss_of_its_first_key() {
    let workspace = encrypted_repository(
        "cp repo.toml lost.toml; rotate lost.toml; $LH snapshot create lost.toml > own
        $LH snapshot prune lost.toml --keep 3; $LH snapshot repair repo.toml --key-is-lost",
    );
    workspace
        .run("$LH snapshot prune repo.toml $(cut -c1-8 own); $LH snapshot prune repo.toml --keep 1")
        .expect(0);
}

#[test]
fn restore_names_a_missing_layer_of_the_repository() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack repo.toml "'backup'" "$lz4"
        seq 3000 | $LH put a -; $LH snapshot create repo.toml; $LH init new"#,
    );
    workspace.run("$LH --store new snapshot restore backup").expect_error(2, "layer compress");
}

#[test]
fn rekey_finds_an_old_key_under_another_id() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "'data'" "$secret"; sed 's/data/backup/; s/"1"/"same"/' stack.toml > repo.toml
        $LH put a 1; $LH snapshot create repo.toml; {ROTATE}; rotate stack.toml"#
    ));
    assert!(workspace.run("$LH rekey repo.toml").expect(1).stdout.contains("key \"same\" is needed by"));
    workspace.run(&format!("{ROTATE}; rotate repo.toml; $LH rekey repo.toml")).expect(0);
}

#[test]
fn store_with_only_records_counts_as_empty() {
    for records in ["echo 1 | $LH log append jobs; $LH log delete jobs --force", "$LH maintain app.toml"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; stack app.toml "'data'" "$app"; $LH put app/a 1; {records}
            $LH snapshot create backup; $LH del app/a"#
        ));
        workspace.run("$LH snapshot create backup").expect(0);
        let pruned = workspace.run("$LH snapshot prune backup --keep 1").expect(0);
        assert!(!pruned.stdout.contains("deleted snapshot"), "{pruned:?}");
    }
}

#[test]
fn restore_of_a_deleted_log_finds_nothing() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; echo 1 | $LH log append jobs; $LH log delete jobs --force
        $LH snapshot create backup"#,
    );
    workspace.run("$LH snapshot restore backup --prefix _cluster/logs/jobs/").expect_error(1, "no key");
}

#[test]
fn damage_makes_all_snapshots_with_that_data_incomplete() {
    for (finder, code) in [("verify backup --read", 4), ("create backup", 0), ("prune backup --keep 2", 4)] {
        let workspace = workspace(
            r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH del a
            head -c 300000 /dev/zero | $LH put big -; $LH snapshot create backup; $LH snapshot create backup
            printf X | dd of="$(find backup -type f -size +250k)" conv=notrunc"#,
        );
        workspace.run(&format!("$LH snapshot {finder}")).expect(code);
        let list = workspace.run("$LH snapshot list backup --json").expect(0).stdout;
        let is_complete = Vec::from_iter(list.lines().map(|line| line.contains(r#""complete":true"#)));
        assert_eq!(is_complete[..3], [true, false, false], "{finder}");
    }
}

#[test]
fn read_only_job_keeps_a_descendant_with_its_name_apart() {
    for descend in [
        "cp -a data other",
        "cp -a data other; $LH detach other",
        "$LH --store other snapshot restore backup",
    ] {
        let workspace = workspace(&format!(
            r#"for name in data other; do stack $name.toml "'$name'" '{{ read-only = {{}} }}'; done
            $LH --store data put a 1; $LH maintain data; $LH --store data.toml snapshot create backup --name app
            {descend}; $LH --store other.toml snapshot create backup --name app"#
        ));
        let pruned = workspace.run("$LH --store data.toml snapshot prune backup --keep 1").expect(0);
        assert!(pruned.stdout.contains("2 complete snapshots remain"), "{descend}");
        workspace.run("$LH --store new snapshot restore backup").expect_error(2, "several stores");
    }
}

#[test]
fn check_counts_no_snapshot_of_a_detached_clone() {
    let workspace = workspace(
        r#"$LH --store data put a 1; $LH maintain data; cp -a data other; $LH detach other
        stack stack.toml "'other'" '{ read-only = {} }'; $LH snapshot create backup --name app"#,
    );
    workspace.run("$LH check --repository backup --name app").expect(0);
    let checked = workspace.run("$LH check data --repository backup --name app").expect(4);
    assert!(checked.stderr.contains("no snapshot of this store"));
}

#[test]
fn clone_of_an_unsaved_store_keeps_its_newest_snapshot() {
    let workspace = workspace(
        r#"$LH --store original put a 0; $LH maintain original; cp -a original data; stack stack.toml "'data'"
        for value in 1 2 3; do $LH put a $value; $LH snapshot create backup; done
        $LH snapshot prune backup --keep 1; $LH --store new snapshot restore backup"#,
    );
    assert_eq!(workspace.run("$LH --store new get a").expect(0).stdout, "3");
}

#[test]
fn restore_into_its_own_repository_writes_nothing() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH --store backup ls --all > before"#,
    );
    workspace.run("$LH --store backup snapshot restore backup").expect_error(2, "is the repository");
    workspace.run("$LH --store backup ls --all | cmp - before").expect(0);
}
