//! Migrations of stores with layers or namespaces.

use crate::support::workspace::workspace;

#[test]
#[cfg(target_os = "linux")]
fn store_that_a_migration_has_encrypted_is_tiered_by_another() {
    let workspace = workspace(
        r#"stack new.toml "'new'" "$secret"; stack wrong.toml "{ hot = 'new', cold = 'cold' }" "$secret"
        sed s/new/hot/ wrong.toml > stack.toml; $LH init old; $LH --store old put a 1; $LH migrate old new.toml --offline"#,
    );
    workspace.run("$LH init wrong.toml").expect_error(4, "into new stores with `leasehold migrate`");
    workspace.run("$LH migrate new.toml stack.toml --offline; $LH get a; $LH maintain").expect(0);
}

#[test]
fn namespace_follows_the_migration_of_an_outer_one() {
    for layers in ["$(within prod/shop)", "$(within prod), $(within shop)"] {
        let workspace = workspace(&format!(
            r#"within() {{ echo "{{ namespace = {{ name = '$1' }} }}"; }}
            stack old.toml "'data'" "$(within prod)"; stack new.toml "'new'" "$(within prod)"
            stack stack.toml "'data'" "{layers}"; $LH init; $LH put a 1; $LH migrate old.toml new.toml --offline"#
        ));
        for write in ["put a 2", "ids allocate orders 1"] {
            workspace.run(&format!("$LH {write}")).expect_error(2, "accepts no writes");
        }
        workspace.run("$LH migrate old.toml --release; $LH put a 2").expect(0);
    }
}
