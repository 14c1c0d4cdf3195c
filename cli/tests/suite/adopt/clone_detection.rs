//! Which stores count as clones, and which as originals.

use crate::support::workspace::workspace;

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
fn original_is_found_after_the_directory_of_its_job_is_removed() {
    let workspace = workspace(
        r#"mkdir live job; stack live/stack.toml "{ hot = 'hot', cold = '$PWD/cold' }"; $LH init live/stack.toml
        $LH --store live/stack.toml put a 1; (cd job; $LH maintain ../live/stack.toml); rmdir job; cp -a live staging"#,
    );
    workspace.run("$LH tier recover staging/stack.toml").expect_error(2, "still exists");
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
fn adoption_of_an_original_says_so() {
    let outcome = workspace("$LH --store data put a 1; ln -s data staging").run("$LH adopt staging");
    assert!(outcome.expect(0).stderr.contains("not known to be a clone"));
}

#[test]
#[cfg(feature = "sqlite")]
fn copied_database_is_a_clone_and_a_renamed_one_is_not() {
    let workspace = crate::support::workspace::Workspace::new(
        r#"echo 'store = { home = "sqlite:data/db", copies = ["fs:replica"] }' > stack.toml
        mkdir data; $LH put a 1; $LH maintain; $LH init backup; $LH snapshot create backup
        cp -a data clone; sed s/data/clone/ stack.toml > clone.toml"#,
    );
    assert!(workspace.run("$LH adopt clone.toml -n").expect(0).stdout.contains("make the clone"));
    workspace
        .run("$LH --store clone.toml snapshot create backup; $LH snapshot prune backup --keep 1")
        .expect(0);
    workspace.run("mv data moved; sed -i s/data/moved/ stack.toml").expect(0);
    workspace.run("$LH maintain; $LH check --repository backup").expect(0);
    workspace
        .run("cp -a moved data; rm -r moved; sed -i s/moved/data/ stack.toml; $LH adopt; $LH maintain")
        .expect(0);
}

#[test]
fn store_with_two_levels_of_encryption_is_no_clone() {
    let workspace = workspace(
        r#"stack cold.toml "'cold'" "$secret"; stack stack.toml "{ hot = 'data', cold = 'cold.toml' }" "$secret"
        $LH put a 1; $LH snapshot create backup"#,
    );
    workspace.run("$LH rekey").expect(0);
    workspace.run("mv data old; cp -a old data; $LH rekey").expect_error(2, "is a clone");
}
