//! The command `detach`.

use crate::support::workspace::workspace;

#[test]
fn primary_of_a_nested_mirror_is_not_detached_alone() {
    let workspace = workspace(
        r#"stack hot.toml "{ home = 'data', copies = ['replica'] }"
        stack stack.toml "{ hot = 'hot.toml', cold = 'cold' }"; $LH put a 1; cp -a data clone"#,
    );
    workspace.run("$LH detach clone").expect_error(2, "outermost stack file");
}

#[test]
fn detached_clone_leaves_the_backups_of_its_original_alone() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack sealed.toml "'backup'" "$secret"
        $LH put a 1; $LH snapshot create sealed.toml > first; $LH snapshot create sealed.toml
        cp -a data clone; $LH detach clone; $LH --store clone snapshot create sealed.toml"#,
    );
    workspace.run("$LH --store clone snapshot prune sealed.toml --keep 1").expect(0);
    workspace.run("$LH snapshot verify sealed.toml $(cut -d' ' -f1 first)").expect(0);
}

#[test]
#[cfg(target_os = "linux")]
fn saved_original_is_not_detached_through_a_link() {
    let workspace =
        workspace("$LH --store data put a 1; $LH --store data snapshot create backup; ln -s data staging");
    workspace.run("$LH detach staging").expect_error(2, "not known to be a clone");
}

#[test]
fn range_of_a_detached_clone_is_foreign_in_its_original() {
    for margin in [0, 5] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; $LH init; $LH ids allocate a 10; $LH maintain; cp -a data clone
            $LH detach clone --skip-ids {margin}; $LH ids allocate a 100
            $LH ids release a "$($LH --store clone ids allocate a 10)""#
        ));
        assert!(workspace.run("$LH ids allocate a 10").stdout.starts_with("a:110-"), "{margin}");
    }
}

#[test]
fn interrupted_detach_has_raised_the_ids() {
    for store in ["'data'", "{ hot = 'data', cold = 'cold' }", "{ home = 'data', copies = ['replica'] }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$secret"; $LH put a 1; $LH maintain; cp -a data clone; sed -i s/data/clone/ stack.toml"#
        ));
        // The command ends when it cannot print its result.
        workspace.run(r#"! $LH detach --json > /dev/full; sed -i "1c store = 'clone'" stack.toml"#).expect(0);
        assert!(!workspace.run("$LH ids allocate orders 5").expect(0).stdout.contains(":0-5:"), "{store}");
    }
}

#[test]
fn detached_namespace_of_an_adopted_store_is_no_clone() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold' }" "$app"; $LH put a 1; $LH maintain; $LH adopt
        cp -a data clone; sed -i s/data/clone/ stack.toml; $LH detach; stack stack.toml "'clone'" "$app""#,
    );
    workspace.run("$LH check").expect(0);
}

#[test]
fn empty_replica_can_be_detached() {
    let workspace = workspace(r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init"#);
    workspace.run("$LH detach replica --force").expect(0);
}
