//! The command `detach`.

use crate::support::workspace::workspace;

#[test]
#[cfg(target_os = "linux")]
fn saved_original_is_not_detached_through_a_link() {
    let workspace = workspace(
        "$LH init data; $LH --store data put a 1; $LH --store data snapshot create backup; ln -s data staging",
    );
    workspace.run("$LH detach staging").expect_error(2, "not known to be a clone");
}

#[test]
fn range_of_a_detached_clone_is_foreign_in_its_original() {
    for margin in [0, 5] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; $LH init; $LH ids allocate a 10; $LH maintain; cp -a data clone
            $LH detach clone --skip-ids {margin}; $LH ids allocate a 100
            range=$($LH --store clone ids allocate a 10); start=${{range#a:}}
            $LH ids release a "$range" --from ${{start%%-*}}"#
        ));
        assert!(workspace.run("$LH ids allocate a 10").stdout.starts_with("a:110-"), "{margin}");
    }
}

#[test]
fn interrupted_detach_has_raised_the_ids() {
    for store in ["'data'", "{ hot = 'data', cold = 'cold' }", "{ home = 'data', copies = ['replica'] }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$secret"; $LH init; $LH put a 1; $LH maintain; cp -a data clone; sed -i s/data/clone/ stack.toml"#
        ));
        // The command ends when it cannot print its result.
        workspace.run(r#"! $LH detach --json > /dev/full; sed -i "1c store = 'clone'" stack.toml"#).expect(0);
        assert!(!workspace.run("$LH ids allocate orders 5").expect(0).stdout.contains(":0-5:"), "{store}");
    }
}

#[test]
fn empty_replica_can_be_detached() {
    let workspace = workspace(r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init"#);
    workspace.run("$LH detach replica --force").expect(0);
}
