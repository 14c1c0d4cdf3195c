//! Repositories that several stores, or hosts with different keys, use.

use crate::{second_generation::workspace, workspace::Workspace};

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
fn partial_clone_prunes_no_snapshot_of_its_original() {
    for store in [
        "{ partitions = ['a', 'b'] }",
        "[{ keys = 'x', url = 'b' }, { url = 'a' }]",
        "{ home = 'a', copies = ['b'] }",
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH put k 1; $LH maintain; for _ in 1 2; do $LH snapshot create backup; done
            cp -a b clone; sed "s/'b'/'clone'/" stack.toml > staging.toml"#
        ));
        let pruned = workspace.run("$LH --store staging.toml snapshot prune backup --keep 1");
        assert!(pruned.stderr.contains("clone"), "{store}: {}", pruned.stderr);
        assert_eq!(workspace.run("$LH snapshot list backup --json").stdout.lines().count(), 2, "{store}");
    }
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
fn clone_prunes_no_snapshot_of_another_namespace() {
    for [saved, staging] in [["$app", ""], ["", "$app"], ["$app, $secret", ""]] {
        for copy in ["cp -a data clone", "$LH --store restored.toml snapshot restore backup"] {
            let workspace = workspace(&format!(
                r#"stack stack.toml "'data'" "{saved}"; stack restored.toml "'clone'" "{saved}"
                stack staging.toml "'clone'" "{staging}"
                $LH put a 1; for _ in 1 2; do $LH snapshot create backup; done; {copy}"#
            ));
            let prune = "$LH --store staging.toml snapshot prune backup --keep 1";
            workspace.run(&format!("$LH --store staging.toml put b 1; {prune}")).expect(0);
            assert_eq!(
                workspace.run("$LH snapshot list backup --json").stdout.lines().count(),
                2,
                "{saved} {copy}"
            );
        }
    }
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
fn staging_in_any_state_prunes_no_snapshot_of_production() {
    for (store, staging) in [
        ("'data'", r#"stack staging.toml "'clone'" "{ verify = {} }"; $LH put b 1"#),
        ("'data'", r#"stack staging.toml "'missing'""#),
        ("'data'", r#"$LH init empty; stack staging.toml "'empty'""#),
        (
            "{ home = 'data', copies = ['replica'] }",
            r#"sed s/data/clone/ stack.toml > staging.toml; $LH detach --skip-ids 0; stack staging.toml "'clone'""#,
        ),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH put a 1; for _ in 1 2; do $LH snapshot create backup; done
            cp -a data clone; export LEASEHOLD_STORE=staging.toml; {staging}"#
        ));
        workspace.run("$LH --store staging.toml snapshot prune backup --keep 1");
        assert_eq!(workspace.run("$LH snapshot list backup --json").stdout.lines().count(), 2, "{staging}");
    }
}

#[test]
fn namespace_of_a_restored_store_prunes_no_original() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$app"; stack staging.toml "'staging'" "$app"; $LH init whole
        $LH put a 1; $LH --store data snapshot create whole; $LH --store staging snapshot restore whole
        $LH snapshot create backup; $LH snapshot create backup"#,
    );
    let prune = workspace.run("$LH --store staging.toml snapshot prune backup --keep 1").expect(0);
    assert!(prune.stdout.contains("2 complete snapshots remain"), "{prune:?}");
}

#[test]
fn encrypted_staging_prunes_no_original() {
    let mirror = "{ home = 'data', copies = ['replica'] }";
    for (store, job, staging) in [
        (mirror, "stack.toml", "cp -a data staging; $LH detach staging"),
        ("'data'", "data", "$LH --store staging snapshot restore backup"),
        ("'data'", "stack.toml", "$LH --store old put a 1; $LH migrate old staging.toml --offline"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$secret"; stack staging.toml "'staging'" "$secret"; $LH put a 1; $LH maintain
            for _ in 1 2; do $LH --store {job} snapshot create backup; done; {staging}
            export LEASEHOLD_STORE=staging.toml; $LH put a 2; $LH snapshot create backup; $LH check --read"#
        ));
        let prune = workspace.run("$LH --store staging.toml snapshot prune backup --keep 1").expect(0);
        assert!(prune.stdout.contains("3 complete snapshots remain"), "{staging}: {prune:?}");
    }
}

#[test]
fn staging_in_another_namespace_prunes_nothing_by_its_url() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$app"; sed 's/data/stage/; s/"app"/"other"/' stack.toml > staging.toml
        for n in 1 2; do $LH put a $n; $LH snapshot create backup; done
        $LH --store staging.toml snapshot restore backup"#,
    );
    let pruned = workspace.run("$LH --store stage snapshot prune backup --keep 1").expect(0);
    assert!(!pruned.stdout.contains("deleted snapshot"), "{pruned:?}");
}

#[test]
fn store_with_only_records_counts_as_empty() {
    for records in ["echo 1 | $LH log append jobs; $LH log delete jobs --force", "$LH maintain app.toml"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; stack app.toml "'data'" "$app"; $LH put app/a 1; {records}
            $LH snapshot create backup; $LH del app/a"#
        ));
        assert!(workspace.run("$LH snapshot create backup").expect(0).stderr.contains("has no values"));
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
fn imported_copy_of_a_combined_store_is_a_clone() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1
        $LH log create jobs --block-store blocks; seq 3 | $LH log append jobs; $LH maintain
        $LH snapshot create backup; $LH snapshot create backup
        $LH export files --all; $LH --store staging import files --force"#,
    );
    workspace.run("$LH --store staging snapshot prune backup --keep 1").expect(0);
    assert_eq!(workspace.run("$LH snapshot list backup --json").json_lines().len(), 2);
    workspace.run("$LH --store staging log repair jobs --adopt").expect_error(2, "same block stores");
    workspace.run("rm -r data; $LH adopt staging --force; $LH maintain staging").expect(0);
}

#[test]
fn restore_into_its_own_repository_writes_nothing() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH --store backup ls --all > before"#,
    );
    workspace.run("$LH --store backup snapshot restore backup").expect_error(2, "is the repository");
    workspace.run("$LH --store backup ls --all | cmp - before").expect(0);
}
