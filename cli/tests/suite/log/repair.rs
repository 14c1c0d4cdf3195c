//! Repairs of logs that have lost messages or settings.

use crate::support::workspace::workspace;

#[test]
fn cut_keeps_the_later_of_two_histories() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; echo 1 | $LH log append jobs; $LH maintain; cp -a data lost
        echo 2 | $LH --store lost log append jobs; $LH maintain lost; seq 3 4 | $LH log append jobs; $LH maintain
        key=$($LH --store lost ls --all | grep /segments/ | tail -1); $LH --store lost get $key | $LH put $key - --force"#,
    );
    workspace.run("$LH log repair jobs --cut").expect(4);
    assert_eq!(workspace.run("$LH log read jobs").expect(0).stdout, "1\n3\n4\n");
}

#[test]
fn dry_run_shows_the_cut_before_a_lost_resize() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; for n in 1 2 3; do $LH init; echo $n | $LH log append jobs; done
        log=_cluster/logs/jobs; $LH get $log/settings > settings; $LH log resize jobs 2
        seq 9 | $LH log append jobs; $LH put $log/settings @settings --force
        $LH del $($LH ls --all $log/0/0/slots/ | head -1) --force"#,
    );
    let preview = workspace.run("$LH log repair jobs --cut --dry-run").expect(4).stderr;
    assert!(preview.contains("would be cut at"), "{preview}");
    assert!(workspace.run("$LH log repair jobs --cut").expect(4).stderr.contains("lacks messages"));
}

#[test]
fn cut_refuses_a_block_store_without_its_layer() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack blocks.toml "'blocks'" "$lz4"; yes aaaaaaaa | head -900 > messages
        $LH init; $LH log create jobs --block-store blocks.toml; $LH log append jobs < messages; $LH maintain
        mv blocks.toml correct; stack blocks.toml "'blocks'""#,
    );
    workspace.run("$LH log repair jobs --cut").expect_error(2, "through the layer compress");
    workspace.run("mv correct blocks.toml; $LH maintain; $LH log read jobs | cmp - messages").expect(0);
}
