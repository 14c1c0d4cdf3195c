//! Restores into a log that has messages, and has lost its settings.

use crate::support::workspace::{Workspace, workspace};

/// Runs `saved`, creates a snapshot, runs `later`, and removes the settings of the log.
fn lose_settings(saved: &str, later: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "'data'"; $LH init; add() {{ for text; do echo $text | $LH log append jobs; done; }}
        {saved}; $LH snapshot create backup; {later}; $LH del _cluster/logs/jobs/settings --force"#
    ))
}

fn messages(workspace: &Workspace) -> String {
    workspace.run("$LH log read jobs").expect(0).stdout.replace('\n', "")
}

#[test]
fn lifted_retention_does_not_return() {
    let workspace = lose_settings(
        "$LH log create jobs --remove-consumed; add 1",
        "$LH log retention jobs --reset; add 2; $LH log consume jobs --group g --until-empty -- true",
    );
    assert!(workspace.run("$LH snapshot restore backup").expect(0).stderr.contains("set it again"));
    workspace.run("$LH maintain").expect(0);
    assert_eq!(messages(&workspace), "12");
}
