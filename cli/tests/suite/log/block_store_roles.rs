//! Which stores can become block stores, and which logs may change their blocks.

use crate::support::workspace::workspace;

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
fn adopted_trial_restore_can_have_block_stores() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH put a 1; $LH maintain; rm -r data
        $LH mirror restore new replica; $LH adopt new; $LH --store new log create jobs --block-store blocks"#,
    );
    workspace.run("$LH maintain new; $LH check new").expect(0);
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
fn replica_takes_no_blocks_from_its_primary() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init
        $LH log create jobs --block-store blocks; $LH maintain"#,
    );
    workspace.run("$LH --store replica log repair jobs --adopt").expect_error(2, "copy 1 of a mirror");
    workspace.run("$LH maintain").expect(0);
}

#[test]
fn plain_blocks_of_an_encrypted_log_are_reported_and_migrated() {
    let workspace = workspace(
        r#"stack stack.toml "'new'" "$secret"; stack sealed.toml "'sealed'" "$secret"; export LEASEHOLD_STORE=data
        $LH init; $LH log create jobs --block-store blocks; seq 3 | $LH log append jobs; $LH maintain
        $LH migrate data stack.toml --offline"#,
    );
    assert!(workspace.run("$LH log repair jobs --adopt").expect(0).stderr.contains("does not"));
    assert!(workspace.run("$LH check").expect(1).stderr.contains("is encrypted, but"));
    workspace.run("$LH migrate blocks sealed.toml --offline").expect(0);
    assert!(workspace.run("$LH check").expect(4).stderr.contains("old store of a migration"));
    workspace.run("$LH log repair jobs --replace blocks sealed.toml; $LH check --read").expect(0);
}

#[test]
fn encrypted_block_store_is_replaced_after_a_change() {
    for (store, change) in
        [("'new'", "migrate blocks new --offline"), ("{ hot = 'blocks', cold = 'cold' }", "init new.toml")]
    {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; stack old.toml "'blocks'" "$secret"; stack new.toml "{store}" "$secret"
            $LH init; $LH log create jobs --block-store old.toml; seq 3 | $LH log append jobs; $LH maintain; $LH {change}"#
        ));
        assert!(workspace.run("$LH check").expect(4).stderr.contains("--replace"));
        workspace.run("$LH log repair jobs --replace old.toml new.toml && $LH check --read").expect(0);
    }
}

#[test]
fn encrypted_store_with_blocks_can_be_combined() {
    for store in [
        "{ partitions = ['data', 'two'] }",
        "{ home = 'data', copies = ['two'] }",
        "{ hot = 'data', cold = 'two' }",
    ] {
        let workspace = workspace(&format!(
            r#"stack blocks.toml "'blocks'" "$secret"; stack stack.toml "'data'" "$secret"
            $LH init; $LH log create jobs --block-store blocks.toml; seq 3 | $LH log append jobs; $LH maintain
            stack stack.toml "{store}" "$secret""#
        ));
        workspace.run("$LH init; $LH log repair jobs --adopt; $LH maintain; $LH check --read").expect(0);
    }
}
