//! The command `rekey` on stores with several layers or underlying stores.

use crate::support::workspace::{ENCRYPTED, Workspace};

#[test]
fn rekey_finds_an_old_key_that_is_first_in_another_file() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted one.toml fs:one 1; encrypted two.toml fs:two 1; encrypted backup.toml fs:backup 1
        echo 'store = [{{ keys = "a", url = "one.toml" }}, {{ url = "two.toml" }}]' > stack.toml
        $LH init; $LH put a 1; $LH put b 2; $LH init backup; $LH snapshot create backup.toml; encrypted one.toml fs:one 2 1"#
    ));
    let report = workspace.run("$LH rekey backup.toml").expect(1).stdout;
    assert!(report.contains("/two: 1, such as \"b\"") && report.contains("by snapshot objects"), "{report}");
}

#[test]
fn rekey_of_an_empty_store_calls_no_key_unused() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml fs:data 2 1; encrypted typo.toml fs:typo 2 1; $LH init; $LH put a 1; $LH init typo"
    ));
    workspace.run("$LH rekey typo.toml").expect_error(2, "has no snapshots");
    workspace.run("echo 'store = \"backup\"' > backup.toml; $LH init backup; $LH --store typo.toml snapshot create backup.toml").expect(0);
    workspace.run("$LH --store typo.toml rekey").expect_error(2, "has no keys");
}

#[test]
fn rekey_above_a_namespace_names_the_other_ones() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted stack.toml fs:data 2 1
        sed -i 's/layer = \[/&{{ namespace = {{ name = "x" }} }}, /' stack.toml; $LH init; $LH put a 1"#
    ));
    assert!(workspace.run("$LH rekey").expect(0).stdout.contains("not checked: other namespaces"));
}

#[test]
fn rekey_finds_the_old_key_inside_of_a_value() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted old.toml old 1; encrypted stack.toml data 2 1
        $LH init old.toml; $LH --store old.toml put a 1; $LH --store old export files; $LH init; $LH import files"
    ));
    assert!(workspace.run("$LH rekey").expect(1).stdout.contains("two encryptions"));
    workspace.run("$LH put a 1; $LH rekey").expect(0);
}
