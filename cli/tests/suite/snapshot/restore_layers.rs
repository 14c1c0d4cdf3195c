//! Restores through other layers than those of the saved store.

use crate::support::workspace::workspace;

#[test]
fn restore_encrypts_nothing_inside_of_checksums_again() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "{ verify = {} }, $secret"; stack new.toml "'new'" "$secret"
        $LH put a 1; $LH --store data snapshot create backup"#,
    );
    workspace.run("$LH --store new.toml snapshot restore backup -q").expect_error(2, "encoded twice");
}

#[test]
fn restored_store_refuses_a_restore_without_its_layer() {
    let workspace = workspace(
        r#"$LH --store data put a 1; $LH --store data snapshot create backup
        stack stack.toml "'new'" "$secret"; $LH snapshot restore backup; $LH del a"#,
    );
    workspace.run("$LH --store new snapshot restore backup").expect_error(2, "the layer encrypt");
}

#[test]
fn recovery_writes_no_floor_for_a_tenant_with_another_key() {
    for (layer, command) in [("", "snapshot restore backup"), ("$secret", "adopt")] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layer}"; stack app.toml "'data'" "$app, $secret"; sed -i 's/"1"/"2"/' app.toml
            $LH put a 1; $LH snapshot create backup; $LH --store app.toml lock job -- true; $LH {command}"#
        ));
        workspace.run("$LH --store app.toml ids allocate orders 1").expect(0);
    }
}

#[test]
fn restore_through_atomic_leaves_no_marker_for_the_next_one() {
    for layers in ["{ atomic = {} }", "$secret, { atomic = {} }", "{ atomic = {} }, $app"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['replica'] }}" "{layers}"
            $LH --store old put a 1; $LH --store old snapshot create backup
            $LH snapshot restore backup; $LH maintain; rm -r data"#
        ));
        workspace
            .run("$LH mirror restore; $LH snapshot create backup; $LH check --read --repository backup")
            .expect(0);
    }
}

#[test]
fn restore_of_compressed_values_names_their_layer() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$lz4"; seq 2000 | $LH put a -; $LH --store data snapshot create backup"#,
    );
    assert!(
        workspace.run("$LH --store new snapshot restore backup").expect(0).stderr.contains("layer compress")
    );
}
