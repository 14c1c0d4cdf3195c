//! Repositories that have layers or underlying stores.

use crate::support::workspace::{ENCRYPTED, Workspace, workspace};

#[test]
fn migrated_repository_is_reported_and_still_restores() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH migrate backup new --offline"#,
    );
    assert!(workspace.run("$LH check --repository backup").expect(4).stderr.contains("was migrated"));
    assert!(
        workspace.run("$LH --store trial snapshot restore backup").expect(0).stderr.contains("was migrated")
    );
    workspace.run("$LH check --repository new").expect(0);
}

#[test]
fn catalog_with_a_lost_key_of_staging_can_be_repaired() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted old.toml fs:backup 1; encrypted new.toml fs:backup 2 1
        $LH init backup; $LH --store data put a 1; $LH --store data snapshot create old.toml
        $LH --store staging snapshot restore old.toml"
    ));
    let created = workspace.run("$LH --store staging snapshot create new.toml").expect(0);
    workspace.run("$LH snapshot repair old.toml").expect_error(4, "--key-is-lost");
    workspace.run("$LH snapshot repair old.toml --key-is-lost").expect(0);
    let id = created.stdout.split(' ').next().unwrap();
    workspace.run(&format!("$LH snapshot prune old.toml {id}")).expect(0);
    workspace.run("$LH check data --repository old.toml --read").expect(0);
}

#[test]
fn repository_without_its_layer_marks_no_damage() {
    let workspace = Workspace::new(
        r#"printf 'store = "fs:backup"\nlayer = [{ compress = { codec = "lz4" } }]' > backup.toml
        $LH init backup; yes | head -n 5000 | $LH --store data put a -; $LH --store data snapshot create backup.toml"#,
    );
    for command in ["prune backup --keep 1", "verify backup", "verify backup --read"] {
        workspace.run(&format!("$LH snapshot {command}")).expect_error(2, "layer compress");
    }
    workspace.run("$LH check data --repository backup.toml").expect(0);
}

#[test]
fn part_of_a_combined_repository_is_not_changed() {
    let workspace = Workspace::new(
        r#"echo 'store = [{ keys = "_snapshots/data/**", url = "fs:one" }, { url = "fs:two" }]' > backup.toml
        $LH init backup.toml; $LH --store data put a 1; $LH --store data snapshot create backup.toml"#,
    );
    for command in ["create two", "prune two --keep 1", "repair two"] {
        workspace.run(&format!("$LH --store data snapshot {command}")).expect_error(2, "use the stack file");
    }
    workspace.run("$LH snapshot verify two").expect(4);
    workspace.run("$LH check data --repository backup.toml").expect(0);
}

#[test]
fn lost_cold_data_of_a_repository_is_found_and_not_reused() {
    let workspace = Workspace::new(
        r#"echo 'store = { hot = "fs:hot", cold = "fs:cold", min-idle = "0s", min-bytes = "10KiB" }' > backup.toml
        echo 'store = "fs:data"' > stack.toml; $LH init backup.toml; seq 10000 | $LH put a -
        $LH snapshot create backup.toml > first; $LH maintain backup.toml; rm -r cold/_snapshots*"#,
    );
    workspace.run("$LH check --repository backup.toml").expect(4);
    workspace.run("$LH snapshot create backup.toml; $LH check --repository backup.toml --read").expect(0);
    workspace.run("$LH snapshot verify backup.toml $(cut -c 1-16 first)").expect(4);
}
