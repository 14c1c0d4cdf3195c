//! Jobs and programs that name a store as it was before a change, or before a restore has ended.

use crate::second_generation::workspace;

#[test]
fn sequence_behind_a_route_is_reported() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = '_cluster/**', url = 'records' }, { url = 'data' }]"
        $LH --store data put a 1; $LH routes change data stack.toml; $LH check"#,
    );
    // An earlier release allocates ids there.
    let write = workspace.run("$LH --store data put _cluster/ids/s/pool 1 --force").expect(0);
    assert!(write.stderr.contains("of a route"));
    assert!(workspace.run("$LH check").expect(1).stderr.contains("hides keys"));
}

#[test]
fn moved_hot_store_allocates_no_id() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'old', cold = 'cold' }"; $LH put a 1
        sed -i "s/'old'/'new'/" stack.toml; $LH tier move --from old"#,
    );
    workspace.run("$LH --store old ids allocate s 1").expect_error(2, "accepts no writes");
}

#[test]
fn unfinished_restore_is_no_whole_store() {
    // The crash tests of the library show that an interruption leaves this marker.
    let workspace = workspace(
        r#"stack stack.toml "'new'"; $LH --store data put a 1; $LH --store data put b 2
        $LH --store data snapshot create backup > good; $LH put a 1; $LH put _snapshots/restoring '' --force"#,
    );
    assert!(workspace.run("$LH check").expect(4).stderr.contains("has not ended"));
    assert!(workspace.run("$LH snapshot create backup").expect(4).stderr.contains("being restored"));
    workspace.run("$LH snapshot restore backup; $LH check --read; $LH get b").expect(0);
}

#[test]
fn new_store_hides_no_record_before_the_copy() {
    for layers in ["", "$app, $secret"] {
        let workspace = workspace(&format!(
            r#"for name in old new; do stack $name.toml "'$name'" "{layers}"; done
            stack stack.toml "{{ old = 'old', new = 'new' }}" "{layers}"
            $LH --store old.toml incr n; $LH init new; $LH put a 1"#
        ));
        for command in ["ids allocate s 1", "log append jobs < key", "incr n", "lock job -- true"] {
            workspace
                .run(&format!("$LH --store new.toml {command}"))
                .expect_error(2, "stack file that has both");
        }
        workspace.run("$LH migrate old new > report").expect(0);
        assert_eq!(workspace.run("$LH --store new.toml incr n").expect(0).stdout, "2\n");
    }
}

#[test]
fn one_store_of_a_route_changes_no_log() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = '**/segments/**', url = 'far' }, { url = 'data' }]"
        seq 3 | $LH log append jobs; $LH maintain; echo 4 | $LH log append jobs"#,
    );
    for command in ["repair jobs --cut", "compact jobs", "trim jobs --before 1 --force"] {
        workspace.run(&format!("$LH --store data log {command}")).expect_error(2, "use the stack file");
    }
    assert_eq!(workspace.run("$LH maintain > report; $LH log read jobs").stdout, "1\n2\n3\n4\n");
}

#[test]
fn replica_allocates_no_ids() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }" "$app"; stack one.toml "'replica'" "$app"
        $LH put a 1"#,
    );
    workspace.run("$LH --store one.toml ids allocate s 1").expect_error(2, "is a replica");
}

#[test]
fn store_that_a_route_has_dropped_accepts_no_writes() {
    let workspace = workspace(
        r#"for at in small big; do stack $at.toml "[{ keys = 'a', url = 'one' }, { url = '$at' }]"; done
        $LH init small.toml; $LH --store small.toml ids allocate o 5; $LH routes change small.toml big.toml"#,
    );
    for command in ["put b 1", "ids allocate o 5", "lock job -- true"] {
        workspace.run(&format!("$LH --store small {command}")).expect_error(2, "accepts no writes");
    }
    workspace.run("$LH routes change big.toml small.toml; $LH --store small.toml put b 1").expect(0);
    workspace.run("$LH migrate big --release; $LH --store big put b 1").expect(0);
}

#[test]
fn check_reports_a_migrated_prefix_until_its_release() {
    let workspace = workspace(
        r#"for at in shared own; do stack $at.toml "'$at'" "$app"; done
        $LH --store shared.toml put a 1; $LH --store shared put b 1; $LH migrate shared.toml own.toml --offline"#,
    );
    assert!(workspace.run("$LH check shared").expect(4).stderr.contains("was migrated"));
    workspace.run("$LH migrate shared.toml --release; $LH check shared").expect(0);
}

#[test]
fn move_of_a_released_store_is_not_complete() {
    for change in ["migrate old new", "routes change old route.toml"] {
        let workspace = workspace(&format!(
            r#"stack route.toml "[{{ keys = 'a', url = 'one' }}, {{ url = 'two' }}]"; $LH --store old put a 1
            $LH {change} {}; $LH migrate old --release; $LH --store old put b 1"#,
            if change.starts_with("migrate") { "--offline" } else { "" }
        ));
        workspace.run(&format!("$LH {change}")).expect_error(2, "was released");
    }
}

#[test]
fn timer_of_a_cancelled_migration_combines_nothing() {
    let workspace = workspace(
        r#"stack stack.toml "{ old = 'old', new = 'new' }"; $LH --store old log create jobs --block-store blocks
        $LH migrate old new; $LH migrate old new --release"#,
    );
    workspace.run("$LH --store old put a 1; rm -r new; $LH init new").expect(0);
    workspace.run("$LH maintain").expect_error(2, "not combined");
    workspace.run("$LH --store old put a 2").expect(0);
}

#[test]
fn saved_original_is_not_detached_through_a_link() {
    let workspace =
        workspace("$LH --store data put a 1; $LH --store data snapshot create backup; ln -s data staging");
    workspace.run("$LH detach staging").expect_error(2, "not known to be a clone");
}

#[test]
fn export_of_a_partition_warns() {
    let workspace = workspace(r#"stack stack.toml "{ partitions = ['a', 'b'] }"; $LH put key 1"#);
    assert!(workspace.run("$LH --store a export part").expect(0).stderr.contains("can lack values"));
    assert!(!workspace.run("$LH export whole").expect(0).stderr.contains("can lack values"));
}

#[test]
fn namespace_of_a_migrated_store_refuses_writes() {
    for layer in ["$secret", "{ verify = {} }"] {
        let workspace = workspace(&format!(
            r#"for name in old new; do stack $name.toml "'$name'" "{layer}"; done
            stack stack.toml "'old'" "{layer}, $app"; $LH put a 1; $LH migrate old.toml new.toml --offline"#
        ));
        for command in ["put a 2", "ids allocate a 1"] {
            workspace.run(&format!("$LH {command}")).expect_error(2, "old store of a migration");
        }
        workspace.run("$LH get a; $LH migrate old.toml --release; $LH put a 2").expect(0);
    }
}

#[test]
fn recovery_before_the_first_tier_run_needs_force() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold' }"; sed s/data/trial/ stack.toml > trial.toml; $LH put a 1"#,
    );
    workspace.run("$LH tier recover trial.toml").expect_error(2, "still exists");
    workspace.run("$LH get a; $LH tier recover trial.toml --force").expect(0);
}

#[test]
fn change_of_routes_moves_no_key_with_a_conflict() {
    let workspace = workspace(
        r#"regions="[{ name = 'us', url = 'us', keys = 'a' }, { name = 'eu', url = 'eu' }]"
        for at in eu us; do stack $at.toml "{ region = '$at', write-anywhere = 'm', regions = $regions }"; done
        mv eu.toml stack.toml; $LH init; $LH put k 1; $LH maintain
        mv us away; $LH put m tea; mv away us; mv eu away; $LH --store us.toml put m coffee; mv away eu; $LH maintain
        for key in k m; do stack $key.toml "[{ keys = '$key', url = 'other' }, { url = 'stack.toml' }]"; done"#,
    );
    for options in ["--dry-run", ""] {
        workspace
            .run(&format!("$LH routes change stack.toml m.toml {options}"))
            .expect_error(2, "has a conflict");
    }
    workspace.run("$LH routes change stack.toml k.toml --dry-run").expect(0);
    workspace.run("$LH geo conflicts --keep-current; $LH routes change stack.toml m.toml").expect(0);
}

#[test]
fn old_store_of_a_migration_is_combined_only_after_release() {
    for store in [
        "{ home = 'data', copies = ['other'] }",
        "{ hot = 'data', cold = 'other' }",
        "[{ keys = 'b', url = 'other' }, { url = 'data' }]",
        "{ partitions = ['data', 'other'] }",
        "{ regions = [{ name = 'a', url = 'data' }, { name = 'b', url = 'other', keys = 'b' }], region = 'a' }",
    ] {
        let workspace = workspace(&format!(
            r#"$LH --store data put a 1; $LH migrate data new --offline; $LH init other; stack stack.toml "{store}""#
        ));
        for command in ["ls", "init", "--store data put a 2"] {
            workspace.run(&format!("$LH {command}")).expect_error(2, "old store of a migration");
        }
        workspace.run("$LH migrate data --release; $LH init; $LH put a 2").expect(0);
    }
}

#[test]
fn part_of_a_migrated_store_accepts_no_writes() {
    for store in ["{ hot = 'data', cold = 'other' }", "[{ keys = 'b', url = 'other' }, { url = 'data' }]"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH init; $LH --store data put a 1; $LH migrate stack.toml new --offline"#
        ));
        for command in ["put a 2", "ids allocate a 1"] {
            workspace.run(&format!("$LH --store data {command}")).expect_error(2, "old store of a migration");
        }
        workspace.run("$LH migrate stack.toml --release; $LH --store data put a 2").expect(0);
    }
}

#[test]
fn hot_store_in_a_route_starts_no_sequence_again() {
    let workspace = workspace(
        r#"stack tier.toml "{ hot = 'data', cold = 'cold' }"; $LH init tier.toml; $LH --store data ids allocate a 1
        stack stack.toml "[{ keys = 'b', url = 'tier.toml' }, { url = 'rest' }]"; $LH routes change tier.toml stack.toml"#,
    );
    assert!(workspace.run("$LH --store data ids allocate a 1").expect(2).stderr.contains("part of a route"));
    assert!(workspace.run("$LH --store data put a 1").expect(0).stderr.contains("store 2 of a route"));
}

#[test]
fn stack_file_of_an_ended_migration_names_its_successor() {
    for command in ["migrate new newer --offline", "init mirror.toml"] {
        let workspace = workspace(
            r#"stack stack.toml "{ old = 'old', new = 'new' }"; stack mirror.toml "{ home = 'new', copies = ['replica'] }"
            $LH --store old put a 1; $LH migrate old new --offline; $LH put a 2"#,
        );
        workspace.run(&format!("$LH {command}")).expect(0);
        workspace.run("$LH get a").expect_error(2, "use the current stack file");
    }
}

#[test]
fn store_that_a_migration_has_encrypted_is_tiered_by_another() {
    let workspace = workspace(
        r#"stack new.toml "'new'" "$secret"; stack wrong.toml "{ hot = 'new', cold = 'cold' }" "$secret"
        sed s/new/hot/ wrong.toml > stack.toml; $LH --store old put a 1; $LH migrate old new.toml --offline"#,
    );
    workspace.run("$LH init wrong.toml").expect_error(4, "into new stores with `leasehold migrate`");
    workspace.run("$LH migrate new.toml stack.toml --offline; $LH get a; $LH maintain").expect(0);
}

#[test]
fn replica_accepts_no_append_and_no_lock() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH log create jobs; $LH maintain"#,
    );
    workspace.run("echo job | $LH --store replica log append jobs").expect_error(2, "is a replica");
    workspace.run("$LH lock used -- true; $LH maintain").expect(0);
    for command in ["lock new", "lock used", "elect leader"] {
        workspace.run(&format!("$LH --store replica {command} -- true")).expect_error(2, "is a replica");
    }
    workspace.run("$LH maintain && $LH mirror verify").expect(0);
}
