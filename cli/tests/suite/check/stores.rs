//! Problems that `check` finds in combined stores and repositories.

use crate::support::workspace::{Workspace, workspace};

#[test]
#[cfg(target_os = "linux")]
fn check_reports_a_migrated_prefix_until_its_release() {
    let workspace = workspace(
        r#"for at in shared own; do stack $at.toml "'$at'" "$app"; done
        $LH --store shared.toml put a 1; $LH --store shared put b 1; $LH migrate shared.toml own.toml --offline"#,
    );
    assert!(workspace.run("$LH check shared").expect(4).stderr.contains("was migrated"));
    workspace.run("$LH migrate shared.toml --release; $LH check shared").expect(0);
}

#[test]
fn check_finds_a_lagging_replica_of_the_repository() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack backup.toml "{ home = 'backup', copies = ['replica'] }"
        $LH put a 1; $LH init backup.toml; $LH maintain backup.toml
        mv replica away; $LH snapshot create backup.toml; mv away replica"#,
    );
    assert!(
        workspace.run("$LH check --repository backup.toml").expect(4).stderr.contains("A replica differs")
    );
    workspace.run("$LH maintain backup.toml; $LH check --repository backup.toml").expect(0);
}

#[test]
#[cfg(target_os = "linux")]
fn check_warns_of_a_sync_or_tier_run_in_the_future() {
    let Some(library) = crate::support::faketime::faketime_library() else { return };
    for store in ["{ home = 'data', copies = ['replica'] }", "{ hot = 'data', cold = 'cold' }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH put a 1; LD_PRELOAD={library:?} FAKETIME=+400d $LH maintain"#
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
        r#"stack stack.toml "'data'"; $LH put a old; LD_PRELOAD={library:?} FAKETIME=+400d $LH snapshot create backup"#
    ));
    assert!(workspace.run("$LH check --repository backup").expect(1).stderr.contains("in the future"));
    let lose_data =
        r#"$LH put a new; $LH snapshot create backup > new; rm -r backup/*/data%/"$(cut -d' ' -f1 new)%""#;
    workspace.run(lose_data).expect(0);
    assert!(workspace.run("$LH check --repository backup").expect(4).stderr.contains("cannot restore"));
}

#[test]
fn check_reports_an_outdated_tiered_repository() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; stack tiers.toml "{ hot = 'hot', cold = 'cold' }"; $LH init tiers.toml
        $LH maintain tiers.toml; cp -a hot old; $LH maintain tiers.toml; rm -r hot; mv old hot"#,
    );
    assert!(workspace.run("$LH check --repository tiers.toml").expect(4).stderr.contains("old copy"));
}

#[test]
fn check_of_a_snapshot_that_lacked_a_layer_fails() {
    let workspace = Workspace::new(
        r#"printf 'store = "fs:data"\nlayer = [{ compress = { codec = "lz4" } }]' > stack.toml
        $LH init backup; yes | head -n 5000 | $LH put a -; $LH --store data snapshot create backup"#,
    );
    assert!(workspace.run("$LH check --repository backup").expect(4).stderr.contains("layer compress"));
    workspace.run("$LH snapshot create backup; $LH check --repository backup").expect(0);
}
