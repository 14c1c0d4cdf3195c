//! Stack files that name a store of production beside one that is not its partner.

use crate::{conformance::Bucket, outer_stores::serve, second_generation::workspace, workspace::Workspace};

const MIRROR: &str = "{ home = 'first', copies = ['second'] }";
const TIERED: &str = "{ hot = 'first', cold = 'second' }";
const ROUTE: &str = "[{ keys = 'a', url = 'second' }, { url = 'first' }]";
const PARTITIONS: &str = "{ partitions = ['first', 'second'] }";

/// Creates `store`, and `other.toml`, which has `other` in place of the second store.
fn production(store: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "{store}"; sed s/second/other/ stack.toml > other.toml
        $LH put a 1; $LH maintain; $LH snapshot create backup"#
    ))
}

#[test]
fn check_advises_no_new_store_for_a_missing_one() {
    for store in [MIRROR, TIERED, ROUTE, PARTITIONS] {
        let errors = production(store).run("$LH check other.toml").expect(4).stderr;
        assert!(errors.contains("is mounted") && !errors.contains("init"), "{errors}");
    }
}

#[test]
fn stack_file_from_before_a_move_takes_nothing_back() {
    for store in [MIRROR, TIERED, ROUTE, PARTITIONS] {
        let workspace = production(store);
        workspace.run("cp -a second other; $LH adopt other.toml --force").expect(0);
        workspace.run("$LH adopt --accept-older").expect_error(2, "use the current stack file");
        workspace.run("$LH maintain other.toml").expect(0);
        workspace.run("rm -r other; $LH adopt --accept-older --force && $LH maintain").expect(0);
    }
}

#[test]
fn adopted_staging_takes_no_store_of_production() {
    for store in [ROUTE, PARTITIONS] {
        let workspace = production(store);
        let clone = "cp -a first copy; cp -a second other; sed s/first/copy/ other.toml > staging.toml";
        workspace.run(&format!("{clone}; $LH adopt staging.toml")).expect(0);
        workspace.run("$LH adopt other.toml --accept-older").expect_error(2, "correct the URLs");
        workspace.run("$LH maintain && $LH maintain staging.toml").expect(0);
    }
}

#[test]
fn trial_restore_returns_no_key_to_production() {
    for store in [MIRROR, TIERED] {
        let workspace = production(store);
        workspace.run("$LH del a").expect(0);
        workspace.run("$LH --store other.toml snapshot restore backup").expect_error(2, "is missing");
        workspace.run("$LH get a").expect(1);
    }
}

#[test]
fn recovery_replaces_no_cold_store_without_its_flag() {
    let workspace = production(TIERED);
    workspace.run("$LH init other").expect(0);
    workspace.run("$LH tier recover other.toml").expect_error(2, "--cold-is-lost");
    workspace.run("$LH tier recover other.toml --cold-is-lost").expect_error(2, "still exists");
    workspace.run("$LH maintain && rm -r second && $LH tier recover other.toml --cold-is-lost").expect(0);
}

#[test]
fn table_of_a_clone_stops_no_served_original() {
    let workspace = workspace(&format!(r#"$LH init data; stack clone.toml "{PARTITIONS}""#));
    let (_server, settings) = serve(&workspace, "data");
    let run = |script: &str| workspace.run(&format!("{settings}; {script}"));
    run("sed s,first,$server, clone.toml > stack.toml; $LH put a 1; $LH maintain; cp -a data first; $LH maintain").expect(0);
    run("$LH partitions move clone.toml --accept-table").expect_error(2, "cannot be checked");
    run("$LH maintain").expect(0);
}

#[test]
fn first_tier_run_moves_nothing_into_a_clone() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "{TIERED}"; sed s/second/other/ stack.toml > other.toml; $LH put a 1; cp -a second other"#
    ));
    workspace.run("$LH maintain other.toml").expect_error(2, "is a clone of that");
    workspace.run("$LH adopt other.toml").expect_error(2, "still exists");
    workspace.run("$LH maintain").expect(0);
}

#[test]
fn outage_of_a_cold_store_is_no_move() {
    let bucket = Bucket::start();
    let (workspace, settings) = (workspace("true"), bucket.shell_settings());
    let run = |script: &str| workspace.run(&format!("{settings}; {script}"));
    run(&format!(
        r#"echo "store = {TIERED}" > other.toml; sed s,second,s3://tests, other.toml > stack.toml
        $LH put a 1; $LH maintain; cp -a "$objects" second; $LH init second"#
    ))
    .expect(0);
    drop(bucket);
    run("$LH maintain other.toml").expect_error(2, "is a clone of that");
    run("$LH adopt other.toml").expect_error(2, "cannot be checked");
    run("$LH adopt other.toml --force && $LH maintain other.toml").expect(0);
}

#[test]
fn clone_takes_no_nested_store_that_has_changed() {
    for store in [MIRROR, TIERED] {
        let workspace = workspace(&format!(
            r#"stack inner.toml "{{ home = 'b', copies = ['c'] }}"; stack stack.toml "{}"; $LH put a 1; $LH maintain
            stack inner.toml "{{ home = 'b', copies = ['d'] }}"; $LH mirror set-copies inner.toml
            cp -a first clone; sed s/first/clone/ stack.toml > other.toml"#,
            store.replace("second", "inner.toml")
        ));
        workspace.run("$LH adopt other.toml").expect_error(2, "is shared with");
        workspace.run("$LH maintain").expect(0);
    }
}

#[test]
fn file_without_an_added_replica_is_not_rekeyed() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "{MIRROR}" "$secret"; sed "s/'second'/&, 'third'/" stack.toml > new.toml
        $LH put a 1; $LH maintain; $LH mirror set-copies new.toml"#
    ));
    for command in ["rekey", "adopt"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "has 2 replicas");
    }
    assert!(workspace.run("$LH check").expect(1).stderr.contains("has 2 replicas"));
    assert!(workspace.run("$LH maintain").expect(4).stderr.contains("has 2 replicas"));
    workspace.run("$LH mirror set-copies && $LH rekey && $LH check").expect(0);
}

#[test]
fn moved_primary_locks_no_added_replica_out() {
    let workspace = production(MIRROR);
    let add = r#"sed "s/'second'/&, 'third'/" stack.toml > new.toml; $LH mirror set-copies new.toml"#;
    let clone = "cp -a first copy; cp -a second other; sed s/first/copy/ other.toml > staging.toml";
    workspace.run(&format!("{add}; {clone}; $LH adopt staging.toml")).expect(0);
    workspace
        .run("cp -a first moved; rm -r first; mv moved first; $LH adopt")
        .expect_error(2, "has 2 replicas");
    workspace.run("$LH adopt --force --dry-run && $LH adopt new.toml && $LH maintain new.toml").expect(0);
}

#[test]
fn check_of_a_repository_reports_an_omitted_replica() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "'data'"; stack old.toml "{MIRROR}"; sed "s/'second'/&, 'third'/" old.toml > new.toml
        $LH put a 1; $LH init old.toml; $LH snapshot create old.toml; $LH mirror set-copies new.toml"#
    ));
    workspace.run("$LH check --repository new.toml").expect(0);
    assert!(workspace.run("$LH check --repository old.toml").expect(1).stderr.contains("has 2 replicas"));
}

#[test]
fn new_mirror_contains_no_half_cloned_store() {
    let workspace = production(TIERED);
    workspace
        .run(r#"cp -a second other; echo "store = { home = 'other.toml', copies = ['c'] }" > new.toml"#)
        .expect(0);
    workspace.run("$LH init new.toml").expect_error(2, "is a clone of that");
    workspace.run("$LH maintain").expect(0);
}
