//! The commands `mirror restore` and `mirror recover`.

use crate::support::workspace::workspace;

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
fn mirror_restore_raises_ids_before_programs_can_start() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH ids allocate orders 5
        $LH maintain; rm -r data; sed -i s/data/new/ stack.toml"#,
    );
    let output = workspace.run("$LH mirror restore stack.toml 2>&1").expect(0).stdout;
    assert!(output.find("raised all ids").unwrap() < output.find("\nrestored ").unwrap(), "{output}");
}
