//! Losses and rollbacks in mirrors that are underlying stores, and in replicas that combine stores.

use crate::support::workspace::{Workspace, workspace};

const TIERED: &str = "{ hot = 'data', cold = 'inner.toml', min-idle = '0s', min-bytes = '1KiB' }";

const ROUTE: &str = "[{ keys = 'a', url = 'inner.toml' }, { url = 'data' }]";

const PARTITIONS: &str = "{ partitions = ['data', 'inner.toml'] }";

/// Creates a log with one block in the mirror.
const LOG: &str = "$LH init inner.toml; $LH log create jobs --block-store inner.toml
    seq 3 | $LH log append jobs; $LH maintain; $LH maintain inner.toml";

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
fn no_block_moves_into_an_outdated_primary() {
    let script = format!("{LOG}; {}; seq 4 6 | $LH log append jobs", set_back("primary", "inner.toml"));
    let workspace = around_mirror("'data'", &script);
    assert!(workspace.run("$LH maintain").expect(4).stderr.contains("old copy"));
    let read = workspace.run("rm -r primary; $LH mirror restore inner.toml >&2; $LH log read jobs");
    assert_eq!(read.expect(0).stdout, "1\n2\n3\n4\n5\n6\n");
}

#[test]
fn lost_cold_value_or_block_returns_to_the_primary() {
    let cold = (TIERED, "$LH put a @value; $LH maintain", "primary/a%", "$LH get a | cmp - value");
    let block = ("'data'", LOG, "primary/_cluster%/blocks%/*/0%", "$LH check --read");
    for (store, script, folder, check) in [cold, block] {
        for (damage, repair) in [
            ("rm", "run --grace 0s"),
            ("truncate -s 9", "run --grace 0s"),
            ("shred -xzn 0", "verify --heal"),
            ("rm", "verify --heal"),
        ] {
            let workspace = around_mirror(store, script);
            workspace.run(&format!("{damage} $(find {folder} -type f ! -name '.*')")).expect(0);
            workspace
                .run(&format!("$LH mirror {repair} inner.toml --dry-run >&2 || true; ! {check}"))
                .expect(0);
            workspace.run(&format!("$LH mirror {repair} inner.toml; {check}")).expect(0);
            workspace.run("$LH mirror verify inner.toml --contents").expect(0);
        }
    }
}

#[test]
fn lost_block_returns_through_the_layers_of_its_store() {
    for layers in ["$app", "$secret", "$secret, $app"] {
        let mirror = format!(r#"stack inner.toml "{{ home = 'primary', copies = ['replica'] }}" "{layers}""#);
        around_mirror("'data'", &format!("{mirror}; {LOG}; rm $(find primary -path '*/0%/0%/*' -type f)"))
            .run("$LH check && exit 9; $LH maintain inner.toml --grace 0s; $LH check --read")
            .expect(0);
    }
}

#[test]
fn block_that_a_log_deletes_in_the_primary_alone_does_not_return() {
    let script = LOG.replace("--block-store inner.toml", "--block-store primary");
    let workspace = around_mirror("'data'", &format!("{script}; $LH log delete jobs --force"));
    let sync = workspace.run("$LH mirror run inner.toml --json").expect(0).json();
    assert!(sync["restored"] == 0 && sync["deleted"] != 0, "{sync}");
}

#[test]
fn repair_keeps_a_cold_value_of_zeros() {
    let script = "head -c 4000 /dev/zero > value; $LH put a @value; $LH maintain; $LH maintain
        printf x | dd of=$(ls replica/a%/leasehold-*) bs=1 seek=9 conv=notrunc";
    around_mirror(TIERED, script).run("$LH mirror verify --heal; $LH get a | cmp - value").expect(0);
}

#[test]
fn repair_follows_the_checksums_of_a_block() {
    let rot = "file=$(find primary/_cluster%/blocks%/*/0% -type f ! -name '.*'); cp -a $file saved
        printf x | dd of=$file bs=1 seek=12 conv=notrunc; touch -r saved $file";
    let workspace = around_mirror("'data'", &format!("{LOG}; {rot}"));
    workspace.run("$LH check --read").expect(4);
    workspace.run("$LH mirror verify inner.toml --heal; $LH check --read").expect(0);
}

#[test]
fn cold_value_whose_deletion_a_replica_missed_is_deleted_again() {
    let tiered = TIERED.replace('}', ", grace = '0s' }");
    let script = "$LH put a @value; $LH maintain; $LH del a; mv replica away; $LH tier run; mv away replica";
    let workspace = around_mirror(&tiered, script);
    assert_eq!(workspace.run("$LH mirror run --json").expect(0).json()["restored"], 1);
    workspace.run("$LH maintain").expect(0);
    assert_eq!(workspace.run("$LH --store replica ls a/; $LH --store primary ls a/").expect(0).stdout, "");
}

#[test]
fn trash_stays_while_a_cold_value_is_missing() {
    // A mirror that is a part of a route returns no value, because its keys can have moved.
    let route = r#"stack cold.toml "[{ keys = 'a/**', url = 'inner.toml' }, { url = 'rest' }]""#;
    let script = format!("{route}; $LH put a @value; $LH maintain; $LH maintain; rm -r primary/a%");
    let workspace = around_mirror(&TIERED.replace("inner", "cold"), &script);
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
