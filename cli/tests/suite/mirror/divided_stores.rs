//! Mirrors whose primary or replica divides its keys between several stores.

use crate::support::workspace::{self, Workspace};

const ROUTE: &str = "[{ keys = 'u/**', url = 'second' }, { url = 'first' }]";

const PARTITIONS: &str = "{ partitions = ['first', 'second'] }";

const MIRROR: &str = "{ home = 'parts.toml', copies = ['replica'] }";

const REGIONS: &str = "{ region = 'eu', regions = [{ name = 'eu', url = 'parts.toml' }, \
                       { name = 'us', url = 'replica', keys = 'us/**' }] }";

fn workspace(parts: &str, store: &str) -> Workspace {
    workspace::workspace(&format!(
        r#"stack parts.toml "{parts}"; stack stack.toml "{store}"; $LH put u/a 1; $LH maintain"#
    ))
}

/// Writes 20 keys, and replaces the second store with a backup that lacks them.
fn restore_second_store(workspace: &Workspace) {
    let script = "cp -a second old; mkdir -p files/u; (cd files/u; touch $(seq 20))
        $LH import files; $LH maintain; rm -r second; mv old second";
    workspace.run(script).expect(0);
}

#[test]
fn restored_part_of_a_primary_deletes_nothing() {
    for (parts, store) in [(ROUTE, MIRROR), (PARTITIONS, MIRROR), (ROUTE, REGIONS)] {
        let workspace = workspace(parts, store);
        restore_second_store(&workspace);
        assert!(workspace.run("$LH mirror run").expect(2).stderr.contains("mirror restore"));
        for command in ["$LH mirror verify --heal", "$LH mirror set-copies", "$LH adopt --force"] {
            workspace.run(command).expect(2);
        }
        workspace.run("test $($LH --store replica ls u/ | wc -l) = 21").expect(0);
    }
}

#[test]
fn restored_part_of_a_primary_can_be_accepted_or_replaced() {
    for command in [
        "$LH adopt --force --accept-older",
        "$LH mirror run --accept-older-home -n; $LH mirror run --accept-older-home",
        "sed -i s/parts.toml/new/ stack.toml; $LH mirror restore --force; $LH get u/20",
    ] {
        let workspace = workspace(ROUTE, MIRROR);
        restore_second_store(&workspace);
        workspace.run(&format!("{command}; $LH maintain; $LH mirror verify")).expect(0);
    }
}

#[test]
fn failed_part_of_a_primary_stops_no_other_key() {
    let script = "mv second away; $LH put b 2; $LH --store replica get b";
    workspace(ROUTE, MIRROR).run(script).expect(0);
}
