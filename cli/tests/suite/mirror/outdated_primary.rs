//! Primaries that were set back in place, and the logs that return from the trash of a replica.

use crate::support::workspace::{Workspace, workspace};

/// Runs `before`, saves the primary, runs `lost`, and restores it. No sync sees the later state.
#[cfg(feature = "sqlite")]
fn set_back(before: &str, lost: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "{{ home = 'sqlite:data.db', copies = ['replica'] }}"
        $LH init; {before}; $LH maintain; $LH put unsynced 1; sqlite3 data.db '.backup old.db'
        {lost}; sqlite3 data.db '.restore old.db'"#
    ))
}

/// Accepts a primary whose log has lost the effect of `lost`. The trash has these keys then.
fn with_log_in_trash(lost: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "{{ home = 'data', copies = ['replica'] }}"
        seq 3 | $LH log append jobs; $LH maintain; cp -a data old
        {lost}; $LH mirror run; rm -r data; mv old data; $LH adopt --accept-older"#
    ))
}

#[test]
#[cfg(feature = "sqlite")]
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
#[cfg(feature = "sqlite")]
fn refused_primary_compacts_no_log() {
    let workspace = set_back("true", "$LH put unsynced 2; seq 9 | $LH log append jobs");
    workspace.run("$LH mirror run").expect(2);
    workspace.run("echo 1 | $LH log append other; $LH maintain").expect(4);
    workspace.run("$LH --store replica ls --all | grep other/0/0/segments").expect(1);
}

#[test]
fn recovered_slot_leaves_no_gap() {
    let workspace = with_log_in_trash("for n in 4 5; do echo $n | $LH log append jobs; done");
    workspace.run("$LH mirror recover --id $($LH mirror kept | awk '/slots.*2$/ { print $1 }')").expect(4);
    assert_eq!(workspace.run("echo new | $LH log append jobs; $LH log read jobs").stdout, "1\n2\n3\nnew\n");
}

#[test]
fn recovered_log_has_all_messages() {
    for change in ["$LH maintain", "$LH log resize jobs 3"] {
        let workspace = with_log_in_trash(&format!(
            "seq 4 6 | $LH log append jobs; {change}; seq 7 9 | $LH log append jobs"
        ));
        for flag in ["--dry-run", ""] {
            let recover = workspace.run(&format!("$LH mirror recover --since 1h {flag}")).expect(4);
            assert!(recover.stderr.contains("its log has a later state"), "{}", recover.stderr);
        }
        workspace.run("seq 9 > all; $LH log read jobs | sort -n | cmp - all; $LH check --read").expect(0);
    }
}

#[test]
fn sync_removes_no_repository_that_its_primary_has_lost() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'primary', copies = ['replica'] }"; $LH init; $LH --store data put a 1
        $LH --store data snapshot create stack.toml; $LH maintain; rm -r primary/_snapshots*"#,
    );
    workspace.run("$LH mirror run").expect_error(2, "has lost");
    workspace
        .run("$LH snapshot verify replica --read; $LH mirror run --accept-older-home; $LH maintain")
        .expect(0);
}

#[test]
#[cfg(feature = "sqlite")]
fn outdated_repository_is_not_pruned() {
    let create = "$LH --store source snapshot create stack.toml";
    let workspace = set_back(&format!("$LH --store source put a 1; {create}; {create}"), "$LH maintain");
    workspace.run("$LH snapshot prune stack.toml --keep 1").expect_error(2, "old copy");
}
