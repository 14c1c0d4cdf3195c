//! A store that is filled from a clone or a replica is a clone, until it is adopted or detached.

use crate::second_generation::workspace;

#[test]
fn clone_migrated_by_url_takes_no_blocks_and_no_snapshots() {
    for layers in ["", "$secret", "$app, $secret"] {
        let workspace = workspace(&format!(
            r#"for name in data first second sealed; do stack $name.toml "'$name'" "{layers}"; done
            cp data.toml stack.toml; $LH init; $LH init sealed.toml; $LH put a 1
            $LH log create jobs --block-store sealed.toml; $LH snapshot create backup > one
            $LH snapshot create backup; cp -a data clone"#
        ));
        for (old, new) in [("clone", "first"), ("first", "second")] {
            workspace.run(&format!("$LH migrate {old} {new} --offline")).expect(0);
            let staging = format!("$LH --store {new}.toml");
            workspace.run(&format!("{staging} log repair jobs --adopt")).expect_error(2, "still exists");
            let job = format!("{staging} snapshot create backup; $LH snapshot prune backup --keep 2");
            workspace.run(&format!("{job}; $LH snapshot verify backup $(cut -d' ' -f1 one)")).expect(0);
        }
    }
}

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
fn clone_routed_by_url_stays_a_clone() {
    for layers in ["$secret", "$app", "$app, $secret"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layers}"; route="[{{ keys = 'a', url = 'clone' }}, {{ url = 'rest' }}]"
            stack plain.toml "$route"; stack staging.toml "$route" "{layers}"
            $LH put a 1; $LH snapshot create backup; cp -a data clone"#
        ));
        let job = "$LH routes change clone plain.toml; $LH --store staging.toml snapshot create backup";
        assert!(workspace.run(job).expect(2).stderr.contains("is a clone"), "{layers}");
        workspace
            .run(&format!("sed -i s/clone/data/ *.toml; rm -rf rest; {}", job.replace("clone", "data")))
            .expect(0);
    }
}

#[test]
fn trial_restore_of_one_store_writes_to_no_other_one() {
    let workspace = workspace(
        r#"for name in data trial; do
            stack $name-part.toml "{ home = '$name', copies = ['replica'] }"
            stack $name.toml "[{ keys = 'a', url = 'other' }, { url = '$name-part.toml' }]"
        done
        $LH --store data.toml put a 1; $LH maintain data.toml; $LH mirror restore trial-part.toml --read-only"#,
    );
    assert!(workspace.run("$LH --store trial.toml put a 2").expect(2).stderr.contains("is a clone of"));
    assert_eq!(workspace.run("$LH --store data.toml get a").stdout, "1");
}

#[test]
fn end_of_a_clone_repeats_no_id() {
    for (store, layers, end, after) in [
        ("{ home = 'data', copies = ['other'] }", "", "detach data", "'data'"),
        ("{ home = 'data', copies = ['other'] }", "$secret", "detach stack.toml", "'data'"),
        ("{ hot = 'data', cold = 'other' }", "$app", "detach stack.toml", "'data'"),
        ("{ old = 'other', new = 'data' }", "", "migrate other data --offline", "'data'"),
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
fn ids_that_were_not_raised_fail_the_command() {
    let mirror = "{ home = 'data', copies = ['replica'] }";
    for (store, layer, command) in [
        ("'data'", "$secret", "migrate data new --offline; $LH migrate data --release"),
        (mirror, "$secret", "detach data --force"),
        (mirror, "$app", "--store other.toml ids allocate s 1; $LH detach --force"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "{layer}"; sed s/app/other/ stack.toml > other.toml
            $LH put a 1; $LH ids allocate s 1"#
        ));
        assert!(workspace.run(&format!("$LH {command}")).expect(4).stderr.contains("leasehold adopt"));
    }
}

#[test]
fn trial_recovery_takes_no_blocks() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '100' }"; $LH init
        $LH log create jobs --block-store blocks; seq 12 | $LH log append jobs; $LH maintain"#,
    );
    // Only the hot store had the name of the block.
    assert!(workspace.run("$LH tier recover trial cold").expect(4).stderr.contains("not whole: jobs"));
    for command in ["adopt trial", "--store trial log repair jobs --adopt"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "the same block stores");
    }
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
fn clone_warns_that_its_ids_can_repeat() {
    let workspace =
        workspace(r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; cp -a data clone"#);
    assert!(workspace.run("$LH --store clone ids allocate s 1").expect(0).stderr.contains("leasehold adopt"));
    assert_eq!(workspace.run("$LH ids allocate s 1").expect(0).stderr, "");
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
        let ids = workspace.run(&format!("$LH adopt > plan; $LH --store {program} ids allocate s 1 --json"));
        assert!(ids.expect(0).json()["start"].as_u64().unwrap() > 1 << 40, "{backup}");
    }
}

#[test]
fn missing_staging_prunes_no_snapshot_of_production() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH snapshot create backup
        $LH --store new snapshot restore backup; $LH --store new snapshot create backup; rm -r new"#,
    );
    workspace.run("$LH --store new snapshot prune backup --keep 1").expect_error(2, "cannot be opened");
}

#[test]
fn adopted_clone_without_snapshots_prunes_none() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH snapshot create backup
        cp -a data clone; $LH adopt clone"#,
    );
    assert_eq!(
        workspace.run("$LH --store clone snapshot prune backup --keep 1 --json").json()["remaining"],
        2
    );
}

#[test]
fn clone_with_a_namespace_above_atomic_is_recognised() {
    for layers in ["{ atomic = {} }, $app", "$secret, { atomic = {} }, $app"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layers}"; $LH put a 1; $LH snapshot create backup
            cp -a data clone; sed s/data/clone/ stack.toml > clone.toml; $LH check --read"#
        ));
        assert!(workspace.run("$LH check clone.toml").expect(1).stderr.contains("is a clone"), "{layers}");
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
