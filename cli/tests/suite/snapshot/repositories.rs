//! Repositories that have layers or underlying stores.

use crate::support::workspace::{ENCRYPTED, Workspace};

#[test]
fn catalog_with_a_lost_key_of_staging_can_be_repaired() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted old.toml fs:backup 1; encrypted new.toml fs:backup 2 1
        $LH init backup; $LH init data; $LH --store data put a 1; $LH --store data snapshot create old.toml
        $LH --store staging snapshot restore old.toml"
    ));
    let created = workspace.run("$LH --store staging snapshot create new.toml").expect(0);
    workspace.run("$LH snapshot repair old.toml").expect_error(4, "--key-is-lost");
    workspace.run("$LH snapshot repair old.toml --key-is-lost").expect(0);
    let id = created.stdout.split(' ').next().unwrap();
    workspace.run(&format!("$LH snapshot prune old.toml {id}")).expect(0);
    workspace.run("$LH check data --repository old.toml --read").expect(0);
}
