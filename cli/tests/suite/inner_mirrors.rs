//! Losses and rollbacks in mirrors that are underlying stores, and in replicas that combine stores.

use crate::{second_generation::workspace, workspace::Workspace};

const TIERED: &str = "{ hot = 'data', cold = 'inner.toml', min-idle = '0s', min-bytes = '1KiB' }";
const ROUTE: &str = "[{ keys = 'a', url = 'inner.toml' }, { url = 'data' }]";
const PARTITIONS: &str = "{ partitions = ['data', 'inner.toml'] }";

fn around_mirror(store: &str, script: &str) -> Workspace {
    workspace(&format!(
        r#"stack inner.toml "{{ home = 'primary', copies = ['replica'] }}"; stack stack.toml "{store}"
        seq 1000 > value; {script}"#
    ))
}

/// Returns commands that set the records of `directory` back by one run, so that it is no clone.
fn set_back(directory: &str, stack: &str) -> String {
    let guards = format!("{directory}/_leasehold%/decides%");
    format!("$LH maintain {stack}; cp -a {guards} saved; $LH maintain {stack}; cp -a saved/. {guards}")
}

#[test]
fn no_value_moves_into_an_outdated_primary() {
    let script = format!("$LH init; {}; $LH put a @value", set_back("primary", ""));
    let tiered = around_mirror(TIERED, &script);
    tiered.run("$LH tier run").expect_error(2, "old copy");
    tiered.run("$LH maintain").expect(4);
    tiered.run("cmp data/a value").expect(0);
    around_mirror(PARTITIONS, &script).run("$LH partitions move").expect_error(2, "old copy");
    let script =
        format!("$LH --store data put a 1; $LH init inner.toml; {}", set_back("primary", "inner.toml"));
    around_mirror(ROUTE, &script).run("$LH routes change data stack.toml").expect_error(2, "old copy");
}

#[test]
fn trash_stays_while_a_cold_value_is_missing() {
    let workspace = around_mirror(TIERED, "$LH put a @value; $LH maintain; $LH maintain; rm -r primary/a%");
    workspace.run("$LH maintain --grace 0s; $LH maintain --grace 0s").expect(4);
    // The run refuses a clone before it looks for missing values.
    workspace.run("mv data away; cp -a away data; $LH maintain --grace 0s").expect(4);
    workspace.run("rm -r data; mv away data").expect(0);
    workspace.run("$LH mirror recover --since 1h && $LH get a | cmp - value").expect(0);
}

#[test]
fn restored_inner_mirror_has_no_key_of_another_store() {
    for store in [ROUTE, PARTITIONS] {
        around_mirror(store, "$LH put a 1; $LH maintain; rm -r primary; $LH mirror restore inner.toml")
            .run("$LH adopt --accept-older && $LH maintain && $LH snapshot create backup && $LH check")
            .expect(0);
    }
}

#[test]
fn restore_from_a_partly_outdated_replica_is_incomplete() {
    let workspace = workspace(&format!(
        r#"stack tiers.toml "{{ hot = 'hot', cold = 'cold' }}"
        stack stack.toml "{{ home = 'data', copies = ['tiers.toml'] }}"; $LH put a 1; {}; rm -r data"#,
        set_back("hot", "")
    ));
    workspace.run("$LH mirror restore").expect_error(2, "gone back in time");
    assert!(workspace.run("$LH tier recover tiers.toml").expect(0).stderr.contains("if its primary is lost"));
    workspace.run("$LH mirror restore && $LH get a").expect(0);
}
