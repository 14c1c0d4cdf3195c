//! Which snapshots `snapshot prune` keeps after a store was cloned or restored.

use crate::support::workspace::{Workspace, workspace};

/// Returns the number of snapshots in `backup` that have `values`.
fn snapshots_with(workspace: &Workspace, values: u32) -> usize {
    let list = workspace.run("$LH snapshot list backup --json").expect(0).stdout;
    list.lines()
        .filter(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["values"] == values)
        .count()
}

/// Defines `save`, a backup job without write access, for a store with the keys `a` and `b`.
const READ_ONLY_JOB: &str = r#"stack stack.toml "'data'"; stack job.toml "'data'" '{ read-only = {} }'
    echo '$LH --store job.toml snapshot create backup --name app $1 && $LH snapshot prune backup --keep 1' > save
    $LH put a 1; $LH put b 1; $LH maintain"#;

#[test]
fn staging_prunes_no_snapshot_of_production() {
    for staging in [
        r#"stack staging.toml "'new'" "$secret"; $LH --store staging.toml snapshot restore backup"#,
        r#"cp -a data clone; stack staging.toml "'clone'" "$secret"; $LH detach staging.toml
        stack staging.toml "{ home = 'clone', copies = ['replica'] }" "$secret"; $LH init staging.toml"#,
        r#"cp -a data clone; stack staging.toml "'clone'" "$secret"; $LH detach staging.toml
        $LH migrate clone new --offline; stack staging.toml "'new'" "$secret""#,
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "$secret"; $LH put a 1; $LH snapshot create backup
            $LH snapshot create backup; {staging}; for _ in 1 2; do $LH --store staging.toml snapshot create backup; done"#
        ));
        let pruned = workspace.run("$LH --store staging.toml snapshot prune backup --keep 1 --json");
        assert_eq!(pruned.expect(0).json()["remaining"], 3, "{staging}");
    }
}

#[test]
fn snapshots_of_an_old_image_displace_no_history() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH maintain; cp -al data old
        $LH put b 1; $LH maintain; $LH snapshot create backup > good; cp -al data new
        rm -r data/*; cp -al old/* data; $LH snapshot create backup
        rm -r data/*; cp -al new/* data; $LH snapshot create backup; $LH snapshot prune backup --keep 2"#,
    );
    workspace.run("$LH snapshot verify backup $(cut -d' ' -f1 good)").expect(0);
}

#[test]
fn accepted_partition_leaves_the_snapshots_of_lost_keys() {
    // Only one of the stores has the record of the snapshots.
    for lost in ["a", "b"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ partitions = ['a', 'b'] }}"; mkdir files; (cd files; touch $(seq 20))
            $LH import files; $LH snapshot create backup; cp -a {lost} monday
            $LH import files --prefix new/; $LH snapshot create backup; rm -r {lost}; mv monday {lost}
            $LH partitions move --accept-table; $LH snapshot create backup; $LH snapshot prune backup --keep 1"#
        ));
        assert_eq!(snapshots_with(&workspace, 40), 1, "{lost}");
    }
}

#[test]
fn import_of_all_keys_takes_no_snapshots_over() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH snapshot create backup
        $LH export files --all; export LEASEHOLD_STORE=staging; $LH import files --force; $LH put b 1
        $LH snapshot create backup; $LH snapshot create backup; $LH snapshot prune backup --keep 1"#,
    );
    let list = workspace.run("$LH snapshot list backup --json").stdout;
    let id = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["store_id"].clone();
    let ids = Vec::from_iter(list.lines().map(id));
    assert!(ids.len() == 2 && ids[0] != ids[1], "{list}");
}

#[test]
fn restore_that_skips_no_ids_prunes_only_its_own() {
    let workspace = workspace(
        "stack stack.toml \"'data'\"; $LH put a 1; for _ in 1 2; do $LH snapshot create backup; done
        export LEASEHOLD_STORE=staging; $LH snapshot restore backup --skip-ids 0; $LH put b 1
        $LH snapshot create backup; $LH snapshot prune backup --keep 1",
    );
    assert_eq!(snapshots_with(&workspace, 1), 2);
}

#[test]
fn recovered_primary_has_new_snapshots_also_by_its_url() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH put b 1
        $LH --store data snapshot create backup; $LH maintain; rm -r data replica/b
        $LH mirror restore --allow-incomplete; export LEASEHOLD_STORE=data
        $LH snapshot create backup; $LH snapshot prune backup --keep 1"#,
    );
    assert_eq!(snapshots_with(&workspace, 2), 1);
}

#[test]
fn read_only_job_keeps_the_snapshots_of_an_old_clone_apart() {
    let workspace =
        workspace(r#"stack stack.toml "'data'"; stack job.toml "'data'" "{ read-only = {} }"; $LH put a 1"#);
    let save = "$LH --store job.toml snapshot create backup";
    workspace.run(save).expect(0);
    let restored = workspace.run(&format!(
        "$LH maintain; cp -a data monday; $LH put b 1; {save}; rm -r data; mv monday data
        {save}; $LH --store job.toml snapshot prune backup --keep 1"
    ));
    assert!(restored.expect(0).stderr.contains("is a clone"));
    assert_eq!(snapshots_with(&workspace, 2), 1);
}

#[test]
fn read_only_job_takes_no_write_or_delete_for_a_rollback() {
    let workspace = workspace(&format!(
        "{READ_ONLY_JOB}; sh save; $LH put a 2; $LH put c 1; sh save; $LH put a 1; $LH del c; sh save"
    ));
    assert_eq!([2, 3].map(|values| snapshots_with(&workspace, values)), [1, 0]);
}

#[test]
fn clone_with_the_same_name_prunes_no_read_only_original() {
    let workspace = workspace(
        r#"for name in data clone; do stack $name.toml "'$name'" '{ read-only = {} }'; done
        $LH --store data put a 1; $LH init first; $LH --store data snapshot create first; cp -a data clone
        for name in data clone; do $LH --store $name.toml snapshot create backup --name app; done"#,
    );
    workspace.run("$LH --store clone.toml snapshot prune backup --keep 1").expect(0);
    workspace.run("$LH check data.toml --repository backup --name app").expect(0);
}

#[test]
fn clone_of_hard_links_prunes_no_snapshot_of_its_original() {
    for (store, layer) in [("'data'", "$secret"), ("{ hot = 'data', cold = 'cold' }", "$app")] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "{layer}"; $LH put a live; $LH maintain; $LH snapshot create backup
            cp -al data clone; sed s/data/clone/ stack.toml > clone.toml; LEASEHOLD_STORE=clone.toml
            $LH put a test; $LH snapshot create backup; $LH snapshot prune backup --keep 1"#
        ));
        assert_eq!(workspace.run("$LH snapshot list backup --json").expect(0).stdout.lines().count(), 2);
        workspace.run("$LH maintain; $LH check --repository backup").expect(0);
    }
}

#[test]
fn prune_deletes_nothing_beside_a_snapshot_with_a_lost_key() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack old.toml "'backup'" "$secret"; (umask 077; printf %064d 2 > key2)
        sed 's/keys = \[/&{ id = "2", file = "key2" }, /' old.toml > new.toml
        $LH put a 1; $LH snapshot create old.toml; $LH snapshot create new.toml
        $LH snapshot repair old.toml --key-is-lost || true; $LH snapshot create old.toml"#,
    );
    let before = workspace.files();
    workspace.run("$LH snapshot prune old.toml --keep 1").expect(4);
    workspace.assert_unchanged(&before);
}

#[test]
fn prune_takes_no_count_for_a_name() {
    let workspace = workspace("$LH --store data put a 1; $LH --store data snapshot create backup");
    workspace.run("$LH --store data snapshot prune backup 7").expect_error(2, "--keep 7");
}
