//! The commands `mirror restore` and `mirror recover`.

use crate::support::workspace::workspace;

/// Defines `mirror FILE PRIMARY REPLICAS`.
const MIRROR: &str = r#"mirror() { stack $1 "{ home = '$2', copies = [$3] }"; }"#;

#[test]
fn combined_replica_restores_the_records_above_its_mirror() {
    let workspace = workspace(
        r#"stack replica.toml "{ hot = 'hot', cold = 'cold' }"
        stack stack.toml "{ home = 'data', copies = ['replica.toml'] }" "$secret"; $LH put a 1"#,
    );
    for _ in 0..2 {
        workspace.run("$LH snapshot create backup; $LH maintain; $LH check --read").expect(0);
        workspace.run("rm -r data; $LH mirror restore").expect(0);
        assert_eq!(workspace.run("$LH get a").stdout, "1");
    }
}

#[test]
fn restore_of_a_mirrored_hot_store_cuts_no_cold_segment() {
    let workspace = workspace(
        r#"stack hot.toml "{ home = 'data', copies = ['replica'] }"; seq 600 > messages
        stack stack.toml "{ hot = 'hot.toml', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }"
        $LH init; $LH log append jobs < messages; $LH maintain; rm -r data"#,
    );
    assert!(workspace.run("$LH mirror restore hot.toml").expect(4).stderr.contains("outermost stack file"));
    workspace.run("$LH log read jobs | cmp - messages").expect(0);
}

#[test]
fn restore_of_a_migrated_mirror_fails_and_can_be_released() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH maintain
        $LH migrate stack.toml new --offline; rm -r data new"#,
    );
    assert!(workspace.run("$LH mirror restore restored replica").expect(4).stderr.contains("was migrated"));
    workspace.run("$LH migrate restored --release; $LH --store restored put a 2").expect(0);
}

#[test]
fn trial_restore_is_whole_and_receives_replicas() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH maintain
        stack next.toml "{ home = 'trial', copies = ['second'] }"; $LH mirror restore trial replica"#,
    );
    workspace.run("$LH check trial --read; $LH maintain trial").expect(0);
    workspace.run("$LH mirror set-copies next.toml; $LH maintain next.toml").expect(0);
}

#[test]
fn slots_below_the_segments_do_not_count_as_recovered() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; echo 1 | $LH log append jobs
        $LH maintain; cp -a data monday; echo 2 | $LH log append jobs; $LH mirror run
        rm -r data; mv monday data; $LH adopt --accept-older; echo 3 | $LH log append jobs; $LH maintain"#,
    );
    assert!(workspace.run("$LH mirror recover --since 1h").stderr.contains("left out"));
    let newest = "$LH mirror recover --id $($LH mirror kept | grep /slots/ | tail -1 | cut -d' ' -f1)";
    workspace.run(newest).expect(4);
}

#[test]
fn offsets_of_lost_messages_skip_no_new_ones() {
    for loss in [
        "mv replica away; $LH log resize jobs 2; seq 9 | $LH log append jobs; mv away replica; $consume
        rm -r data; $LH mirror restore; $LH log resize jobs 2",
        "cp -a data old; seq 9 | $LH log append jobs; $consume; $LH mirror run; rm -r data; mv old data
        $LH adopt --accept-older",
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['replica'] }}"; $LH init; echo 0 | $LH log append jobs
            consume="$LH log consume jobs --group g --until-empty -- cat"; $LH maintain
            {loss}; yes new | head -12 | $LH log append jobs; $LH mirror recover --since 1h || true"#
        ));
        let consumed = workspace.run("$LH log consume jobs --group g --until-empty -- cat").expect(0);
        assert_eq!(consumed.stdout.matches("new").count(), 12, "{loss}");
    }
}

#[test]
fn recovery_writes_no_empty_slot_into_a_log() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; seq 3 | $LH log append jobs
        $LH maintain; cp -a data old; seq 5 | $LH log append jobs; $LH log resize jobs 2; $LH maintain
        rm -r data; mv old data; $LH adopt --accept-older; seq 3 | $LH log append jobs"#,
    );
    workspace.run("$LH mirror recover --since 1h").expect(4);
    workspace.run("echo 4 | $LH log append jobs").expect(0);
}

#[test]
fn replicas_of_two_restores_are_not_called_the_same_store() {
    let workspace = workspace(&format!(
        r#"{MIRROR}; mirror stack.toml data "'one', 'two'"; $LH init; $LH put a 1; $LH maintain
        mirror stack.toml data "'one'"; $LH mirror set-copies stack.toml; $LH maintain; rm -r data
        mirror stack.toml second "'two'"; $LH mirror restore stack.toml; mirror stack.toml third "'two', 'one'""#
    ));
    workspace.run("$LH mirror restore stack.toml").expect_error(2, "follow different primaries");
}

#[test]
fn mirror_restore_raises_ids_before_programs_can_start() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH ids allocate orders 5
        $LH maintain; rm -r data; sed -i s/data/new/ stack.toml"#,
    );
    let output = workspace.run("$LH mirror restore stack.toml 2>&1").expect(0).stdout;
    assert!(output.find("raised all sequences").unwrap() < output.find("\nrestored ").unwrap(), "{output}");
}

#[test]
fn mirror_restore_looks_for_the_primary_of_each_replica() {
    let workspace = workspace(&format!(
        r#"{MIRROR}; mirror stack.toml live "'one', 'two'"; $LH init; $LH put a 1; $LH maintain
        mv live renamed; sed -i s/live/renamed/ stack.toml; mv one away; ! $LH maintain; mv away one
        mirror stack.toml new "'one', 'two'""#
    ));
    workspace.run("$LH mirror restore stack.toml").expect_error(2, "still exists");
}

#[test]
fn mirror_restore_keeps_the_mark_of_an_unfinished_restore() {
    let workspace = workspace(&format!(
        r#"{MIRROR}; mirror stack.toml live "'one'"; $LH init; $LH put a 1
        $LH put _snapshots/restoring '' --force; $LH mirror run stack.toml
        rm -r live; mirror stack.toml new "'one'"; $LH mirror restore stack.toml"#
    ));
    assert!(workspace.run("$LH snapshot create backup").expect(4).stderr.contains("being restored"));
}
