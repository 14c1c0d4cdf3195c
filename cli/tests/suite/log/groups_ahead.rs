//! Logs whose group has committed more messages than they have. It would skip new messages.

use crate::support::workspace::{Workspace, workspace};

/// The store `clone` has the messages from before those that its group has committed.
fn with_torn_clone() -> Workspace {
    workspace(
        r#"stack stack.toml "'data'"; $LH init; seq 3 | $LH log append jobs; $LH maintain; cp -a data clone
        seq 5 | $LH log append jobs; $LH log move-group jobs g --to end
        groups=_cluster%/logs%/jobs%/0%; cp -a data/$groups/groups% clone/$groups"#,
    )
}

#[test]
fn snapshot_of_a_group_that_is_ahead_is_incomplete() {
    let workspace = with_torn_clone();
    assert!(
        workspace.run("$LH --store clone snapshot create backup").expect(4).stderr.contains("incomplete")
    );
    workspace.run("$LH --store clone log repair jobs --cut");
    workspace.run("$LH --store clone snapshot create backup").expect(0);
}

#[test]
fn detach_reports_a_group_that_is_ahead() {
    let failed = with_torn_clone().run("$LH detach clone").expect(4);
    assert!(failed.stderr.contains("not whole: jobs"), "{failed:?}");
}
