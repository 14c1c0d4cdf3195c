//! Commands in a region that lacks the last writes of another one.

use crate::support::workspace::{Workspace, workspace};

/// Returns regions of which that of `stack.toml` has missed the write of `new` to `keys`.
///
/// The repository `backup` has the state before, in which the key `a` is `old`.
fn lagging_region(layer: &str, keys: &str) -> Workspace {
    workspace(&format!(
        r#"regions="[{{ name = 'us', url = 'us', keys = 'a' }}, {{ name = 'eu', url = 'eu' }}]"
        for at in eu us; do stack $at.toml "{{ region = '$at', write-anywhere = 'm/*', regions = $regions }}" "{layer}"; done
        cp eu.toml stack.toml; $LH put a old; $LH maintain; $LH snapshot create backup
        mv eu away; for key in {keys}; do $LH --store us.toml put $key new; done; mv away eu"#
    ))
}

#[test]
fn snapshot_in_a_lagging_region_has_the_last_writes() {
    let workspace = lagging_region("", "a m/1");
    workspace.run("$LH snapshot create backup; $LH --store trial snapshot restore backup").expect(0);
    assert_eq!(workspace.run("$LH --store trial get a; $LH --store trial get m/1").stdout, "newnew");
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
fn rekey_in_a_lagging_region_finds_the_last_writes() {
    let rotate = r#"(umask 077; printf %064d 2 > next); sed -i 's/keys = \[/&{ id = "2", file = "next" }, /' stack.toml"#;
    assert!(
        lagging_region("$secret", "m/1")
            .run(&format!("{rotate}; $LH rekey"))
            .expect(4)
            .stderr
            .contains("m/1")
    );
}

#[test]
fn change_of_routes_moves_the_keys_of_a_lagging_region() {
    let workspace = lagging_region("", "a m/1");
    let route = r#"echo "store = [{ keys = ['a', 'm/*'], url = 'one' }, { url = 'eu.toml' }]" > route.toml"#;
    for (old, new) in [("eu.toml", "route.toml"), ("route.toml", "eu.toml")] {
        workspace.run(&format!("{route}; $LH routes change {old} {new}")).expect(0);
        assert_eq!(
            workspace.run(&format!("$LH --store {new} get a; $LH --store {new} get m/1")).stdout,
            "newnew"
        );
    }
}
