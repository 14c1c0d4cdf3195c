//! Commands with another stack file than that of production, on a store that production uses.

use crate::workspace::{ENCRYPTED, Workspace};

#[test]
fn clone_cannot_change_the_key_of_the_catalog() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted old.toml fs:backup 1; encrypted new.toml fs:backup 2 1
        $LH init backup; $LH --store data put a 1; $LH --store data snapshot create old.toml; cp -a data clone"
    ));
    for command in ["create new.toml", "prune new.toml --keep 1"] {
        let refused = workspace.run(&format!("$LH --store clone snapshot {command}")).expect(2);
        assert!(refused.stderr.contains("another key"), "{refused:?}");
    }
    workspace
        .run("$LH check data --repository old.toml; $LH --store data snapshot create new.toml")
        .expect(0);
}

#[test]
fn restore_into_a_partly_cloned_route_is_refused() {
    let workspace = Workspace::new(
        r#"echo 'store = [{ keys = "a", url = "fs:shared" }, { url = "fs:data" }]' > stack.toml
        $LH put a old; $LH init backup; $LH snapshot create backup; $LH put a new
        cp -a data clone; sed s/data/clone/ stack.toml > clone.toml"#,
    );
    workspace.run("$LH --store clone.toml snapshot restore backup --replace").expect_error(2, "is a clone");
    assert_eq!(workspace.run("$LH get a").stdout, "new");
}

#[test]
fn route_of_one_namespace_moves_no_other_keys() {
    let workspace = Workspace::new(
        r#"echo 'store = "fs:data"' > stack.toml
        echo 'store = [{ keys = "x/a", url = "fs:one" }, { url = "fs:two" }]' | tee all.toml > new.toml
        echo 'layer = [{ namespace = { name = "x" } }]' | tee -a stack.toml >> new.toml
        $LH put a 1; $LH routes change stack.toml new.toml -n; $LH --store data put y/a 2"#,
    );
    workspace.run("$LH routes change stack.toml new.toml").expect_error(2, "\"y/a\" is in another one");
    workspace
        .run("$LH --store data get y/a; $LH routes change data all.toml; $LH --store new.toml get a")
        .expect(0);
}

#[test]
fn maintain_without_the_layer_encrypt_writes_no_lease() {
    let workspace = Workspace::new(&format!("{ENCRYPTED}; encrypted stack.toml fs:data 1; $LH put a 1"));
    assert!(workspace.run("$LH maintain data").expect(4).stderr.contains("layer encrypt"));
    workspace.run("$LH maintain; $LH check --read").expect(0);
}

#[test]
fn rekey_after_a_change_of_routes_needs_no_old_key() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old.toml fs:data 1; encrypted keys.toml fs:data 2 1
        echo 'store = [{{ keys = "a", url = "fs:one" }}, {{ url = "fs:data" }}]' > stack.toml
        tail -n 1 keys.toml >> stack.toml
        $LH init backup; $LH --store old.toml put a 1; $LH --store old.toml snapshot create backup"#
    ));
    workspace.run("$LH routes change old.toml stack.toml; $LH rekey").expect(0);
}
