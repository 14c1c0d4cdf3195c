//! Primaries that were set back in place, and the logs that return from the trash of a replica.

use crate::support::workspace::{Workspace, workspace};

/// Runs `before`, saves the primary, runs `lost`, and restores it. No sync sees the later state.
fn set_back(before: &str, lost: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "{{ home = 'sqlite:data.db', copies = ['replica'] }}"
        $LH init; {before}; $LH maintain; $LH put unsynced 1; sqlite3 data.db '.backup old.db'
        {lost}; sqlite3 data.db '.restore old.db'"#
    ))
}

#[test]
fn refusal_of_a_sync_lasts_until_it_is_accepted() {
    for accept in ["adopt --accept-older", "mirror run --accept-older-home"] {
        let workspace = set_back("$LH incr a", "$LH incr a; $LH put b 1");
        workspace.run("$LH mirror run").expect_error(2, "older value");
        workspace.run("$LH incr a").expect(0);
        workspace.run("$LH mirror run").expect_error(2, "older value");
        workspace.run(&format!("$LH {accept}; $LH maintain")).expect(0);
        assert!(workspace.run("$LH check").expect(1).stderr.contains(r#"in the trash: "b""#));
    }
}

#[test]
fn refused_primary_compacts_no_log() {
    let workspace = set_back("true", "$LH put unsynced 2; seq 9 | $LH log append jobs");
    workspace.run("$LH mirror run").expect(2);
    workspace.run("echo 1 | $LH log append other; $LH maintain").expect(4);
    workspace.run("$LH --store replica ls --all | grep other/0/0/segments").expect(1);
}

#[test]
fn outdated_repository_is_not_pruned() {
    let create = "$LH --store source snapshot create stack.toml";
    let workspace =
        set_back(&format!("$LH init source; $LH --store source put a 1; {create}; {create}"), "$LH maintain");
    workspace.run("$LH snapshot prune stack.toml --keep 1").expect_error(2, "old copy");
}
