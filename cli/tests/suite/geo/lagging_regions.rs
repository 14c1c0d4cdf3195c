//! Commands in a region that lacks the last writes of another one.

use crate::support::workspace::{Workspace, workspace};

/// Returns regions of which that of `stack.toml` has missed the write of `new` to `keys`.
///
/// The repository `backup` has the state before, in which the key `a` is `old`.
fn lagging_region(layer: &str, keys: &str) -> Workspace {
    workspace(&format!(
        r#"regions="[{{ name = 'us', url = 'us', keys = 'a' }}, {{ name = 'eu', url = 'eu' }}]"
        for at in eu us; do stack $at.toml "{{ region = '$at', write-anywhere = 'm/*', regions = $regions }}" "{layer}"; done
        cp eu.toml stack.toml; $LH init; $LH put a old; $LH maintain; $LH snapshot create backup
        mv eu away; for key in {keys}; do $LH --store us.toml put $key new; done; mv away eu"#
    ))
}

#[test]
fn restore_and_import_in_a_lagging_region_replace_values() {
    for command in ["snapshot restore backup", "import files"] {
        let workspace = lagging_region("", "a");
        assert!(workspace.run("$LH export files").expect(0).stderr.contains("outdated replicas"));
        workspace.run(&format!("$LH {command} --replace")).expect(0);
        assert_eq!(workspace.run("$LH --store us.toml get a").stdout, "old");
    }
}

#[test]
fn commands_that_write_decide_by_the_primary_region() {
    for command in ["cas a new newer", "update a -- sed s/new/newer/"] {
        let workspace = lagging_region("", "a");
        assert_eq!(workspace.run("$LH get a").stdout, "old");
        workspace.run(&format!("$LH {command}")).expect(0);
        assert_eq!(workspace.run("$LH --store us.toml get a").stdout, "newer");
    }
}

#[test]
fn recursive_delete_finds_a_key_that_the_region_lacks() {
    let workspace = lagging_region("", "a");
    workspace.run("$LH del a; mv eu away; $LH --store us.toml put a new; mv away eu").expect(0);
    workspace.run("$LH del -r a").expect(0);
    workspace.run("$LH --store us.toml get a").expect(1);
}
