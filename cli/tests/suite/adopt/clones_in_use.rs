//! Rules 2 and 5 of `docs/safety.md`: a store and its clone are both in use.

use crate::support::workspace::{Workspace, workspace};

const NOTE: &str = "may both use";

/// Returns the store `data` with the values `a` and `b`, and its clone `clone.toml`.
fn cloned(store: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "{store}"; sed s/data/clone/ stack.toml > clone.toml
        $LH put a original; $LH put b original; $LH maintain; $LH snapshot create backup; cp -a data clone"#
    ))
}

fn saved_values(workspace: &Workspace) -> String {
    let ids = "$($LH snapshot list backup | tail -n +2 | cut -c1-16)";
    let read = "rm -rf new; $LH --store new snapshot restore backup $id >&2; $LH --store new get a; echo";
    workspace.run(&format!("for id in {ids}; do {read}; done | xargs")).expect(0).stdout.trim().to_owned()
}

#[test]
fn contested_cold_store_keeps_the_values_of_both() {
    let workspace = cloned("{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '8', grace = '0s' }");
    let in_clone = workspace.run("export LEASEHOLD_STORE=clone.toml; $LH put a scrubbed; $LH maintain");
    assert!(in_clone.expect(0).stderr.contains("(8 B are kept so far)"));
    for job in ["del b", "maintain", "check --read"] {
        let outcome = workspace.run(&format!("$LH {job}")).expect(0);
        assert_eq!(format!("{outcome:?}").matches(NOTE).count(), usize::from(job != "del b"), "{outcome:?}");
    }
    let values = workspace.run("$LH get a; for key in a b; do $LH --store clone.toml get $key; done");
    assert_eq!(values.expect(0).stdout, "originalscrubbedoriginal");
    workspace.run("$LH tier run clone.toml").expect_error(2, "old copy");

    let adopted = workspace.run("$LH adopt; $LH maintain").expect(0);
    assert!(adopted.stdout.contains("deleted 2 old ones") && !adopted.stderr.contains(NOTE), "{adopted:?}");
    assert_eq!(workspace.run("$LH ids allocate orders 1 --json").expect(0).json()["start"], 0);
}

#[test]
fn contested_replica_keeps_the_first_replaced_value() {
    let workspace = cloned("{ home = 'data', copies = ['replica'] }");
    let work = "export LEASEHOLD_STORE=clone.toml; $LH maintain
        for n in 1 2 3; do $LH put a $n; $LH lock job -- true; done; $LH del b; $LH maintain --grace 0; $LH check";
    assert!(!workspace.run(work).expect(0).stderr.contains("WARN"));
    let kept = workspace.run("$LH mirror kept --json").expect(0).json_lines();
    let mut keys =
        Vec::from_iter(kept.iter().map(|it| (it["key"].as_str().unwrap(), it["size"].as_u64().unwrap())));
    keys.sort_unstable();
    assert_eq!(keys, [("a", 8), ("b", 8)]);
    assert!(workspace.run("$LH mirror restore trial replica").expect(0).stderr.contains("values of both"));

    workspace.run("$LH maintain; $LH mirror verify --contents").expect(0);
    assert_eq!(workspace.run("$LH --store replica get a").expect(0).stdout, "original");
    workspace.run("$LH mirror run clone.toml").expect_error(2, "old copy");
    workspace.run("$LH adopt; $LH maintain --grace 0").expect(0);
    assert_eq!(workspace.run("$LH mirror kept").expect(0).stdout, "");
}

#[test]
fn contested_block_store_keeps_the_blocks_of_both() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH log create jobs --block-store blocks; seq 3 | $LH log append jobs
        $LH maintain; cp -a data clone; echo 4 | $LH --store clone log append jobs"#,
    );
    assert!(workspace.run("$LH maintain clone").expect(0).stderr.contains(NOTE));
    workspace.run("$LH log trim jobs --before 3 --force").expect(0);
    assert_eq!(workspace.run("$LH --store clone log read jobs").expect(0).stdout, "1\n2\n3\n4\n");
}

#[test]
fn commands_that_remove_need_adopt_first() {
    for (store, command) in [
        ("{ partitions = ['other', 'data'] }", "partitions move clone.toml --dry-run"),
        ("'data'", "routes change clone routed.toml"),
        ("{ hot = 'data', cold = 'cold' }", "tier move new.toml --from clone"),
    ] {
        let workspace = cloned(store);
        let routed = r#"echo "store = [{ keys = 'a', url = 'new' }, { url = 'clone' }]" > routed.toml"#;
        let command = format!("{routed}; sed s/data/new/ stack.toml > new.toml; $LH {command}");
        workspace.run(&command).expect_error(2, "leasehold adopt --skip-ids 0");
        workspace.run(&format!("$LH adopt clone.toml --skip-ids 0; {command}")).expect(0);
    }
}

#[test]
fn store_restored_by_urls_replaces_a_lost_primary() {
    let workspace = cloned("{ home = 'data', copies = ['replica'] }");
    let recovered = workspace.run("rm -r data; $LH mirror restore data replica; $LH put a new; $LH maintain");
    assert!(recovered.expect(0).stderr.contains(NOTE));
    assert_eq!(workspace.run("$LH --store replica get a").expect(0).stdout, "new");
    assert!(!workspace.run("$LH adopt --skip-ids 0; $LH maintain").expect(0).stderr.contains(NOTE));
}

#[test]
fn prune_keeps_the_last_snapshot_before_a_clone() {
    let workspace = cloned("'data'");
    let job = "$LH put a $n; $LH snapshot create backup; $LH snapshot prune backup --keep 1";
    workspace.run(&format!("rm -r data; mv clone data; for n in 1 2 3; do {job}; done")).expect(0);
    assert_eq!(saved_values(&workspace), "original 3");
    workspace.run(&format!("$LH adopt --skip-ids 0; for n in 4 5; do {job}; done")).expect(0);
    assert_eq!(saved_values(&workspace), "5");
}

#[test]
fn store_and_clone_in_use_are_pruned_separately() {
    let workspace = cloned("'data'");
    let job = "export LEASEHOLD_STORE=${n%?}; $LH put a $n; $LH snapshot create backup
        $LH snapshot prune backup --keep 2";
    workspace.run(&format!("for n in clone1 data1 data2 clone2 clone3 clone4; do {job}; done")).expect(0);
    assert_eq!(saved_values(&workspace), "data1 data2 clone3 clone4");
    assert_eq!(workspace.run("$LH --store lost snapshot verify backup").expect(0).stdout.lines().count(), 2);
    let restored = workspace.run("rm -r data; $LH snapshot restore backup >&2; $LH get a").expect(0);
    assert!(restored.stdout == "data2" && restored.stderr.contains("passed over"), "{restored:?}");
}

#[test]
fn raised_counters_are_announced_and_named() {
    let workspace = cloned("'data'");
    let url = format!("fs:{}", workspace.path("clone").display());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let store = leasehold::open(&url).await.unwrap();
        let counter = leasehold::coordination::Counter::connect(store, "revenue").await.unwrap();
        counter.add(42).await.unwrap();
    });
    assert!(workspace.run("$LH adopt clone -n").expect(0).stdout.contains("plan: raise all sequences"));
    for command in
        ["--store clone snapshot create backup; $LH --store new snapshot restore backup", "adopt clone"]
    {
        let stderr = workspace.run(&format!("$LH {command}")).expect(0).stderr;
        assert!(stderr.contains(r#"raised the counter "revenue" from 42"#), "{command}: {stderr}");
    }
    assert!(!workspace.run("$LH adopt clone").expect(0).stdout.contains("raise"));
}

#[test]
fn clone_that_shares_no_store_accepts_writes() {
    let workspace = Workspace::new(
        r#"echo 'store = [{ keys = "a", url = "fs:one" }, { url = "fs:two" }]' > stack.toml
        $LH put a old; cp -a one new-one; cp -a two new-two; sed s/fs:/fs:new-/g stack.toml > whole.toml
        $LH init backup; $LH --store data put b old; $LH --store data snapshot create backup
        cp -a data other-two; sed s/fs:/fs:other-/g stack.toml > combined.toml"#,
    );
    workspace.run("$LH --store whole.toml put a new; $LH --store whole.toml put b new").expect(0);
    workspace.run("$LH detach other-two").expect(0);
    workspace.run("$LH init combined.toml").expect(0);
    workspace.run("$LH --store combined.toml put a new").expect(0);
}

#[test]
fn cloned_primary_receives_new_replicas_after_detach() {
    let workspace = workspace(
        r#"stack live.toml "{ home = 'data', copies = ['replica'] }"; $LH --store live.toml put a 1; cp -a data clone
        stack stack.toml "{ home = 'clone', copies = ['own'] }""#,
    );
    workspace.run("$LH mirror set-copies").expect_error(2, "the primary is a clone");
    workspace
        .run("$LH detach clone; $LH init; $LH maintain; $LH check --read; $LH maintain live.toml")
        .expect(0);
}
