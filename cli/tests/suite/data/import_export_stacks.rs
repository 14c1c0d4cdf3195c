//! The commands `import` and `export` on stores with layers or underlying stores.

use crate::support::workspace::{ENCRYPTED, Workspace, workspace};

#[test]
#[cfg(target_os = "linux")]
fn export_of_a_partition_warns() {
    let workspace = workspace(r#"stack stack.toml "{ partitions = ['a', 'b'] }"; $LH init; $LH put key 1"#);
    assert!(workspace.run("$LH --store a export part").expect(0).stderr.contains("can lack values"));
    assert!(!workspace.run("$LH export whole").expect(0).stderr.contains("can lack values"));
}

#[test]
fn export_writes_into_no_other_store() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; $LH put a new; $LH put other/a new; mkdir files; $LH init files/other; $LH --store files/other put a old"#,
    );
    for directory in ["files/other", "files/other/inner"] {
        workspace.run(&format!("$LH export {directory} --replace")).expect_error(2, "is a store");
    }
    assert!(workspace.run("$LH export files --replace").expect(1).stderr.contains("is a store"));
    assert_eq!(workspace.run("$LH --store files/other get a; cat files/a").stdout, "oldnew");
}

#[test]
#[cfg(feature = "sqlite")]
fn import_and_export_skip_the_files_of_their_database() {
    let workspace =
        workspace(r#"mkdir site; stack stack.toml "'sqlite:site/app.db'"; echo hello > site/page; $LH init"#);
    workspace.run("$LH import site").expect(1);
    assert_eq!(workspace.run("$LH ls").stdout, "page\n");
    workspace.run("$LH put app.db old; $LH export site --replace").expect(1);
    workspace.run("$LH get page | cmp - site/page").expect(0);
}

#[test]
fn import_by_url_leaves_encoded_values() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$secret"; stack small.toml "'small'" "$lz4"; mkdir files; yes | head -n 9999 > files/a
        $LH init other; $LH --store other import files
        $LH init; $LH import files; $LH maintain; $LH init small.toml; $LH --store small.toml import files"#,
    );
    let before = workspace.files();
    assert!(
        workspace.run("$LH --store data import files --replace").expect(1).stderr.contains("layer encrypt")
    );
    assert!(workspace.run("$LH --store small import files").expect(1).stderr.contains("layer compress"));
    workspace.assert_unchanged(&before);
}

#[test]
fn export_without_a_layer_warns() {
    let workspace =
        Workspace::new(&format!("{ENCRYPTED}; encrypted stack.toml fs:data 1; $LH init; $LH put a 1"));
    assert!(workspace.run("$LH --store data export files").expect(0).stderr.contains("layer encrypt"));
}

#[test]
fn transfer_replaces_nothing_with_its_stored_form() {
    for layer in ["$secret", "$lz4"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layer}"; yes | head -9000 > value; $LH init; $LH put a @value
            $LH --store data export files"#
        ));
        assert!(workspace.run("$LH import files --replace").expect(1).stderr.contains("without the layer"));
        workspace.run("$LH get a | cmp value; $LH export decoded").expect(0);
        workspace.run("$LH --store data export decoded --replace").expect(1);
        workspace.run("cmp decoded/a value").expect(0);
    }
}

#[test]
fn import_of_a_new_key_in_its_stored_form_warns() {
    let workspace = workspace(
        r#"stack old.toml "'old'" "$lz4"; stack stack.toml "'new'" "$lz4"
        seq 2000 > value; $LH init; $LH init old.toml; $LH --store old.toml put a @value; $LH --store old export files || true"#,
    );
    assert!(workspace.run("$LH import files").expect(0).stderr.contains("without the layer compress"));
}
