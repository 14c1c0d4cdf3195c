//! Stores that `routes change` or `migrate` adds, and that may belong to other programs.

use crate::second_generation::workspace;

const ROUTE: &str = r#"stack new.toml "[{ keys = 'a', url = 'data' }, { url = 'other' }]"
$LH --store data put a 1; $LH --store other put b 1"#;

#[test]
fn store_with_its_own_timers_joins_no_route() {
    for timer in
        ["maintain other", "--store other snapshot create backup", "--store data snapshot create other"]
    {
        let workspace = workspace(&format!("{ROUTE}; $LH {timer}"));
        let change = workspace.run("$LH routes change data new.toml").expect(2);
        assert!(change.stderr.contains("is in use by itself"), "{timer}: {}", change.stderr);
        workspace.run("$LH --store other put b 2").expect(0);
    }
}

#[test]
fn store_with_values_joins_a_route_with_a_warning() {
    let change = workspace(ROUTE).run("$LH routes change data new.toml").expect(0);
    assert!(change.stderr.contains("which join the route"), "{}", change.stderr);
}

#[test]
fn clone_of_a_hot_store_joins_no_route() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold' }"; $LH put a 1; $LH maintain; cp -a data clone
        sed s/data/clone/ stack.toml > old.toml; stack new.toml "[{ keys = 'a', url = 'one' }, { url = 'old.toml' }]""#,
    );
    workspace.run("$LH routes change old.toml new.toml").expect_error(2, "is a clone");
}

#[test]
fn missing_directory_accepts_a_large_value() {
    let workspace =
        workspace(&format!("{ROUTE}; rm -r other; head -c 68000000 /dev/zero | $LH --store data put b -"));
    workspace.run("$LH routes change data new.toml --dry-run; $LH migrate data new --dry-run").expect(0);
}

#[test]
fn route_takes_no_block_store_before_its_first_block() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack new.toml "[{ keys = 'a', url = 'blocks' }, { url = 'other' }]"
        $LH init; $LH log create jobs --block-store blocks; $LH --store other put a 1"#,
    );
    workspace.run("$LH routes change other new.toml").expect_error(2, "in use by itself");
    workspace.run("seq 3 | $LH log append jobs; $LH log compact jobs").expect(0);
}

#[test]
fn dry_run_refuses_a_path_that_cannot_become_a_store() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; mkdir full files; touch full/a files/a"#,
    );
    for (path, reason) in [("no/parent", "parent directory"), ("full", "other files")] {
        for command in [
            "migrate data $new --offline",
            "--store $new snapshot restore backup",
            "--store $new import files",
        ] {
            workspace.run(&format!("new={path}; $LH {command} --dry-run")).expect_error(2, reason);
        }
    }
}

#[test]
fn removed_replica_stops_no_program_of_the_primary() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH maintain
        sed s/replica/other/ stack.toml > staging.toml"#,
    );
    assert!(workspace.run("$LH mirror set-copies staging.toml").expect(0).stderr.contains("/data; restart"));
    assert_eq!(workspace.run("$LH put a 2 >&2 && $LH get a").expect(0).stdout, "2");
    assert_eq!(workspace.run("$LH --store replica get a").expect(0).stdout, "1");
    for job in ["maintain", "check"] {
        assert!(workspace.run(&format!("$LH {job}")).expect(4).stderr.contains("has removed this replica"));
    }
    workspace.run("$LH snapshot create backup").expect(0);
    workspace.run("$LH mirror set-copies; $LH check --read").expect(0);
}

#[test]
fn image_of_a_partition_that_has_just_joined_is_refused() {
    let workspace = workspace(
        r#"stack stack.toml "{ partitions = ['a', 'b'] }"; $LH put a 1; $LH maintain
        stack stack.toml "{ partitions = ['a', 'b', 'c'] }"; $LH init; cp -a c image
        $LH maintain; rm -r c; mv image c"#,
    );
    workspace.run("$LH partitions status").expect(2);
}

#[test]
fn worker_on_a_replica_stops_no_sync() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; seq 3 | $LH log append jobs; $LH maintain"#,
    );
    workspace
        .run("$LH --store replica log consume jobs --group g --until-empty -- true")
        .expect_error(2, "is a replica");
    workspace.run("$LH maintain").expect(0);
}
