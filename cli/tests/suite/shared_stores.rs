//! Commands with another stack file than that of production, on a store that production uses.

use crate::workspace::{ENCRYPTED, Workspace};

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
fn rekey_after_a_change_of_routes_needs_no_old_key() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old.toml fs:data 1; encrypted keys.toml fs:data 2 1
        echo 'store = [{{ keys = "a", url = "fs:one" }}, {{ url = "fs:data" }}]' > stack.toml
        tail -n 1 keys.toml >> stack.toml
        $LH init backup; $LH --store old.toml put a 1; $LH --store old.toml snapshot create backup"#
    ));
    workspace.run("$LH routes change old.toml stack.toml; $LH rekey").expect(0);
}

#[test]
fn export_without_a_layer_warns() {
    let workspace = Workspace::new(&format!("{ENCRYPTED}; encrypted stack.toml fs:data 1; $LH put a 1"));
    assert!(workspace.run("$LH --store data export files").expect(0).stderr.contains("layer encrypt"));
}

#[test]
fn store_with_values_does_not_become_a_replica() {
    let workspace = Workspace::new(
        r#"echo 'store = { home = "fs:data", copies = ["fs:other"] }' > stack.toml
        $LH --store data put a 1; $LH --store other put b 2"#,
    );
    workspace.run("$LH get a").expect_error(2, "use an empty store");
    workspace.run("$LH check data; $LH check other").expect(0);
}

#[test]
fn change_of_a_route_to_its_clone_is_refused() {
    let workspace = Workspace::new(
        r#"echo 'store = [{ keys = "a", url = "fs:one" }, { url = "fs:two" }]' > stack.toml
        $LH put a 1; $LH put b 2; cp -a one new-one; cp -a two new-two; sed s/fs:/fs:new-/g stack.toml > new.toml"#,
    );
    workspace.run("$LH routes change stack.toml new.toml").expect_error(2, "is a clone");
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
#[cfg(feature = "sqlite")]
fn copied_database_is_a_clone_and_a_renamed_one_is_not() {
    let workspace = Workspace::new(
        r#"echo 'store = { home = "sqlite:data/db", copies = ["fs:replica"] }' > stack.toml
        mkdir data; $LH put a 1; $LH maintain; $LH init backup; $LH snapshot create backup
        cp -a data clone; sed s/data/clone/ stack.toml > clone.toml"#,
    );
    assert!(workspace.run("$LH adopt clone.toml -n").expect(0).stdout.contains("make the clone"));
    workspace
        .run("$LH --store clone.toml snapshot create backup; $LH snapshot prune backup --keep 1")
        .expect(0);
    workspace.run("mv data moved; sed -i s/data/moved/ stack.toml").expect(0);
    workspace.run("$LH maintain; $LH check --repository backup").expect(0);
    workspace
        .run("cp -a moved data; rm -r moved; sed -i s/moved/data/ stack.toml; $LH adopt; $LH maintain")
        .expect(0);
}

#[test]
fn rekey_finds_an_old_key_that_is_first_in_another_file() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted one.toml fs:one 1; encrypted two.toml fs:two 1; encrypted backup.toml fs:backup 1
        echo 'store = [{{ keys = "a", url = "one.toml" }}, {{ url = "two.toml" }}]' > stack.toml
        $LH put a 1; $LH put b 2; $LH init backup; $LH snapshot create backup.toml; encrypted one.toml fs:one 2 1"#
    ));
    let report = workspace.run("$LH rekey backup.toml").expect(1).stdout;
    assert!(report.contains("/two: 1, such as \"b\"") && report.contains("by snapshot objects"), "{report}");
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
fn route_that_could_not_read_the_values_is_refused() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted stack.toml fs:secret 1; encrypted keys.toml fs:secret 2; $LH put a 1
        printf 'store = "fs:data"\nlayer = [{{ compress = {{ codec = "lz4" }} }}]' > compressed.toml
        $LH --store compressed.toml put b 2
        echo 'store = [{{ keys = "a", url = "fs:one" }}, {{ url = "fs:data" }}]' > plain.toml
        sed s/data/two/ plain.toml | tee other-key.toml > wrong-key.toml
        tail -n 1 keys.toml >> other-key.toml; tail -n 1 stack.toml | sed s/key1/key2/ >> wrong-key.toml"#
    ));
    for files in ["stack.toml other-key.toml", "stack.toml wrong-key.toml", "compressed.toml plain.toml"] {
        workspace.run(&format!("$LH routes change {files}")).expect_error(2, "could not read");
    }
}

#[test]
fn restore_does_not_combine_a_store_with_values() {
    let workspace = Workspace::new(
        r#"echo 'store = { hot = "fs:data", cold = "fs:cold" }' > stack.toml
        $LH init backup; $LH --store data put a old; $LH --store data snapshot create backup"#,
    );
    for flags in ["--dry-run", "--replace"] {
        workspace.run(&format!("$LH snapshot restore backup {flags}")).expect_error(2, "has values");
        workspace.run("$LH init cold").expect(0);
    }
    workspace.run("$LH check data --repository backup; $LH init; $LH snapshot restore backup").expect(0);
}

#[test]
fn rekey_of_an_empty_store_calls_no_key_unused() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml fs:data 2 1; encrypted typo.toml fs:typo 2 1; $LH put a 1; $LH init typo"
    ));
    workspace.run("$LH rekey typo.toml --force").expect_error(2, "has no snapshots");
    workspace.run("$LH init backup; $LH --store typo.toml snapshot create backup").expect(0);
    workspace.run("$LH --store typo.toml rekey").expect_error(2, "has no keys");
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

#[test]
fn quiet_sync_reports_the_values_that_the_primary_has_lost() {
    let workspace = Workspace::new(
        r#"echo 'store = { home = "fs:data", copies = ["fs:replica"] }' > stack.toml
        $LH put a 1; $LH put b 2; $LH maintain; rm data/a"#,
    );
    assert!(workspace.run("$LH maintain -q").expect(0).stderr.contains("in the trash"));
}

#[test]
fn rekey_above_a_namespace_names_the_other_ones() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted stack.toml fs:data 2 1
        sed -i 's/layer = \[/&{{ namespace = {{ name = "x" }} }}, /' stack.toml; $LH put a 1"#
    ));
    assert!(workspace.run("$LH rekey").expect(0).stdout.contains("not checked: other namespaces"));
}

#[test]
fn check_of_a_snapshot_that_lacked_a_layer_fails() {
    let workspace = Workspace::new(
        r#"printf 'store = "fs:data"\nlayer = [{ compress = { codec = "lz4" } }]' > stack.toml
        $LH init backup; yes | head -n 5000 | $LH put a -; $LH --store data snapshot create backup"#,
    );
    assert!(workspace.run("$LH check --repository backup").expect(4).stderr.contains("layer compress"));
    workspace.run("$LH snapshot create backup; $LH check --repository backup").expect(0);
}
