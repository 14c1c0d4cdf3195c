//! Which snapshots `snapshot prune` keeps after a store was cloned or restored.

use crate::support::workspace::{Workspace, workspace};

/// Returns the number of snapshots in `backup` that have `values`.
fn snapshots_with(workspace: &Workspace, values: u32) -> usize {
    let list = workspace.run("$LH snapshot list backup --json").expect(0).stdout;
    list.lines()
        .filter(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["values"] == values)
        .count()
}

#[test]
fn snapshots_of_an_old_image_displace_no_history() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH put a 1; $LH maintain; cp -al data old
        $LH put b 1; $LH maintain; $LH snapshot create backup > good; cp -al data new
        rm -r data/*; cp -al old/* data; $LH snapshot create backup
        rm -r data/*; cp -al new/* data; $LH snapshot create backup; $LH snapshot prune backup --keep 2"#,
    );
    workspace.run("$LH snapshot verify backup $(cut -d' ' -f1 good)").expect(0);
}

#[test]
fn import_of_all_keys_takes_no_snapshots_over() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH put a 1; $LH snapshot create backup
        $LH export files --all; export LEASEHOLD_STORE=staging; $LH init; $LH import files --force; $LH put b 1
        $LH snapshot create backup; $LH snapshot create backup; $LH snapshot prune backup --keep 1"#,
    );
    let list = workspace.run("$LH snapshot list backup --json").stdout;
    let id = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["store_id"].clone();
    let ids = Vec::from_iter(list.lines().map(id));
    assert!(ids.len() == 2 && ids[0] != ids[1], "{list}");
}

#[test]
fn read_only_job_keeps_the_snapshots_of_an_old_clone_apart() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack job.toml "'data'" "{ read-only = {} }"; $LH init; $LH put a 1"#,
    );
    let save = "$LH --store job.toml snapshot create backup";
    workspace.run(save).expect(0);
    let restored = workspace.run(&format!(
        "$LH maintain; cp -a data monday; $LH put b 1; {save}; rm -r data; mv monday data
        {save}; $LH --store job.toml snapshot prune backup --keep 1"
    ));
    assert!(restored.expect(0).stderr.contains("--with-older"));
    assert_eq!(snapshots_with(&workspace, 2), 1);
}

#[test]
fn clone_of_hard_links_prunes_no_snapshot_of_its_original() {
    for (store, layer) in [("'data'", "$secret"), ("{ hot = 'data', cold = 'cold' }", "$app")] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "{layer}"; $LH init; $LH put a live; $LH maintain; $LH snapshot create backup.toml
            cp -al data clone; sed s/data/clone/ stack.toml > clone.toml; LEASEHOLD_STORE=clone.toml
            $LH put a test; $LH snapshot create backup.toml; $LH snapshot prune backup --keep 1"#
        ));
        assert_eq!(workspace.run("$LH snapshot list backup --json").expect(0).stdout.lines().count(), 2);
        workspace.run("$LH maintain; $LH check --repository backup.toml").expect(0);
    }
}

#[test]
fn prune_takes_no_count_for_a_name() {
    let workspace =
        workspace("$LH init data; $LH --store data put a 1; $LH --store data snapshot create backup");
    workspace.run("$LH --store data snapshot prune backup 7").expect_error(2, "--keep 7");
}
