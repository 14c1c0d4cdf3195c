//! A store that is filled from a clone or a replica is a clone, until it is adopted or detached.

use crate::second_generation::workspace;

#[test]
fn encrypted_original_migrated_by_url_stays_the_original() {
    for layers in ["$secret", "$secret, { atomic = {} }", "{ verify = {} }"] {
        let workspace = workspace(&format!(
            r#"stack old.toml "'old'" "{layers}"; stack stack.toml "'new'" "{layers}"
            $LH --store old.toml put a 1; $LH --store old.toml snapshot create backup"#
        ));
        workspace.run("$LH migrate old new --offline; $LH check --repository backup").expect(0);
    }
}

#[test]
fn end_of_a_clone_repeats_no_id() {
    for (store, layers, end, after) in [
        ("{ home = 'data', copies = ['other'] }", "", "detach data", "'data'"),
        ("{ home = 'data', copies = ['other'] }", "$secret", "detach stack.toml", "'data'"),
        ("{ hot = 'data', cold = 'other' }", "$app", "detach stack.toml", "'data'"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "{layers}"; stack after.toml "{after}" "{layers}"
            $LH init other; $LH init; $LH put a 1; $LH ids allocate s 10; cp -a data monday
            $LH ids allocate s 10; rm -r data; mv monday data; $LH {end}"#
        ));
        let ids = workspace.run("$LH --store after.toml ids allocate s 10").expect(0).stdout;
        assert!(!ids.contains(":10-20"), "{end}: {ids}");
    }
}

#[test]
fn primary_of_a_nested_mirror_is_not_detached_alone() {
    let workspace = workspace(
        r#"stack hot.toml "{ home = 'data', copies = ['replica'] }"
        stack stack.toml "{ hot = 'hot.toml', cold = 'cold' }"; $LH put a 1; cp -a data clone"#,
    );
    workspace.run("$LH detach clone").expect_error(2, "outermost stack file");
}

#[test]
fn block_store_outlasts_the_working_directory() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; mkdir job
        (cd job; $LH --store ../data log create jobs --block-store ../blocks); rmdir job"#,
    );
    assert_eq!(
        workspace.run("echo 1 | $LH log append jobs; $LH maintain -q > report; $LH log read jobs").stdout,
        "1\n"
    );
}

#[test]
fn detached_clone_leaves_the_backups_of_its_original_alone() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack sealed.toml "'backup'" "$secret"
        $LH put a 1; $LH snapshot create sealed.toml > first; $LH snapshot create sealed.toml
        cp -a data clone; $LH detach clone; $LH --store clone snapshot create sealed.toml"#,
    );
    workspace.run("$LH --store clone snapshot prune sealed.toml --keep 1").expect(0);
    workspace.run("$LH snapshot verify sealed.toml $(cut -d' ' -f1 first)").expect(0);
}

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
fn adoption_by_url_raises_each_namespace_that_it_can() {
    for (backup, program) in [
        (r#"stack app.toml "'data'" "$app"; $LH --store app.toml snapshot create backup"#, "app.toml"),
        (
            r#"stack app.toml "'data'" "$app, $secret"; $LH --store app.toml put a 1; $LH ids allocate s 1"#,
            "data",
        ),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; $LH put b 1; {backup}; cp -a data monday; rm -r data; mv monday data"#
        ));
        let ids = workspace
            .run(&format!("$LH adopt --accept-older > plan; $LH --store {program} ids allocate s 1 --json"));
        assert!(ids.expect(0).json()["start"].as_u64().unwrap() > 1 << 40, "{backup}");
    }
}

#[test]
fn clone_with_a_namespace_above_atomic_is_recognised() {
    for layers in ["{ atomic = {} }, $app", "$secret, { atomic = {} }, $app"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layers}"; $LH put a 1; $LH snapshot create backup
            cp -a data clone; sed s/data/clone/ stack.toml > clone.toml; $LH check --read"#
        ));
        assert!(
            workspace.run("$LH adopt clone.toml -n").expect(0).stdout.contains("make the clone"),
            "{layers}"
        );
        let whole = "sed 's/, { namespace[^]]*//' stack.toml > all.toml; sed s/data/new/ all.toml > new.toml
            $LH --store all.toml snapshot create blocks; $LH --store new.toml snapshot restore blocks";
        workspace.run(whole).expect(0);
    }
}

#[test]
fn adopted_trial_restore_can_have_block_stores() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH maintain; rm -r data
        $LH mirror restore new replica; $LH adopt new; $LH --store new log create jobs --block-store blocks"#,
    );
    workspace.run("$LH maintain new; $LH check new").expect(0);
}

#[test]
fn ids_that_were_not_raised_fail_the_command() {
    let workspace = workspace(r#"stack stack.toml "'data'" "$secret"; $LH put a 1; $LH ids allocate s 1"#);
    let released = workspace.run("$LH migrate data new --offline; $LH migrate data --release").expect(4);
    assert!(released.stderr.contains("leasehold adopt --accept-older"));
}
