//! Restores through other layers than those of the saved store.

use crate::support::workspace::workspace;

#[test]
fn recovery_writes_no_floor_for_a_tenant_with_another_key() {
    for (layer, command) in [("", "snapshot restore backup"), ("$secret", "adopt")] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layer}"; stack app.toml "'data'" "$app, $secret"; sed -i 's/"1"/"2"/' app.toml
            $LH init; $LH put a 1; $LH snapshot create backup.toml; $LH --store app.toml lock job -- true; $LH {command}"#
        ));
        workspace.run("$LH --store app.toml ids allocate orders 1").expect(0);
    }
}

#[test]
fn restore_of_compressed_values_names_their_layer() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$lz4"; $LH init; seq 2000 | $LH put a -; $LH --store data snapshot create backup"#,
    );
    assert!(
        workspace.run("$LH --store new snapshot restore backup").expect(0).stderr.contains("layer compress")
    );
}
