//! The old store of a migration, before and after its release.

use crate::support::workspace::workspace;

#[test]
#[cfg(target_os = "linux")]
fn move_of_a_released_store_is_not_complete() {
    for change in ["migrate old new", "routes change old route.toml"] {
        let workspace = workspace(&format!(
            r#"stack route.toml "[{{ keys = 'a', url = 'one' }}, {{ url = 'two' }}]"; $LH init old; $LH --store old put a 1
            $LH {change} {}; $LH migrate old --release; $LH --store old put b 1"#,
            if change.starts_with("migrate") { "--offline" } else { "" }
        ));
        workspace.run(&format!("$LH {change}")).expect_error(2, "was released");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn namespace_of_a_migrated_store_refuses_writes() {
    for layer in ["$secret", "{ verify = {} }"] {
        let workspace = workspace(&format!(
            r#"for name in old new; do stack $name.toml "'$name'" "{layer}"; done
            stack stack.toml "'old'" "{layer}, $app"; $LH init; $LH put a 1; $LH migrate old.toml new.toml --offline"#
        ));
        for command in ["put a 2", "ids allocate a 1"] {
            workspace.run(&format!("$LH {command}")).expect_error(2, "old store of a migration");
        }
        workspace.run("$LH get a; $LH migrate old.toml --release; $LH put a 2").expect(0);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn old_store_of_a_migration_is_combined_only_after_release() {
    for store in [
        "{ home = 'data', copies = ['other'] }",
        "{ hot = 'data', cold = 'other' }",
        "[{ keys = 'b', url = 'other' }, { url = 'data' }]",
        "{ partitions = ['data', 'other'] }",
        "{ regions = [{ name = 'a', url = 'data' }, { name = 'b', url = 'other', keys = 'b' }], region = 'a' }",
    ] {
        let workspace = workspace(&format!(
            r#"$LH init data; $LH --store data put a 1; $LH migrate data new --offline; $LH init other; stack stack.toml "{store}""#
        ));
        for command in ["ls", "init", "--store data put a 2"] {
            workspace.run(&format!("$LH {command}")).expect_error(2, "old store of a migration");
        }
        workspace.run("$LH migrate data --release; $LH init; $LH put a 2").expect(0);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn part_of_a_migrated_store_accepts_no_writes() {
    for store in ["{ hot = 'data', cold = 'other' }", "[{ keys = 'b', url = 'other' }, { url = 'data' }]"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH init; $LH put a 1; $LH migrate stack.toml new --offline"#
        ));
        for command in ["put a 2", "ids allocate a 1"] {
            workspace.run(&format!("$LH --store data {command}")).expect_error(2, "old store of a migration");
        }
        workspace.run("$LH migrate stack.toml --release; $LH put a 2").expect(0);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn stack_file_of_an_ended_migration_names_its_successor() {
    for command in ["migrate new newer --offline", "init mirror.toml"] {
        let workspace = workspace(
            r#"stack stack.toml "{ old = 'old', new = 'new' }"; stack mirror.toml "{ home = 'new', copies = ['replica'] }"
            $LH init old; $LH --store old put a 1; $LH migrate old new --offline; $LH init; $LH put a 2"#,
        );
        workspace.run(&format!("$LH {command}")).expect(0);
        workspace.run("$LH get a").expect_error(2, "use the current stack file");
    }
}

#[test]
fn primary_of_a_migrated_mirror_accepts_no_write() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH put a 1; $LH migrate stack.toml new --offline"#,
    );
    for command in ["put a 2", "snapshot create backup"] {
        workspace.run(&format!("$LH --store data {command}")).expect_error(2, "old store of a migration");
    }
    workspace.run("$LH migrate stack.toml --release; $LH --store data put a 2").expect(0);
}
