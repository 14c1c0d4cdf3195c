//! Stores that are inside of others: in a namespace, in a directory or in a nested stack file.

use crate::{
    second_generation::{STACKS, workspace},
    workspace::Workspace,
};

/// Returns a workspace whose hot store is a namespace of `data`. Its value `a` is cold.
fn hot_namespace() -> Workspace {
    workspace(
        r#"stack app.toml "'data'" "$app"; seq 100 > value
        stack stack.toml "{ hot = 'app.toml', cold = 'cold', min-idle = '0s', min-bytes = '64B' }"
        $LH put a @value; $LH maintain"#,
    )
}

#[test]
fn store_with_a_hot_namespace_is_not_combined() {
    for (store, command) in [
        ("'data'", "migrate data new --offline"),
        ("{ home = 'data', copies = ['new'] }", "init outer.toml"),
        ("{ hot = 'data', cold = 'new' }", "init outer.toml"),
        ("{ partitions = ['data', 'new'] }", "init outer.toml"),
        ("[{ keys = 'app/a', url = 'new' }, { url = 'data' }]", "routes change data outer.toml"),
    ] {
        let workspace = hot_namespace();
        let script = format!(r#"echo "store = {store}" > outer.toml; $LH {command}"#);
        workspace.run(&script).expect_error(2, "\"app\" is the hot store");
        workspace.run("$LH get a | cmp - value; $LH --store data put b 1").expect(0);
    }
}

#[test]
fn live_migration_ends_only_after_the_hot_namespace_moved() {
    let workspace = hot_namespace();
    let start = r#"echo "store = { old = 'data', new = 'new' }" > live.toml; $LH --store live.toml put b 1 > version 2>&1"#;
    workspace.run(&format!("{start}; $LH migrate data new --offline")).expect_error(2, "is the hot store");
    workspace.run("sed -i s/app.toml/hot/ stack.toml; $LH tier move --from app.toml").expect(0);
    workspace.run("$LH migrate data new --offline; $LH get a | cmp - value").expect(0);
}

#[test]
fn nested_route_is_not_joined() {
    let workspace = workspace(
        r#"stack route.toml "[{ keys = 'a', url = 'one' }, { url = 'two' }]"
        stack stack.toml "{ home = 'route.toml', copies = ['replica'] }"; $LH put a 1"#,
    );
    workspace.run("$LH routes change route.toml two").expect_error(2, "part of another combined store");
    workspace.run("$LH maintain; $LH check --read").expect(0);
}

#[test]
fn missing_nested_store_is_reported_as_missing() {
    let workspace = workspace(
        r#"stack route.toml "[{ keys = 'a', url = 'one' }, { url = 'two' }]"
        stack stack.toml "{ hot = 'route.toml', cold = 'cold' }"; $LH put a 1; rm -r one two"#,
    );
    workspace.run("$LH get a").expect_error(4, "running and mounted");
}

#[test]
fn export_writes_into_no_other_store() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a new; $LH put other/a new; mkdir files; $LH --store files/other put a old"#,
    );
    for directory in ["files/other", "files/other/inner"] {
        workspace.run(&format!("$LH export {directory} --replace")).expect_error(2, "is a store");
    }
    assert!(workspace.run("$LH export files --replace").expect(1).stderr.contains("is a store"));
    assert_eq!(workspace.run("$LH --store files/other get a; cat files/a").stdout, "oldnew");
}

#[test]
fn snapshot_of_a_routed_namespace_is_incomplete() {
    let workspace = workspace(
        r#"stack app.toml "'data'" "$app"; stack stack.toml "[{ keys = 'a', url = 'one' }, { url = 'app.toml' }]"
        $LH --store app.toml put a 1; $LH --store data put b 2; $LH routes change app.toml stack.toml"#,
    );
    let created = workspace.run("$LH --store data snapshot create backup").expect(4);
    assert!(created.stderr.contains("\"app\" is only a part"), "{created:?}");
}

#[test]
fn recovery_reports_the_ids_of_other_namespaces() {
    for (store, recover) in [
        ("{ home = 'data', copies = ['replica'] }", "rm -r data; $LH mirror restore"),
        ("{ hot = 'data', cold = 'cold' }", "cp -a data old; rm -r data; mv old data; $LH tier recover"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$app"; sed s/app/other/ stack.toml > other.toml
            $LH put a 1; $LH --store other.toml ids allocate orders 5; $LH maintain"#
        ));
        assert!(workspace.run(recover).expect(0).stderr.contains("ids in a further namespace"), "{recover}");
        let range = workspace
            .run("$LH adopt other.toml --accept-older > plan; $LH --store other.toml ids allocate orders 5");
        assert!(!range.expect(0).stdout.contains(":5-"), "{recover}");
    }
}

#[test]
fn inspection_of_a_replica_writes_nothing() {
    let workspace =
        workspace(r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH maintain"#);
    let before = workspace.files();
    for (command, code) in [("locks", 0), ("leader a", 1), ("cluster status", 0), ("cluster members", 0)] {
        workspace.run(&format!("$LH --store replica {command}")).expect(code);
        workspace.assert_unchanged(&before);
    }
}

#[test]
fn init_names_a_missing_underlying_store() {
    let workspace = workspace(r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1"#);
    assert_eq!(workspace.run("$LH init").expect(0).stderr, "");
    assert!(workspace.run("rm -r replica; $LH init").expect(0).stderr.contains("(copy 1) is missing"));
}

#[test]
fn division_of_a_store_moves_no_key_of_an_inner_one() {
    for user in [
        r#"stack stack.toml "{ hot = 'hot', cold = 'inner.toml' }"; $LH init"#,
        "$LH --store hot put a 1; $LH --store hot snapshot create inner.toml",
        "$LH --store hot log create jobs --block-store inner.toml; seq 3 | $LH --store hot log append jobs; $LH maintain hot",
    ] {
        let workspace = workspace(&format!(
            r#"stack inner.toml "'data'" "$app"; $LH --store data put own 1; {user}
            stack moves.toml "[{{ keys = 'own', url = 'data' }}, {{ url = 'new' }}]"
            stack stays.toml "[{{ keys = 'own', url = 'new' }}, {{ url = 'data' }}]"
            stack partitions.toml "{{ partitions = ['data', 'other'] }}"; stack tiers.toml "{{ hot = 'data', cold = 'cheap' }}""#
        ));
        for command in ["routes change data moves.toml", "init partitions.toml", "init tiers.toml"] {
            workspace.run(&format!("$LH {command}")).expect_error(2, "would not find the keys that move");
        }
        workspace.run("$LH routes change data stays.toml").expect(0);
    }
}

#[test]
fn tier_run_deletes_no_value_of_a_clone_in_its_cold_store() {
    let workspace = workspace(
        r#"tiers() { stack $1.toml "{ hot = '$1', cold = '$2', min-idle = '0s', min-bytes = '64B', grace = '0s' }"; }
        tiers stack cold; tiers staging inner.toml; stack inner.toml "'cold'" "$app"
        seq 100 > value; $LH put a @value; $LH maintain
        cp -a stack staging; mkdir app%; cp -a cold/*% app%; mv app% cold; $LH adopt staging.toml --force
        $LH --store staging.toml put b @value; $LH maintain staging.toml"#,
    );
    workspace.run("$LH maintain; $LH maintain; $LH del a; $LH maintain").expect(0);
    workspace.run("for key in a b; do $LH --store staging.toml get $key | cmp - value; done").expect(0);
    assert_eq!(workspace.run("$LH --store cold ls a/").stdout, "");
}

#[test]
fn move_of_partitions_leaves_a_later_inner_store_whole() {
    let workspace = workspace(
        r#"stack stack.toml "{ partitions = ['one', 'two'] }"; $LH init; stack inner.toml "'one'" "$app"
        stack outer.toml "{ partitions = ['one', 'two', 'three'] }"; $LH init outer.toml
        stack through.toml "{ partitions = ['one', 'two', 'three'] }" "$app"
        mkdir files; (cd files; touch $(seq 30)); $LH --store data import files; $LH --store data snapshot create through.toml"#,
    );
    workspace.run("$LH partitions move outer.toml --dry-run").expect(0);
    let mirror =
        r#"sed -i s/app/replica/ inner.toml; stack mirror.toml "{ home = 'data', copies = ['inner.toml'] }""#;
    workspace.run(&format!("{STACKS}{mirror}; $LH init mirror.toml; $LH maintain mirror.toml")).expect(0);
    for flag in ["--dry-run", ""] {
        workspace
            .run(&format!("$LH partitions move outer.toml -q {flag}"))
            .expect_error(2, "the keys that move");
    }
}

#[test]
fn maintain_compacts_no_log_in_an_inner_replica() {
    let workspace = workspace(
        r#"stack inner.toml "'data'" "$app"; stack stack.toml "{ home = 'home', copies = ['inner.toml'] }"
        $LH init; seq 3 | $LH log append jobs; $LH mirror run"#,
    );
    workspace.run("$LH maintain data; $LH mirror restore trial inner.toml").expect(0);
}

#[test]
fn whole_clone_with_a_namespace_over_partitions_is_adopted() {
    let workspace = workspace(
        r#"mkdir live; cd live; stack cold.toml "{ partitions = ['a', 'b'] }" "$app"
        stack stack.toml "{ hot = 'hot', cold = 'cold.toml' }"; $LH put a 1; $LH maintain; cp -a . ../staging"#,
    );
    workspace.run("$LH adopt staging/stack.toml; $LH maintain live/stack.toml").expect(0);
}

#[test]
fn moved_mirror_over_a_route_is_adopted_with_its_replica() {
    // A replica has an origin if it was saved, or was a primary.
    for earlier_use in [
        "true",
        "$LH --store replica put a 1; $LH --store replica snapshot create ../backup; $LH --store replica del a _snapshots/source --force",
    ] {
        let workspace = workspace(&format!(
            r#"mkdir old; cd old; stack route.toml "[{{ keys = 'a', url = 'one' }}, {{ url = 'two' }}]"; {earlier_use}
            stack stack.toml "{{ home = 'route.toml', copies = ['replica'] }}"; $LH put a 1; $LH maintain
            cd ..; cp -a old/. .; rm -r old"#
        ));
        workspace.run("$LH adopt; $LH maintain; $LH snapshot create backup; $LH check").expect(0);
    }
}

#[test]
fn combined_replica_restores_the_records_above_its_mirror() {
    let workspace = workspace(
        r#"stack replica.toml "{ hot = 'hot', cold = 'cold' }"
        stack stack.toml "{ home = 'data', copies = ['replica.toml'] }" "$secret"; $LH put a 1"#,
    );
    for _ in 0..2 {
        workspace.run("$LH snapshot create backup; $LH maintain; $LH check --read").expect(0);
        workspace.run("rm -r data; $LH mirror restore").expect(0);
        assert_eq!(workspace.run("$LH get a").stdout, "1");
    }
}

#[test]
fn restore_of_a_mirrored_hot_store_cuts_no_cold_segment() {
    let workspace = workspace(
        r#"stack hot.toml "{ home = 'data', copies = ['replica'] }"; seq 600 > messages
        stack stack.toml "{ hot = 'hot.toml', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }"
        $LH init; $LH log append jobs < messages; $LH maintain; rm -r data"#,
    );
    assert!(workspace.run("$LH mirror restore hot.toml").expect(4).stderr.contains("outermost stack file"));
    workspace.run("$LH log read jobs | cmp - messages").expect(0);
}

#[test]
fn original_is_found_after_the_directory_of_its_job_is_removed() {
    let workspace = workspace(
        r#"mkdir live job; stack live/stack.toml "{ hot = 'hot', cold = '$PWD/cold' }"; $LH init live/stack.toml
        $LH --store live/stack.toml put a 1; (cd job; $LH maintain ../live/stack.toml); rmdir job; cp -a live staging"#,
    );
    workspace.run("$LH tier recover staging/stack.toml").expect_error(2, "still exists");
}

#[test]
fn namespace_of_a_hot_store_becomes_no_block_store() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold' }"; stack inner.toml "'data'" "$app"
        $LH init; $LH init other"#,
    );
    workspace
        .run("$LH --store other log create jobs --block-store inner.toml")
        .expect_error(2, "the hot store");
}

#[test]
fn block_store_without_blocks_counts_as_used() {
    let workspace =
        workspace("$LH init data; $LH init other; $LH --store other log create jobs --block-store blocks");
    for store in [
        "{ home = 'data', copies = ['blocks'] }",
        "{ hot = 'data', cold = 'blocks' }",
        "{ partitions = ['data', 'blocks'] }",
        "{ old = 'data', new = 'blocks' }",
    ] {
        workspace.run(&format!(r#"echo "store = {store}" > stack.toml; $LH init"#)).expect_error(2, "keys");
    }
    workspace.run("seq 3 | $LH --store other log append jobs; $LH maintain other").expect(0);
}

#[test]
#[cfg(feature = "sqlite")]
fn database_in_the_directory_of_a_store_is_refused() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH init sqlite:other.db; $LH snapshot create sqlite:other.db
        mv other.db data"#,
    );
    workspace.run("$LH init sqlite:data/new.db").expect_error(2, "would be a value");
    for command in ["snapshot create", "snapshot restore", "log create jobs --block-store"] {
        workspace
            .run(&format!("$LH {command} sqlite:data/other.db"))
            .expect_error(2, "is inside of the store");
    }
}

#[test]
#[cfg(feature = "sqlite")]
fn import_and_export_skip_the_files_of_their_database() {
    let workspace =
        workspace(r#"mkdir site; stack stack.toml "'sqlite:site/app.db'"; echo hello > site/page; $LH init"#);
    workspace.run("$LH import site").expect(1);
    assert_eq!(workspace.run("$LH ls").stdout, "page\n");
    workspace.run("$LH put app.db old; $LH export site --replace").expect(1);
    workspace.run("$LH get page | cmp - site/page").expect(0);
}
