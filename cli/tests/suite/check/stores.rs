//! Problems that `check` finds in combined stores and repositories.

use crate::support::workspace::workspace;

#[test]
#[cfg(target_os = "linux")]
fn check_warns_of_a_sync_or_tier_run_in_the_future() {
    let Some(library) = crate::support::faketime::faketime_library() else { return };
    for store in ["{ home = 'data', copies = ['replica'] }", "{ hot = 'data', cold = 'cold' }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH init; $LH put a 1; LD_PRELOAD={library:?} FAKETIME=+400d $LH maintain"#
        ));
        assert!(workspace.run("$LH check").expect(1).stderr.contains("in the future"), "{store}");
        workspace.run("$LH maintain; $LH check").expect(0);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn check_follows_the_order_of_snapshots_and_not_their_times() {
    let Some(library) = crate::support::faketime::faketime_library() else { return };
    let workspace = workspace(&format!(
        r#"stack stack.toml "'data'"; $LH init; $LH put a old; LD_PRELOAD={library:?} FAKETIME=+400d $LH snapshot create backup"#
    ));
    assert!(workspace.run("$LH check --repository backup").expect(1).stderr.contains("in the future"));
    let lose_data =
        r#"$LH put a new; $LH snapshot create backup > new; rm -r backup/*/data%/"$(cut -d' ' -f1 new)%""#;
    workspace.run(lose_data).expect(0);
    assert!(workspace.run("$LH check --repository backup").expect(4).stderr.contains("cannot restore"));
}
