//! Rules 2 and 5 of `docs/safety.md`: a store and its clone are both in use.

use crate::support::workspace::{Workspace, workspace};

const NOTE: &str = "may both use";

/// Returns the store `data` with the values `a` and `b`, and its clone `clone.toml`.
fn cloned(store: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "{store}"; sed s/data/clone/ stack.toml > clone.toml
        $LH init; $LH put a original; $LH put b original; $LH maintain; $LH snapshot create backup; cp -a data clone"#
    ))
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
    assert!(!workspace.run(work).expect(0).stderr.contains("warning"));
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
        r#"stack stack.toml "'data'"; $LH init; $LH log create jobs --block-store blocks; seq 3 | $LH log append jobs
        $LH maintain; cp -a data clone; echo 4 | $LH --store clone log append jobs"#,
    );
    assert!(workspace.run("$LH maintain clone").expect(0).stderr.contains(NOTE));
    workspace.run("$LH log trim jobs --before 3 --force").expect(0);
    assert_eq!(workspace.run("$LH --store clone log read jobs").expect(0).stdout, "1\n2\n3\n4\n");
}

#[tokio::test]
async fn restore_and_adoption_change_no_sum() {
    let workspace = cloned("'data'");
    let counter = async |name: &str| {
        let store = leasehold::open(&format!("fs:{}", workspace.path(name).display())).await.unwrap();
        leasehold::coordination::Counter::connect(store, "revenue").await.unwrap()
    };
    counter("clone").await.add(480).await.unwrap();
    assert!(workspace.run("$LH adopt clone -n").expect(0).stdout.contains("plan: raise all ids"));
    let restore =
        "$LH init saved; $LH --store clone snapshot create saved; $LH --store new snapshot restore saved";
    workspace.run(&format!("{restore}; $LH adopt clone")).expect(0);
    for name in ["new", "clone"] {
        assert_eq!(counter(name).await.get().await.unwrap(), 480);
        assert!(counter(name).await.next().await.unwrap() > 1_000_000_000);
    }
    assert!(!workspace.run("$LH adopt clone").expect(0).stdout.contains("raise"));
}

#[test]
fn clone_that_shares_no_store_accepts_writes() {
    let workspace = Workspace::new(
        r#"echo 'store = [{ keys = "a", url = "fs:one" }, { url = "fs:two" }]' > stack.toml
        $LH init; $LH put a old; cp -a one new-one; cp -a two new-two; sed s/fs:/fs:new-/g stack.toml > whole.toml
        $LH init backup; $LH init data; $LH --store data put b old; $LH --store data snapshot create backup
        cp -a data other-two; sed s/fs:/fs:other-/g stack.toml > combined.toml"#,
    );
    workspace.run("$LH --store whole.toml put a new; $LH --store whole.toml put b new").expect(0);
    workspace.run("$LH detach other-two").expect(0);
    workspace.run("$LH init combined.toml").expect(0);
    workspace.run("$LH --store combined.toml put a new").expect(0);
}
