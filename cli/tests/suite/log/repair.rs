//! Repairs of logs that have lost messages or settings.

use crate::support::workspace::workspace;

#[test]
fn restore_over_the_cold_segments_of_a_log_needs_a_repair() {
    for resize in ["true", "$LH log resize jobs 2"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '2KiB' }}"
            seq 3000 | $LH log append jobs; $LH maintain; $LH snapshot create backup
            {resize}; seq 3001 6000 | $LH log append jobs; $LH maintain; rm -r data"#
        ));
        assert!(workspace.run("$LH tier recover trial cold").expect(0).stderr.contains("cannot be used"));
        assert!(workspace.run("$LH tier recover").expect(0).stderr.contains("cannot be used"));
        assert!(workspace.run("$LH snapshot restore backup").expect(4).stderr.contains("not whole: jobs"));
        workspace.run(&format!("{resize}; $LH log repair jobs --cut; seq 6000 > all")).expect(0);
        workspace.run("$LH log read jobs | sort -n | cmp - all").expect(0);
    }
}

#[test]
fn cut_keeps_the_later_of_two_histories() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; echo 1 | $LH log append jobs; $LH maintain; cp -a data lost
        echo 2 | $LH --store lost log append jobs; $LH maintain lost; seq 3 4 | $LH log append jobs; $LH maintain
        key=$($LH --store lost ls --all | grep /segments/ | tail -1); $LH --store lost get $key | $LH put $key - --force"#,
    );
    workspace.run("$LH log repair jobs --cut").expect(4);
    assert_eq!(workspace.run("$LH log read jobs").expect(0).stdout, "1\n3\n4\n");
}

#[test]
fn advice_after_a_lost_resize_returns_all_messages() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }"; $LH init
        seq 300 | $LH log append jobs; $LH maintain; cp -a hot old; seq 301 600 | $LH log append jobs
        $LH log resize jobs 2; seq 601 1900 | $LH log append jobs; $LH maintain; rm -r hot; mv old hot"#,
    );
    workspace.run("$LH tier recover").expect(4);
    assert!(workspace.run("$LH log repair jobs --cut").expect(4).stderr.contains("had lost a resize"));
    workspace.run("$LH check --read").expect(0);
    assert_eq!(workspace.run("$LH log read jobs").expect(0).stdout.lines().count(), 1900);
}

#[test]
fn dry_run_shows_the_cut_before_a_lost_resize() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; for n in 1 2 3; do echo $n | $LH log append jobs; done
        log=_cluster/logs/jobs; $LH get $log/settings > settings; $LH log resize jobs 2
        seq 9 | $LH log append jobs; $LH put $log/settings @settings --force
        $LH del $($LH ls --all $log/0/0/slots/ | head -1) --force"#,
    );
    let preview = workspace.run("$LH log repair jobs --cut --dry-run").expect(4).stderr;
    assert!(preview.contains("would be cut at"), "{preview}");
    assert!(workspace.run("$LH log repair jobs --cut").expect(4).stderr.contains("lacks messages"));
}

#[test]
fn settings_before_several_changes_hide_no_message() {
    for change in [
        "$LH log resize jobs 3",
        "$LH log resize jobs 3; $LH log resize jobs 4",
        "$LH log delete jobs --force; $LH log create jobs --partitions 2",
    ] {
        for mistake in ["true", "$LH log resize jobs 1"] {
            let workspace = workspace(&format!(
                r#"stack stack.toml "'data'"; $LH log create jobs --partitions 2; key=_cluster/logs/jobs/settings
                $LH get $key > old; {change}; seq 12 | tee all | $LH log append jobs
                $LH put $key @old --force; {mistake}"#
            ));
            workspace.run("$LH check").expect(4);
            workspace.run("$LH snapshot create backup").expect(4);
            let repair = "$LH log repair jobs --cut || true; echo 13 | tee -a all | $LH log append jobs";
            workspace
                .run(&format!("{repair}; $LH check --read; $LH log read jobs | sort -n | cmp - all"))
                .expect(0);
        }
    }
}

#[test]
fn cut_of_a_log_without_settings_returns_its_messages() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '2KiB' }" "$secret"
        seq 1000 | tee all | $LH log append jobs; $LH maintain; rm -r hot; $LH tier recover"#,
    );
    let before = workspace.files();
    workspace.run("$LH log repair jobs --cut --dry-run").expect_error(4, "has lost its settings");
    workspace.assert_unchanged(&before);
    assert!(workspace.run("$LH log repair jobs --cut").stderr.contains("becomes a shared log"));
    workspace.run("$LH maintain; $LH snapshot create backup; $LH log read jobs | cmp - all").expect(0);
}

#[test]
fn settings_of_a_deleted_log_hide_no_message_of_the_next() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; echo 0 | $LH log append jobs; $LH log delete jobs --force
        key=_cluster/logs/jobs/settings; $LH get $key > old; $LH check --read || true; $LH snapshot create backup
        $LH log create jobs; seq 12 | tee all | $LH log append jobs; $LH put $key @old --force"#,
    );
    workspace.run("$LH check").expect(4);
    workspace.run("$LH snapshot create backup").expect(4);
    workspace.run("$LH log repair jobs --cut; $LH check --read; $LH log read jobs | cmp - all").expect(0);
}

#[test]
fn cut_refuses_a_block_store_without_its_layer() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack blocks.toml "'blocks'" "$lz4"; yes aaaaaaaa | head -900 > messages
        $LH log create jobs --block-store blocks.toml; $LH log append jobs < messages; $LH maintain
        mv blocks.toml correct; stack blocks.toml "'blocks'""#,
    );
    workspace.run("$LH log repair jobs --cut").expect_error(2, "through the layer compress");
    workspace.run("mv correct blocks.toml; $LH maintain; $LH log read jobs | cmp - messages").expect(0);
}
