//! Commands that read from, or rely on, a store that lacks later writes.

use crate::{second_generation::workspace, workspace::Workspace};

/// Returns regions of which that of `stack.toml` has missed the write of `new` to `keys`.
///
/// The repository `backup` has the state before, in which the key `a` is `old`.
fn lagging_region(layer: &str, keys: &str) -> Workspace {
    workspace(&format!(
        r#"regions="[{{ name = 'us', url = 'us', keys = 'a' }}, {{ name = 'eu', url = 'eu' }}]"
        for at in eu us; do stack $at.toml "{{ region = '$at', write-anywhere = 'm/*', regions = $regions }}" "{layer}"; done
        cp eu.toml stack.toml; $LH put a old; $LH maintain; $LH snapshot create backup
        mv eu away; for key in {keys}; do $LH --store us.toml put $key new; done; mv away eu"#
    ))
}

#[test]
fn snapshot_in_a_lagging_region_has_the_last_writes() {
    let workspace = lagging_region("", "a m/1");
    workspace.run("$LH snapshot create backup; $LH --store trial snapshot restore backup").expect(0);
    assert_eq!(workspace.run("$LH --store trial get a; $LH --store trial get m/1").stdout, "newnew");
}

#[test]
fn restore_and_import_in_a_lagging_region_replace_values() {
    for command in ["snapshot restore backup", "import files"] {
        let workspace = lagging_region("", "a");
        assert!(workspace.run("$LH export files").expect(0).stderr.contains("outdated replicas"));
        workspace.run(&format!("$LH {command} --replace")).expect(0);
        assert_eq!(workspace.run("$LH --store us.toml get a").stdout, "old");
    }
}

#[test]
fn rekey_in_a_lagging_region_finds_the_last_writes() {
    let rotate = r#"(umask 077; printf %064d 2 > next); sed -i 's/keys = \[/&{ id = "2", file = "next" }, /' stack.toml"#;
    assert!(
        lagging_region("$secret", "m/1")
            .run(&format!("{rotate}; $LH rekey"))
            .expect(4)
            .stderr
            .contains("m/1")
    );
}

#[test]
fn change_of_routes_moves_the_keys_of_a_lagging_region() {
    let workspace = lagging_region("", "a m/1");
    let route = r#"echo "store = [{ keys = ['a', 'm/*'], url = 'one' }, { url = 'eu.toml' }]" > route.toml"#;
    for (old, new) in [("eu.toml", "route.toml"), ("route.toml", "eu.toml")] {
        workspace.run(&format!("{route}; $LH routes change {old} {new}")).expect(0);
        assert_eq!(
            workspace.run(&format!("$LH --store {new} get a; $LH --store {new} get m/1")).stdout,
            "newnew"
        );
    }
}

#[test]
fn store_inside_of_an_underlying_store_is_not_whole() {
    let mirror = "{ home = 'data', copies = ['replica'] }";
    for (store, layer, timer, code) in
        [(mirror, "", "data", 2), (mirror, "$secret", "timer.toml", 2), ("'data'", "$app", "data", 4)]
    {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "{layer}"; stack timer.toml "'data'" "{layer}"
            stack route.toml "[{{ keys = 'a', url = 'one' }}, {{ url = 'stack.toml' }}]"
            $LH put a 1; $LH put b 2; $LH --store {timer} snapshot create backup; $LH routes change stack.toml route.toml"#
        ));
        workspace.run(&format!("$LH --store {timer} snapshot create backup")).expect(code);
    }
}

#[test]
fn primary_of_a_migrated_mirror_accepts_no_write() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH migrate stack.toml new --offline"#,
    );
    for command in ["put a 2", "snapshot create backup"] {
        workspace.run(&format!("$LH --store data {command}")).expect_error(2, "old store of a migration");
    }
    workspace.run("$LH migrate stack.toml --release; $LH --store data put a 2").expect(0);
}

#[test]
fn check_finds_a_lagging_replica_of_the_repository() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack backup.toml "{ home = 'backup', copies = ['replica'] }"
        $LH put a 1; $LH init backup.toml; $LH maintain backup.toml
        mv replica away; $LH snapshot create backup.toml; mv away replica"#,
    );
    assert!(
        workspace.run("$LH check --repository backup.toml").expect(4).stderr.contains("A replica differs")
    );
    workspace.run("$LH maintain backup.toml; $LH check --repository backup.toml").expect(0);
}

#[test]
fn migrated_repository_is_reported_and_still_restores() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH migrate backup new --offline"#,
    );
    assert!(workspace.run("$LH check --repository backup").expect(4).stderr.contains("was migrated"));
    assert!(
        workspace.run("$LH --store trial snapshot restore backup").expect(0).stderr.contains("was migrated")
    );
    workspace.run("$LH check --repository new").expect(0);
}

#[test]
fn restore_of_a_migrated_mirror_fails_and_can_be_released() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH maintain
        $LH migrate stack.toml new --offline; rm -r data new"#,
    );
    assert!(workspace.run("$LH mirror restore restored replica").expect(4).stderr.contains("was migrated"));
    workspace.run("$LH migrate restored --release; $LH --store restored put a 2").expect(0);
}

#[test]
fn change_of_routes_from_an_empty_store_is_refused() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = 'a', url = 'one' }, { url = 'two' }]"; $LH --store data put a 1; $LH init typo"#,
    );
    workspace.run("$LH routes change typo stack.toml").expect_error(2, "has no keys");
    workspace.run("$LH routes change data stack.toml; $LH get a").expect(0);
}

#[test]
fn trial_restore_is_whole_and_receives_replicas() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH maintain
        stack next.toml "{ home = 'trial', copies = ['second'] }"; $LH mirror restore trial replica"#,
    );
    workspace.run("$LH check trial --read; $LH maintain trial").expect(0);
    workspace.run("$LH mirror set-copies next.toml; $LH maintain next.toml").expect(0);
}

#[test]
fn replica_takes_no_blocks_from_its_primary() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init
        $LH log create jobs --block-store blocks; $LH maintain"#,
    );
    workspace.run("$LH --store replica log repair jobs --adopt").expect_error(2, "copy 1 of a mirror");
    workspace.run("$LH maintain").expect(0);
}

#[test]
fn plain_blocks_of_an_encrypted_log_are_reported_and_migrated() {
    let workspace = workspace(
        r#"stack stack.toml "'new'" "$secret"; stack sealed.toml "'sealed'" "$secret"; export LEASEHOLD_STORE=data
        $LH init; $LH log create jobs --block-store blocks; seq 3 | $LH log append jobs; $LH maintain
        $LH migrate data stack.toml --offline"#,
    );
    assert!(workspace.run("$LH log repair jobs --adopt").expect(0).stderr.contains("does not"));
    assert!(workspace.run("$LH check").expect(1).stderr.contains("is encrypted, but"));
    workspace.run("$LH migrate blocks sealed.toml --offline").expect(0);
    assert!(workspace.run("$LH check").expect(4).stderr.contains("old store of a migration"));
    workspace.run("$LH log repair jobs --replace blocks sealed.toml; $LH check --read").expect(0);
}

#[test]
fn released_store_deletes_no_block_of_the_new_one() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; $LH log create jobs --block-store blocks
        seq 3 | $LH log append jobs; $LH maintain"#,
    );
    let migrated = workspace.run("$LH migrate data new --offline; $LH migrate data --release").expect(0);
    assert!(migrated.stderr.contains("--adopt"), "{migrated:?}");
    workspace.run("$LH log delete jobs --force").expect_error(2, "another clone");
    assert_eq!(workspace.run("$LH --store new log read jobs").stdout, "1\n2\n3\n");
    workspace.run("$LH log repair jobs --adopt; $LH log delete jobs --force").expect(0);
}

#[test]
#[cfg(target_os = "linux")]
fn check_warns_of_a_sync_or_tier_run_in_the_future() {
    let Some(library) = crate::faketime::faketime_library() else { return };
    for store in ["{ home = 'data', copies = ['replica'] }", "{ hot = 'data', cold = 'cold' }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH put a 1; LD_PRELOAD={library:?} FAKETIME=+400d $LH maintain"#
        ));
        assert!(workspace.run("$LH check").expect(1).stderr.contains("in the future"), "{store}");
        workspace.run("$LH maintain; $LH check").expect(0);
    }
}

#[test]
fn restore_into_another_saved_store_warns() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH init other-backup
        $LH init other; $LH --store other put b 1; $LH --store other snapshot create other-backup"#,
    );
    assert!(!workspace.run("$LH snapshot restore backup").expect(0).stderr.contains("warning"));
    assert!(workspace.run("$LH snapshot restore other-backup").expect(0).stderr.contains("is not of"));
}

#[test]
#[cfg(target_os = "linux")]
fn check_follows_the_order_of_snapshots_and_not_their_times() {
    let Some(library) = crate::faketime::faketime_library() else { return };
    let workspace = workspace(&format!(
        r#"stack stack.toml "'data'"; $LH put a old; LD_PRELOAD={library:?} FAKETIME=+400d $LH snapshot create backup"#
    ));
    assert!(workspace.run("$LH check --repository backup").expect(1).stderr.contains("in the future"));
    let lose_data =
        r#"$LH put a new; $LH snapshot create backup > new; rm -r backup/*/data%/"$(cut -d' ' -f1 new)%""#;
    workspace.run(lose_data).expect(0);
    assert!(workspace.run("$LH check --repository backup").expect(4).stderr.contains("cannot restore"));
}

#[test]
#[cfg(target_os = "linux")]
fn only_a_regular_sync_empties_the_trash() {
    let Some(library) = crate::faketime::faketime_library() else { return };
    let later = format!("export LD_PRELOAD={library:?} FAKETIME=+10d NO_FAKE_STAT=1");
    for command in [
        "rm -r data; $LH mirror restore",
        r#"sed -i "s/'replica'/&, 'second'/" stack.toml; $LH mirror set-copies"#,
        "rm -r data; mv old data; $LH adopt --accept-older",
        "rm -r data; mv old data; $LH mirror run --accept-older-home",
    ] {
        let workspace = workspace(
            r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH put lost 1; $LH maintain
            rm data/lost; cp -a data old; $LH maintain --grace 30d"#,
        );
        let is_kept_after = |command: &str| {
            workspace.run(&format!("{later}; {command}")).expect(0);
            workspace.run("$LH mirror kept").stdout.contains("lost")
        };
        assert!(is_kept_after(command), "{command}");
        assert!(!is_kept_after("$LH maintain"), "{command}");
    }
}

#[test]
fn store_with_only_the_records_of_jobs_is_not_migrated() {
    let workspace = workspace("$LH init typo; $LH --store typo snapshot create backup; $LH maintain typo");
    workspace.run("$LH migrate typo new --offline").expect_error(2, "has no keys");
}

#[test]
fn restore_over_the_cold_segments_of_a_log_needs_a_repair() {
    for resize in ["true", "$LH log resize jobs 2"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '2KiB' }}"
            seq 3000 | $LH log append jobs; $LH maintain; $LH snapshot create backup
            {resize}; seq 3001 6000 | $LH log append jobs; $LH maintain; rm -r data"#
        ));
        assert!(workspace.run("$LH tier recover trial cold").expect(0).stderr.contains("cannot be used"));
        assert!(workspace.run("$LH tier recover").expect(0).stderr.contains("cannot be used"));
        assert!(workspace.run("$LH snapshot restore backup").expect(4).stderr.contains("not whole: jobs"));
        workspace.run(&format!("{resize}; $LH log repair jobs --cut; seq 6000 > all")).expect(0);
        workspace.run("$LH log read jobs | sort -n | cmp - all").expect(0);
    }
}

#[test]
fn store_restored_in_place_is_neither_rewritten_nor_moved() {
    for store in [
        "{ hot = 'data', cold = 'other' }",
        "{ home = 'data', copies = ['other'] }",
        "{ partitions = ['other', 'data'] }",
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$secret"; stack new.toml "'new'" "$secret"; $LH init
            stack route.toml "[{{ keys = 'b', url = 'new' }}, {{ url = 'rest' }}]" "$secret"
            write() {{ for key in $(seq 8); do $LH put $key $1; done; $LH maintain; }}
            write old; cp -a data monday; write new; cp -a monday/. data"#
        ));
        for command in
            ["rekey", "migrate stack.toml new.toml --offline", "routes change stack.toml route.toml"]
        {
            let refused = workspace.run(&format!("$LH {command}"));
            assert!(refused.code == 2 && refused.stderr.contains(" old"), "{store}: {refused:?}");
        }
    }
}

#[test]
fn released_store_repeats_no_id_of_its_migration() {
    for release in [
        "$LH migrate old new --offline; $LH migrate old --release",
        "$LH migrate old --release --new-store-lost",
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ old = 'old', new = 'new' }}"; $LH init old; $LH --store old ids allocate s 10
            $LH init; $LH ids allocate s 10; {release}"#
        ));
        let ids = workspace.run("$LH --store old ids allocate s 10").expect(0).stdout;
        assert!(!ids.contains(":10-20"), "{ids}");
    }
}

#[test]
fn accepted_older_primary_needs_no_further_step() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a old; $LH maintain; cp -a data monday
        $LH put a new; $LH maintain; rm -r data; mv monday data"#,
    );
    workspace.run("$LH adopt --accept-older; $LH maintain; $LH check --read").expect(0);
    assert!(workspace.run("$LH mirror kept").expect(0).stdout.contains(" a"));
}

#[test]
fn primary_with_changed_routes_is_not_taken_for_lost() {
    let workspace = workspace(
        r#"for name in one two; do stack $name.toml "[{ keys = 'a', url = '$name' }, { url = 'data' }]"; done
        stack stack.toml "{ home = 'one.toml', copies = ['replica'] }"; sed s/one.toml/trial/ stack.toml > trial.toml
        $LH put a 1; $LH maintain; $LH routes change one.toml two.toml"#,
    );
    workspace.run("$LH mirror restore trial.toml").expect_error(2, "still exists");
}

#[test]
fn accepted_older_primary_fails_if_its_replica_is_incomplete() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a old; $LH maintain; cp -a data monday
        $LH put a new; $LH maintain; rm -r data; mv monday data; touch data/x%zz"#,
    );
    assert!(workspace.run("$LH adopt --accept-older").expect(4).stderr.contains("not complete"));
}

#[test]
fn slots_below_the_segments_do_not_count_as_recovered() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; echo 1 | $LH log append jobs
        $LH maintain; cp -a data monday; echo 2 | $LH log append jobs; $LH mirror run
        rm -r data; mv monday data; $LH adopt --accept-older; echo 3 | $LH log append jobs; $LH maintain"#,
    );
    assert!(workspace.run("$LH mirror recover --since 1h").stderr.contains("left out"));
    let newest = "$LH mirror recover --id $($LH mirror kept | grep /slots/ | tail -1 | cut -d' ' -f1)";
    workspace.run(newest).expect(4);
}

#[test]
fn restore_of_a_whole_store_makes_no_namespace_outdated() {
    let workspace = workspace(
        r#"stack app.toml "'data'" "$app"; stack stack.toml "{ home = 'app.toml', copies = ['replica'] }"
        $LH put a 1; $LH maintain; $LH --store data snapshot create backup; $LH put a 2; $LH maintain
        $LH --store data snapshot restore backup --replace"#,
    );
    assert_eq!(workspace.run("$LH maintain > report; $LH --store replica get a").expect(0).stdout, "1");
}

#[test]
fn cut_keeps_the_later_of_two_histories() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; echo 1 | $LH log append jobs; $LH maintain; cp -a data lost
        echo 2 | $LH --store lost log append jobs; $LH maintain lost; seq 3 4 | $LH log append jobs; $LH maintain
        key=$($LH --store lost ls --all | grep /segments/ | tail -1); $LH --store lost get $key | $LH put $key - --force"#,
    );
    workspace.run("$LH log repair jobs --cut").expect(4);
    assert_eq!(workspace.run("$LH log read jobs").expect(0).stdout, "1\n3\n4\n");
}

#[test]
fn snapshot_of_a_log_with_old_settings_is_incomplete() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; echo 1 | $LH log append jobs; key=_cluster/logs/jobs/settings
        $LH get $key > old; $LH log resize jobs 2; echo 2 | $LH log append jobs; $LH maintain
        $LH put $key @old --force"#,
    );
    workspace.run("$LH snapshot create backup").expect(4);
}

#[test]
fn tombstone_without_attributes_is_no_later_write() {
    let workspace = workspace(
        r#"mkdir live; stack live/app.toml "{ home = 'data', copies = ['replica'] }"
        export LEASEHOLD_STORE=live/app.toml; $LH put a 1; $LH put b 1; $LH maintain; $LH del b; $LH maintain
        cp -r live saved; rm -r live; mv saved live"#,
    );
    workspace.run("$LH adopt live/app.toml --force; $LH maintain live/app.toml").expect(0);
}

#[test]
fn removed_replica_returns_after_another_took_its_position() {
    let workspace = workspace(
        r#"copies() { stack stack.toml "{ home = 'data', copies = [$1] }"; }
        copies "'one', 'two'"; $LH put a 1; $LH maintain; copies "'two'"; $LH mirror set-copies; $LH put a 2
        copies "'one', 'two'""#,
    );
    let read = workspace.run("$LH mirror set-copies > plan; $LH --store one get a").expect(0);
    assert_eq!(read.stdout, "2");
}

#[test]
fn timer_on_an_old_hot_store_hinders_no_recovery() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '100B' }"; $LH init
        seq 10 | $LH log append jobs; $LH maintain; seq 11 20 | $LH log append jobs; cp -a hot old
        seq 21 900 | $LH log append jobs; $LH maintain; $LH maintain; rm -r hot; mv old hot"#,
    );
    workspace.run("$LH maintain").expect(4);
    workspace.run("$LH tier recover --dry-run").expect(0);
}

/// The directory and its values keep their inodes, as a backup can after the original was deleted.
#[test]
fn directory_with_the_same_inodes_is_born_later() {
    for layer in ["", "$secret"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layer}"; $LH put a 1; $LH snapshot create backup
            cp -a data/.leasehold saved; rm -r data/.leasehold; mv saved data/.leasehold"#
        ));
        assert!(workspace.run("$LH adopt -n").expect(0).stdout.contains("make the clone"));
    }
}

#[test]
fn former_url_of_a_route_starts_no_second_sequence() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = ['a, b', '_cluster/**'], url = 'fast' }, { url = 'data' }]"
        $LH --store data put a 1; $LH --store data ids allocate orders 5; $LH routes change data stack.toml"#,
    );
    assert!(
        workspace.run("$LH --store data ids allocate orders 5").expect(2).stderr.contains("another part")
    );
    workspace.run("$LH --store data lock job -- true; $LH --store fast ids allocate users 5").expect(0);
}

#[test]
fn adoption_of_blocks_raises_the_ids_of_an_old_image() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH log create jobs --block-store blocks; echo 1 | $LH log append jobs
        $LH maintain; cp -al data image; $LH ids allocate orders 5; echo 2 | $LH log append jobs; $LH maintain
        rm -r data/*; cp -al image/* data; $LH log repair jobs --adopt"#,
    );
    assert!(!workspace.run("$LH ids allocate orders 5").expect(0).stdout.starts_with("orders:0-"));
}

#[test]
fn sync_without_the_key_writes_no_plain_sequence() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }" "$secret"; head -1 stack.toml > timer.toml
        $LH put a 1; $LH maintain; cp -al data image; $LH ids allocate orders 5; $LH maintain
        rm -r data/*; cp -al image/* data; $LH mirror run timer.toml --accept-older-home"#,
    );
    workspace.run("$LH adopt; $LH ids allocate orders 5").expect(0);
}

#[test]
fn records_of_atomic_are_no_other_namespace() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }" "$app, { atomic = {} }"
        $LH put a 1; $LH maintain; rm -r data"#,
    );
    workspace.run("$LH mirror restore").expect(0);
}

#[test]
fn advice_after_a_lost_resize_returns_all_messages() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }"; $LH init
        seq 300 | $LH log append jobs; $LH maintain; cp -a hot old; seq 301 600 | $LH log append jobs
        $LH log resize jobs 2; seq 601 1900 | $LH log append jobs; $LH maintain; rm -r hot; mv old hot"#,
    );
    workspace.run("$LH tier recover").expect(4);
    assert!(workspace.run("$LH log repair jobs --cut").expect(4).stderr.contains("had lost a resize"));
    workspace.run("$LH check --read").expect(0);
    assert_eq!(workspace.run("$LH log read jobs").expect(0).stdout.lines().count(), 1900);
}

#[test]
fn dry_run_shows_the_cut_before_a_lost_resize() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; for n in 1 2 3; do echo $n | $LH log append jobs; done
        log=_cluster/logs/jobs; $LH get $log/settings > settings; $LH log resize jobs 2
        seq 9 | $LH log append jobs; $LH put $log/settings @settings --force
        $LH del $($LH ls --all $log/0/0/slots/ | head -1) --force"#,
    );
    let preview = workspace.run("$LH log repair jobs --cut --dry-run").expect(4).stderr;
    assert!(preview.contains("would be cut at"), "{preview}");
    assert!(workspace.run("$LH log repair jobs --cut").expect(4).stderr.contains("lacks messages"));
}

#[test]
fn settings_before_several_changes_hide_no_message() {
    for change in [
        "$LH log resize jobs 3",
        "$LH log resize jobs 3; $LH log resize jobs 4",
        "$LH log delete jobs --force; $LH log create jobs --partitions 2",
    ] {
        for mistake in ["true", "$LH log resize jobs 1"] {
            let workspace = workspace(&format!(
                r#"stack stack.toml "'data'"; $LH log create jobs --partitions 2; key=_cluster/logs/jobs/settings
                $LH get $key > old; {change}; seq 12 | tee all | $LH log append jobs
                $LH put $key @old --force; {mistake}"#
            ));
            workspace.run("$LH check").expect(4);
            workspace.run("$LH snapshot create backup").expect(4);
            let repair = "$LH log repair jobs --cut || true; echo 13 | tee -a all | $LH log append jobs";
            workspace
                .run(&format!("{repair}; $LH check --read; $LH log read jobs | sort -n | cmp - all"))
                .expect(0);
        }
    }
}

#[test]
fn cut_of_a_log_without_settings_returns_its_messages() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '2KiB' }" "$secret"
        seq 1000 | tee all | $LH log append jobs; $LH maintain; rm -r hot; $LH tier recover"#,
    );
    let before = workspace.files();
    workspace.run("$LH log repair jobs --cut --dry-run").expect_error(4, "has lost its settings");
    workspace.assert_unchanged(&before);
    assert!(workspace.run("$LH log repair jobs --cut").stderr.contains("becomes a shared log"));
    workspace.run("$LH maintain; $LH snapshot create backup; $LH log read jobs | cmp - all").expect(0);
}

#[test]
fn retention_without_a_unit_warns() {
    let workspace = workspace(r#"stack stack.toml "'data'"; $LH init"#);
    assert!(workspace.run("$LH log create jobs --max-age 7").expect(0).stderr.contains("means 7 seconds"));
}

#[test]
fn offsets_of_lost_messages_skip_no_new_ones() {
    for loss in [
        "mv replica away; $LH log resize jobs 2; seq 9 | $LH log append jobs; mv away replica; $consume
        rm -r data; $LH mirror restore; $LH log resize jobs 2",
        "cp -a data old; seq 9 | $LH log append jobs; $consume; $LH mirror run; rm -r data; mv old data
        $LH adopt --accept-older",
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['replica'] }}"; $LH init; echo 0 | $LH log append jobs
            consume="$LH log consume jobs --group g --until-empty -- cat"; $LH maintain
            {loss}; yes new | head -12 | $LH log append jobs; $LH mirror recover --since 1h || true"#
        ));
        let consumed = workspace.run("$LH log consume jobs --group g --until-empty -- cat").expect(0);
        assert_eq!(consumed.stdout.matches("new").count(), 12, "{loss}");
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
fn settings_of_a_deleted_log_hide_no_message_of_the_next() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; echo 0 | $LH log append jobs; $LH log delete jobs --force
        key=_cluster/logs/jobs/settings; $LH get $key > old; $LH check --read || true; $LH snapshot create backup
        $LH log create jobs; seq 12 | tee all | $LH log append jobs; $LH put $key @old --force"#,
    );
    workspace.run("$LH check").expect(4);
    workspace.run("$LH snapshot create backup").expect(4);
    workspace.run("$LH log repair jobs --cut; $LH check --read; $LH log read jobs | cmp - all").expect(0);
}

#[test]
fn outdated_clone_of_a_primary_accepts_a_restore() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; sed s/data/clone/ stack.toml > staging.toml
        $LH put a 1; $LH maintain; cp -a data clone; $LH put b 1; $LH snapshot create backup; $LH put b 2; $LH maintain"#,
    );
    workspace.run("$LH --store staging.toml snapshot restore backup").expect(0);
    assert_eq!(workspace.run("$LH --store staging.toml get b; $LH --store replica get b").stdout, "12");
}
