//! A finished migration that stays an underlying store of another combined store.

use crate::support::workspace::{Workspace, workspace};

/// Returns a workspace in which `store` contains `inner.toml`, whose old store is deleted.
fn after_migration(store: &str, layers: &str) -> Workspace {
    workspace(&format!(
        r#"$LH init old; stack inner.toml "{{ old = 'old', new = 'new' }}"; stack stack.toml "{store}" "{layers}"
        $LH init; seq 99999 | $LH put a -; $LH maintain
        $LH migrate old new --offline | grep 'keep all stack files'; rm -r old; $LH maintain"#
    ))
}

const MIRROR: &str = "{ home = 'inner.toml', copies = ['other'] }";

#[test]
fn new_store_has_the_role_of_its_migration() {
    let workspace = after_migration("{ partitions = ['other', 'inner.toml'] }", "");
    for command in ["snapshot create backup", "ids allocate s 1", "lock job -- true", "adopt"] {
        let outcome = workspace.run(&format!("$LH --store new {command}"));
        assert!(outcome.code != 0 && outcome.stderr.contains("of partitions"), "{command}: {outcome:?}");
    }
    workspace.run("$LH snapshot create backup; $LH ids allocate s 1").expect(0);
}

#[test]
fn old_store_that_is_created_again_stops_no_program() {
    let nested = after_migration(MIRROR, "");
    nested.run("$LH init old; $LH --store old put b 1; $LH stat a; $LH maintain; $LH check --read").expect(0);
    let alone = workspace(
        r#"stack stack.toml "{ old = 'old', new = 'new' }"
        $LH init old; $LH --store old put a 1; $LH migrate old new --offline; rm -r old; $LH init old"#,
    );
    alone.run("$LH stat a").expect(0);
    alone.run("$LH --store old put b 1; $LH stat a").expect(2);
}
