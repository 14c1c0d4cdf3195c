//! Restores into a log that has messages, and has lost its settings.

use crate::support::workspace::{Workspace, workspace};

/// Runs `saved`, creates a snapshot, runs `later`, and removes the settings of the log.
fn lose_settings(saved: &str, later: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "'data'"; add() {{ for text; do echo $text | $LH log append jobs; done; }}
        {saved}; $LH snapshot create backup; {later}; $LH del _cluster/logs/jobs/settings --force"#
    ))
}

/// Returns each combination of slots and segments in the snapshot and in the store.
fn compactions() -> impl Iterator<Item = (&'static str, &'static str)> {
    let steps = ["true", "$LH log compact jobs"];
    steps.into_iter().flat_map(move |saved| steps.map(|later| (saved, later)))
}

fn messages(workspace: &Workspace) -> String {
    workspace.run("$LH log read jobs").expect(0).stdout.replace('\n', "")
}

#[test]
fn snapshot_of_the_same_log_keeps_the_later_messages() {
    for (saved, later) in compactions() {
        let workspace = lose_settings(&format!("add 1 2; {saved}; add 3"), &format!("add 4; {later}; add 5"));
        // A saved segment can end after the root, which the cut corrects.
        workspace.run("$LH snapshot restore backup | grep 'restored 1 log'").expect(0);
        workspace.run("$LH log repair jobs --cut").expect(0);
        assert_eq!(messages(&workspace), "12345");
    }
}

#[test]
fn snapshot_of_another_history_overwrites_no_message() {
    for (saved, later) in compactions() {
        let workspace = lose_settings(
            &format!("add 1; cp -a data old; add 2 3; {saved}"),
            &format!("rm -r data; mv old data; add a b; {later}"),
        );
        workspace.run("$LH snapshot restore backup").expect(1);
        workspace.run("$LH log repair jobs --cut").expect(0);
        assert_eq!(messages(&workspace), "1ab");
    }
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

#[test]
fn damaged_settings_are_not_blamed_on_the_repository() {
    let workspace = lose_settings("add 1", "add 2");
    let key = "_cluster/logs/jobs/settings";
    let restored = workspace.run(&format!("$LH put {key} damage --force; $LH snapshot restore backup"));
    assert!(restored.expect(1).stderr.contains("the settings of log"));
    workspace
        .run(&format!("$LH del {key} --force; $LH snapshot restore backup; $LH log repair jobs --cut"))
        .expect(0);
    assert_eq!(messages(&workspace), "12");
}
