//! Stores that were renamed, moved or recovered, or whose records are at another level of layers.

use crate::workspace::{ENCRYPTED, Workspace};

/// Defines `stack FILE STORE LAYER`, and the layers `$app`, `$lz4` and `$secret`.
pub(crate) const STACKS: &str = r#"
stack() { printf 'store = %s\nlayer = [%s]' "$2" "$3" > $1; }
(umask 077; printf %064d 1 > key); secret='{ encrypt = { keys = [{ id = "1", file = "key" }] } }'
app='{ namespace = { name = "app" } }' lz4='{ compress = { codec = "lz4" } }'
$LH init backup; $LH init blocks
"#;

pub(crate) fn workspace(script: &str) -> Workspace {
    Workspace::new(&format!("{STACKS}{script}"))
}

#[test]
fn moved_or_recovered_store_is_no_clone() {
    for (store, command) in [
        ("{ home = 'data', copies = ['replica'] }", "rm -r data; $LH mirror restore"),
        ("{ hot = 'data', cold = 'cold' }", "cp -a data new; rm -r data; $LH tier recover"),
        ("{ hot = 'data', cold = 'cold' }", "$LH tier move --from data"),
        ("[{ keys = 'a', url = 'one' }, { url = 'data' }]", "$LH routes change old.toml stack.toml"),
        ("'data'", "$LH migrate data new --offline"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$secret"; $LH put a 1; $LH maintain; $LH snapshot create backup
            cp stack.toml old.toml; sed -i s/data/new/ stack.toml; {command}"#
        ));
        let timers = workspace.run("$LH maintain; $LH snapshot create backup; $LH check --repository backup");
        assert!(!timers.expect(0).stderr.contains("clone"), "{command}");
    }
}

#[test]
fn encrypted_store_that_migrated_by_url_has_clones() {
    let workspace = workspace(
        r#"for name in stack new clone blocks; do stack $name.toml "'$name'" "$secret"; done
        $LH put a 1; $LH log create jobs --block-store blocks.toml; $LH migrate stack new --offline
        $LH adopt new.toml --force; $LH maintain new.toml; $LH --store new.toml log delete jobs
        cp -a new clone"#,
    );
    let create = "$LH --store clone.toml snapshot create backup --json";
    assert_eq!(workspace.run(create).expect(0).json()["is_of_a_copy"], true);
    workspace.run("$LH detach clone.toml").expect(0);
    assert_eq!(workspace.run(create).expect(0).json()["is_of_a_copy"], false);
}

#[test]
fn snapshot_of_stubs_in_a_namespace_is_incomplete() {
    let workspace = workspace(
        r#"stack app.toml "'data'" "$app"
        stack stack.toml "{ hot = 'app.toml', cold = 'cold', min-idle = '0s', min-bytes = '64B' }"
        seq 100 | $LH put a -; $LH --store data put b 1; $LH --store data snapshot create backup; $LH maintain"#,
    );
    assert!(
        workspace.run("$LH --store data snapshot create backup").expect(4).stderr.contains("1 unreadable")
    );
}

#[test]
fn namespace_of_an_underlying_store_is_not_whole() {
    let workspace = workspace(
        r#"stack old.toml "'data'" "$app"; stack stack.toml "[{ keys = 'app/a', url = 'one' }, { url = 'data' }]" "$app"
        $LH put a 1; $LH put b 2"#,
    );
    for command in ["check old.toml", "migrate old.toml new --offline"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "use the stack file");
    }
}

#[test]
fn command_without_compress_moves_and_cuts_nothing() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$lz4"; stack one.toml "'one'" "$lz4"
        stack new.toml "[{ keys = 'a', url = 'one.toml' }, { url = 'two' }]"
        yes | head -n 5000 > lines; $LH put a @lines; $LH log append jobs < lines"#,
    );
    for command in ["routes change data new.toml", "--store data log repair jobs --cut"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "layer compress");
    }
    workspace.run("$LH log read jobs | cmp - lines; $LH routes change stack.toml new.toml").expect(0);
}

#[test]
fn snapshot_below_verify_may_need_the_old_key() {
    let workspace = workspace(&format!(
        r"{ENCRYPTED}; encrypted old.toml fs:data 1; encrypted stack.toml fs:data 2 1
        sed -i 's/layer = \[/&{{ verify = {{}} }}, /' *.toml
        $LH --store old.toml put a 1; $LH --store data snapshot create backup"
    ));
    assert!(workspace.run("$LH rekey backup").expect(1).stdout.contains("needed by snapshots"));
}

#[test]
fn adoption_of_blocks_repeats_no_id() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; $LH log create jobs --block-store blocks; cp -a data monday"#,
    );
    let allocate = || workspace.run("$LH ids allocate orders 5 > range; cut -d: -f2 range").expect(0).stdout;
    let used = allocate();
    workspace.run("rm -r data; mv monday data; $LH log repair jobs --adopt").expect(0);
    assert_ne!(allocate(), used);
}

#[test]
fn recovery_of_tiers_reports_a_log_with_an_old_root() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '2KiB' }"; $LH init
        day() { seq 1000 | $LH log append jobs; $LH maintain; }
        day; cp -a data monday; day; rm -r data; mv monday data"#,
    );
    assert!(workspace.run("$LH tier recover").expect(4).stderr.contains("log repair"));
    workspace.run("$LH log repair jobs --cut; $LH check --read").expect(0);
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
fn snapshot_reads_no_replica_in_place_of_its_primary() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'], failover-reads = true }"
        $LH put a 1; $LH maintain; rm -r data; $LH get a"#,
    );
    workspace.run("$LH snapshot create backup").expect(4);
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
fn restored_store_refuses_a_restore_without_its_layer() {
    let workspace = workspace(
        r#"$LH --store data put a 1; $LH --store data snapshot create backup
        stack stack.toml "'new'" "$secret"; $LH snapshot restore backup; $LH del a"#,
    );
    workspace.run("$LH --store new snapshot restore backup").expect_error(2, "the layer encrypt");
}

#[test]
fn new_regions_hide_no_existing_key() {
    let workspace = workspace(
        r#"stack stack.toml "{ region = 'eu', regions = [{ name = 'us', url = 'us', keys = 'a' }, { name = 'eu', url = 'eu' }] }"
        $LH --store eu put a 1; $LH --store eu put b 2"#,
    );
    workspace.run("$LH init").expect_error(2, "would hide keys");
    assert_eq!(workspace.run("$LH --store eu del a; $LH get b").stdout, "2");
}

#[test]
fn restored_log_that_has_changed_is_not_equal() {
    for change in [
        "$LH log trim jobs --before 200 --force",
        "echo test | $LH log append jobs",
        "find new -type f -path '*segments*' -delete",
        "find new -type f -path '*segments*' -exec truncate -s 100 {} +",
    ] {
        let workspace = workspace(
            r#"$LH init data; seq 300 | $LH --store data log append jobs; $LH --store data snapshot create backup
            stack stack.toml "'new'"; $LH snapshot restore backup; $LH snapshot restore backup"#,
        );
        workspace.run(change).expect(0);
        assert!(
            workspace.run("$LH snapshot restore backup").expect(1).stderr.contains("were kept"),
            "{change}"
        );
    }
}

#[test]
fn recovery_writes_no_floor_for_a_tenant_with_another_key() {
    for (layer, command) in [("", "snapshot restore backup"), ("$secret", "adopt")] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layer}"; stack app.toml "'data'" "$app, $secret"; sed -i 's/"1"/"2"/' app.toml
            $LH put a 1; $LH snapshot create backup; $LH --store app.toml lock job -- true; $LH {command}"#
        ));
        workspace.run("$LH --store app.toml ids allocate orders 1").expect(0);
    }
}

#[test]
fn saved_namespace_with_a_second_partition_is_no_clone() {
    for layers in ["$app", "$app, $secret"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layers}"; $LH put a 1; $LH maintain; $LH snapshot create backup
            stack stack.toml "{{ partitions = ['data', 'two'] }}" "{layers}"; $LH init"#
        ));
        workspace.run("$LH check --repository backup; $LH snapshot create backup; $LH maintain").expect(0);
    }
}

#[test]
fn encrypted_store_with_blocks_can_be_combined() {
    for store in [
        "{ partitions = ['data', 'two'] }",
        "{ home = 'data', copies = ['two'] }",
        "{ hot = 'data', cold = 'two' }",
    ] {
        let workspace = workspace(&format!(
            r#"stack blocks.toml "'blocks'" "$secret"; stack stack.toml "'data'" "$secret"
            $LH log create jobs --block-store blocks.toml; seq 3 | $LH log append jobs; $LH maintain
            stack stack.toml "{store}" "$secret""#
        ));
        workspace.run("$LH init; $LH log repair jobs --adopt; $LH maintain; $LH check --read").expect(0);
    }
}

#[test]
fn restore_raises_the_first_ids_of_a_known_namespace() {
    for trace in ["echo 1 | $LH log append jobs", "$LH init other; $LH put a 1; $LH snapshot create other"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "$app"; {trace}; $LH --store data snapshot create backup
            rm -r data; $LH --store data snapshot restore backup"#
        ));
        assert!(!workspace.run("$LH ids allocate orders 5").expect(0).stdout.contains(":0-5:"), "{trace}");
    }
}

#[test]
fn interrupted_detach_has_raised_the_ids() {
    for store in ["'data'", "{ hot = 'data', cold = 'cold' }", "{ home = 'data', copies = ['replica'] }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$secret"; $LH put a 1; $LH maintain; cp -a data clone; sed -i s/data/clone/ stack.toml"#
        ));
        // The command ends when it cannot print its result.
        workspace.run(r#"! $LH detach --json > /dev/full; sed -i "1c store = 'clone'" stack.toml"#).expect(0);
        assert!(!workspace.run("$LH ids allocate orders 5").expect(0).stdout.contains(":0-5:"), "{store}");
    }
}

#[test]
fn check_reports_an_outdated_tiered_repository() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; stack tiers.toml "{ hot = 'hot', cold = 'cold' }"; $LH init tiers.toml
        $LH maintain tiers.toml; cp -a hot old; $LH maintain tiers.toml; rm -r hot; mv old hot"#,
    );
    assert!(workspace.run("$LH check --repository tiers.toml").expect(4).stderr.contains("old copy"));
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
fn detached_namespace_of_an_adopted_store_is_no_clone() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold' }" "$app"; $LH put a 1; $LH maintain; $LH adopt
        cp -a data clone; sed -i s/data/clone/ stack.toml; $LH detach; stack stack.toml "'clone'" "$app""#,
    );
    workspace.run("$LH check").expect(0);
}

#[test]
fn namespace_works_after_a_migration_by_url() {
    let workspace = workspace(r#"stack stack.toml "'data'" "$app"; $LH put a 1; $LH maintain"#);
    workspace
        .run("$LH migrate data new --offline; sed -i s/data/new/ stack.toml; $LH maintain; $LH check")
        .expect(0);
}

#[test]
fn empty_replica_can_be_detached() {
    let workspace = workspace(r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init"#);
    workspace.run("$LH detach replica --force").expect(0);
}

#[test]
fn migration_can_be_cancelled_after_a_snapshot() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH init new
        stack moving.toml "{ old = 'data', new = 'new' }"; $LH init moving.toml
        $LH --store moving.toml snapshot create backup"#,
    );
    workspace.run("$LH migrate data new --release; $LH put a 2; $LH snapshot create backup").expect(0);
    workspace.run("$LH check --repository backup").expect(0);
}

#[test]
fn adoption_of_an_older_route_reports_a_group_ahead() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = '_cluster/logs/*/*/groups/**', url = 'groups' }, { url = 'data' }]"
        consume="$LH log consume jobs --group g --until-empty -- cat"; $LH init; echo 1 | $LH log append jobs
        $LH maintain; cp -a data old; seq 5 | $LH log append jobs; $consume; $LH maintain; rm -r data; mv old data"#,
    );
    assert!(workspace.run("$LH adopt --accept-older --force").expect(4).stderr.contains("not whole: jobs"));
    let consume = "$LH log repair jobs --cut || echo new | $LH log append jobs
        $LH log consume jobs --group g --until-empty -- cat";
    assert!(workspace.run(consume).expect(0).stdout.contains("new"));
}

#[test]
fn copies_of_a_route_with_hidden_keys_fail() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = 'a', url = 'one' }, { url = 'data' }]"; $LH put b 1; $LH --store data put a 1"#,
    );
    for command in ["snapshot create backup", "migrate stack.toml new --offline"] {
        assert!(workspace.run(&format!("$LH {command}")).expect(4).stderr.contains("hides keys"));
        let skipped = workspace.run(&format!("$LH {command} --skip-foreign")).expect(0);
        assert!(skipped.stderr.contains("hides keys"));
    }
}

#[test]
fn recovery_writes_no_empty_slot_into_a_log() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; seq 3 | $LH log append jobs
        $LH maintain; cp -a data old; seq 5 | $LH log append jobs; $LH log resize jobs 2; $LH maintain
        rm -r data; mv old data; $LH adopt --accept-older; seq 3 | $LH log append jobs"#,
    );
    workspace.run("$LH mirror recover --since 1h").expect(4);
    workspace.run("echo 4 | $LH log append jobs").expect(0);
}

#[test]
fn tiers_below_verify_are_recovered() {
    for layer in ["{ atomic = {} }", "$secret"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ hot = 'hot', cold = 'cold', min-idle = '0s' }}" "{layer}, {{ verify = {{}} }}"
            seq 99999 | $LH put a -; $LH maintain; rm -r hot"#
        ));
        workspace.run("$LH tier recover").expect(0);
    }
}

#[test]
fn recovery_without_the_key_above_atomic_writes_no_plain_ids() {
    let workspace = workspace(
        r#"atomic='{ atomic = {} }' tiers="hot = 'hot', cold = 'cold', min-idle = '0s'"
        stack stack.toml "{ $tiers }" "$atomic, $secret"; stack job.toml "{ $tiers }" "$atomic"
        seq 99999 | $LH put a -; $LH maintain; rm -r hot"#,
    );
    assert!(workspace.run("$LH tier recover job.toml").expect(0).stderr.contains("other layers"));
    workspace.run("$LH ids allocate orders 1").expect(0);
}

#[test]
fn cold_store_that_delays_writes_loses_no_value() {
    let workspace = workspace(
        r#"stack cold.toml "'cold'" "{ batch = { mode = 'write-behind' } }"
        stack stack.toml "{ hot = 'hot', cold = 'cold.toml', min-idle = '0s' }"
        for name in $(seq 20); do seq 50000 | $LH put $name -; done"#,
    );
    workspace.run("trap '' XFSZ; ulimit -f 100; $LH tier run").expect(4);
    workspace.run("$LH tier run; $LH check --read").expect(0);
}

#[test]
fn adoption_of_an_original_says_so() {
    let outcome = workspace("$LH --store data put a 1; ln -s data staging").run("$LH adopt staging");
    assert!(outcome.expect(0).stderr.contains("not known to be a clone"));
}

#[test]
fn del_in_a_cold_store_is_refused() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'hot', cold = 'cold', min-idle = '0s' }"; seq 99999 | $LH put a -; $LH maintain"#,
    );
    for keys in ["-r a", "$($LH --store cold ls a/)"] {
        workspace.run(&format!("$LH --store cold del {keys}")).expect_error(2, "the cold store");
    }
}

#[test]
fn replicas_of_two_restores_are_not_called_the_same_store() {
    let workspace = workspace(&format!(
        r#"{MIRROR}; mirror stack.toml data "'one', 'two'"; $LH init; $LH put a 1; $LH maintain
        mirror stack.toml data "'one'"; $LH mirror set-copies stack.toml; $LH maintain; rm -r data
        mirror stack.toml second "'two'"; $LH mirror restore stack.toml; mirror stack.toml third "'two', 'one'""#
    ));
    workspace.run("$LH mirror restore stack.toml").expect_error(2, "follow different primaries");
}

#[test]
fn mirror_restore_raises_ids_before_programs_can_start() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH ids allocate orders 5
        $LH maintain; rm -r data; sed -i s/data/new/ stack.toml"#,
    );
    let output = workspace.run("$LH mirror restore stack.toml 2>&1").expect(0).stdout;
    assert!(output.find("raised all sequences").unwrap() < output.find("\nrestored ").unwrap(), "{output}");
}

/// Defines `mirror FILE PRIMARY REPLICAS`.
const MIRROR: &str = r#"mirror() { stack $1 "{ home = '$2', copies = [$3] }"; }"#;

#[test]
fn mirror_restore_looks_for_the_primary_of_each_replica() {
    let workspace = workspace(&format!(
        r#"{MIRROR}; mirror stack.toml live "'one', 'two'"; $LH init; $LH put a 1; $LH maintain
        mv live renamed; sed -i s/live/renamed/ stack.toml; mv one away; ! $LH maintain; mv away one
        mirror stack.toml new "'one', 'two'""#
    ));
    workspace.run("$LH mirror restore stack.toml").expect_error(2, "still exists");
}

#[test]
fn mirror_restore_keeps_the_mark_of_an_unfinished_restore() {
    let workspace = workspace(&format!(
        r#"{MIRROR}; mirror stack.toml live "'one'"; $LH init; $LH put a 1
        $LH put _snapshots/restoring '' --force; $LH mirror run stack.toml
        rm -r live; mirror stack.toml new "'one'"; $LH mirror restore stack.toml"#
    ));
    assert!(workspace.run("$LH snapshot create backup").expect(4).stderr.contains("being restored"));
}

#[test]
fn prune_takes_no_count_for_a_name() {
    let workspace = workspace("$LH --store data put a 1; $LH --store data snapshot create backup");
    workspace.run("$LH --store data snapshot prune backup 7").expect_error(2, "--keep 7");
}

#[test]
fn restore_through_atomic_leaves_no_marker_for_the_next_one() {
    for layers in ["{ atomic = {} }", "$secret, { atomic = {} }", "{ atomic = {} }, $app"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['replica'] }}" "{layers}"
            $LH --store old put a 1; $LH --store old snapshot create backup
            $LH snapshot restore backup; $LH maintain; rm -r data"#
        ));
        workspace
            .run("$LH mirror restore; $LH snapshot create backup; $LH check --read --repository backup")
            .expect(0);
    }
}
