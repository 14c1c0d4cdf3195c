//! Stores that have gone back in time, or have received the records of another store.

use crate::{second_generation::workspace, workspace::Workspace};

/// Returns the number of snapshots in `backup` that have `values`.
fn snapshots_with(workspace: &Workspace, values: u32) -> usize {
    let list = workspace.run("$LH snapshot list backup --json").expect(0).stdout;
    list.lines()
        .filter(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["values"] == values)
        .count()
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
fn replaced_primary_overwrites_nothing_in_the_replica() {
    let workspace = workspace(
        r#"for at in old new; do stack $at.toml "{ home = '$at', copies = ['replica'], wait-for-copies = true }"; done
        $LH --store old.toml log create jobs; $LH maintain old.toml; mkfifo input output
        $LH --store old.toml log append jobs --positions < input > output 2> errors & exec 7> input 8< output
        echo first >&7; read _ <&8
        $LH mirror restore new.toml --force 7>&-; echo new | $LH --store new.toml log append jobs
        echo old >&7; exec 7>&-; wait $! || true; $LH mirror restore trial replica"#,
    );
    assert_eq!(workspace.run("$LH --store trial log read jobs").stdout, "first\nnew\n");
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
fn unfinished_recovery_is_no_whole_store() {
    for (store, recover) in [
        ("{ home = 'data', copies = ['shared'] }", "mirror restore"),
        ("{ hot = 'data', cold = 'shared', min-idle = '0s', min-bytes = '1KiB' }", "tier recover"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; seq 999 | $LH put a -; seq 99999 | $LH put b -
            $LH --store data snapshot create backup || true; $LH maintain"#
        ));
        // The limit for the size of files stops the command at the second value.
        let stopped = workspace.run(&format!("trap '' XFSZ; ulimit -f 100; $LH {recover} new shared"));
        assert_ne!(stopped.code, 0);
        let warnings = workspace.run("$LH --store new snapshot create backup").stderr;
        assert!(
            warnings.contains("being restored") || warnings.contains("has not ended"),
            "{recover}: {warnings}"
        );
        workspace.run(&format!("$LH {recover} whole shared")).expect(0);
        assert!(!workspace.run("$LH --store whole snapshot create backup").stderr.contains("being restored"));
    }
}

#[test]
fn unfinished_recovery_hands_out_no_ids() {
    for (store, recover) in [
        ("{ home = 'data', copies = ['shared'] }", "mirror restore"),
        ("{ hot = 'data', cold = 'shared', min-idle = '0s', min-bytes = '1KiB' }", "tier recover"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; seq 999 | $LH put a -; seq 99999 | $LH put b -
            $LH ids allocate orders 1; $LH maintain"#
        ));
        let stopped = workspace.run(&format!("trap '' XFSZ; ulimit -f 100; $LH {recover} new shared"));
        assert_ne!(stopped.code, 0);
        for command in ["ids allocate orders 1", "incr n", "lock a -- true", "adopt", "check"] {
            let refused = workspace.run(&format!("$LH --store new {command}"));
            assert!(
                refused.code != 0 && refused.stderr.contains("has not ended"),
                "{command}: {}",
                refused.stderr
            );
        }
        workspace.run(&format!("$LH {recover} whole shared; $LH --store whole incr n")).expect(0);
    }
}

#[test]
fn store_that_a_timer_has_created_is_marked_by_a_restore() {
    let workspace = workspace(
        "for key in a b c; do $LH --store data put $key 1; done; seq 99999 | $LH --store data put d -
        $LH --store data snapshot create backup; $LH --store new put health 1",
    );
    workspace.run("trap '' XFSZ; ulimit -f 100; $LH --store new snapshot restore backup").expect(2);
    assert!(workspace.run("$LH --store new check").expect(4).stderr.contains("has not ended"));
    workspace.run("$LH --store new snapshot restore backup; $LH --store new check").expect(0);
}

#[test]
fn restore_of_only_a_log_raises_ids() {
    let workspace = workspace(
        "stack stack.toml \"'data'\"; echo 1 | $LH log append jobs; $LH ids allocate a 10; $LH snapshot create backup
        $LH --store new snapshot restore backup --prefix _cluster/logs/jobs/",
    );
    assert!(!workspace.run("$LH --store new ids allocate a 10").expect(0).stdout.starts_with("a:0-"));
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
fn unfinished_restore_is_found_from_a_namespace() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$app"; $LH put a 1; $LH --store data put _snapshots/restoring '' --force"#,
    );
    assert!(workspace.run("$LH check").expect(4).stderr.contains("has not ended"));
    assert!(workspace.run("$LH snapshot create backup").expect(4).stderr.contains("being restored"));
}

#[test]
fn adopt_fails_while_a_group_would_skip_new_messages() {
    let workspace = workspace(
        r#"mirror="{ home = 'data', copies = ['replica'] }"; stack stack.toml "$mirror" "$secret"; stack plain.toml "$mirror"
        consume() { $LH log consume jobs --group g --until-empty -- true; }
        $LH put a 1; seq 2 | $LH log append jobs; consume; $LH maintain
        mv replica away; seq 3 | $LH log append jobs; mv away replica; consume; rm -r data
        $LH mirror restore plain.toml --skip-ids 0 || true"#,
    );
    assert!(workspace.run("$LH adopt").expect(4).stderr.contains("log repair NAME --cut"));
    assert!(workspace.run("$LH log repair jobs --cut").expect(4).stderr.contains("moved back: g"));
    workspace.run("$LH adopt; $LH check --read").expect(0);
}

#[test]
fn store_whose_route_change_was_interrupted_gives_no_ids() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = 'hot/**', url = 'old' }, { url = 'new' }]"
        seq 99999 | $LH --store old put a -; $LH --store old ids allocate s 1"#,
    );
    workspace.run("trap '' XFSZ; ulimit -f 100; $LH routes change old stack.toml").expect(2);
    for command in ["ids allocate s 1", "incr n", "put b 1 --if-absent"] {
        assert!(
            workspace.run(&format!("$LH --store old {command}")).expect(2).stderr.contains("has not ended")
        );
    }
    assert!(workspace.run("$LH --store old put c 1").expect(0).stderr.contains("has not ended"));
    workspace.run("$LH routes change old stack.toml; $LH ids allocate s 1; $LH get c").expect(0);
}

#[test]
fn range_of_a_detached_clone_is_foreign_in_its_original() {
    for margin in [0, 5] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; $LH init; $LH ids allocate a 10; $LH maintain; cp -a data clone
            $LH detach clone --skip-ids {margin}; $LH ids allocate a 100
            $LH ids release a "$($LH --store clone ids allocate a 10)""#
        ));
        assert!(workspace.run("$LH ids allocate a 10").stdout.starts_with("a:110-"), "{margin}");
    }
}

#[test]
fn key_in_the_wrong_partition_fails_a_copy() {
    let workspace = workspace(
        r#"stack stack.toml "{ partitions = ['one', 'two'] }"; $LH put a 1
        for name in one two; do $LH --store $name put stray 1; done"#,
    );
    for command in ["snapshot create backup", "migrate stack.toml new --offline"] {
        assert!(
            workspace.run(&format!("$LH {command}")).expect(4).stderr.contains("hides keys"),
            "{command}"
        );
    }
}

/// Defines `save`, a backup job without write access, for a store with the keys `a` and `b`.
const READ_ONLY_JOB: &str = r#"stack stack.toml "'data'"; stack job.toml "'data'" '{ read-only = {} }'
    echo '$LH --store job.toml snapshot create backup --name app $1 && $LH snapshot prune backup --keep 1' > save
    $LH put a 1; $LH put b 1; $LH maintain"#;

#[test]
fn read_only_job_takes_no_write_or_delete_for_a_rollback() {
    let workspace = workspace(&format!(
        "{READ_ONLY_JOB}; sh save; $LH put a 2; $LH put c 1; sh save; $LH put a 1; $LH del c; sh save"
    ));
    assert_eq!([2, 3].map(|values| snapshots_with(&workspace, values)), [1, 0]);
}

#[test]
fn margin_that_leaves_no_ids_is_refused() {
    let workspace = workspace(r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup"#);
    for command in ["snapshot restore backup", "adopt", "mirror run --accept-older-home", "node recover a"] {
        let refused = workspace.run(&format!("$LH {command} --skip-ids {}", u64::MAX));
        assert!(refused.expect(2).stderr.contains("too few ids"), "{command}");
    }
    workspace.run(&format!("$LH adopt --skip-ids {} && $LH ids allocate a 1", 1_u64 << 62)).expect(0);
}
