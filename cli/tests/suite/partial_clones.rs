//! A stack file for staging that names a clone, and one store of production.

use crate::workspace::{ENCRYPTED, Workspace};

#[test]
fn partial_clone_changes_no_key_of_its_original() {
    for store in [
        r#"[{ keys = "a", url = "fs:shared" }, { url = "fs:data" }]"#,
        r#"[{ keys = "a", url = "fs:shared" }, { url = "data-layers.toml" }]"#,
        r#"[{ keys = "a", url = "fs:shared" }, { url = "data-tiers.toml" }]"#,
        r#"{ partitions = ["fs:shared", "fs:data"] }"#,
        r#"{ old = "fs:data", new = "fs:shared" }"#,
        r#"{ region = "eu", regions = [{ name = "us", url = "fs:shared", keys = "a" }, { name = "eu", url = "fs:data" }] }"#,
    ] {
        let workspace = Workspace::new(&format!(
            r#"{ENCRYPTED}; encrypted data-layers.toml fs:data 1
            sed -i 's/layer = \[/&{{ namespace = {{ name = "x" }} }}, /' data-layers.toml
            echo 'store = {{ hot = "fs:data", cold = "fs:cold" }}' > data-tiers.toml
            echo 'store = {store}' | tee stack.toml > data.toml
            $LH init data; for key in a b c d; do $LH put $key old; done; cp -a data clone
            for file in data*.toml; do sed s/data/clone/ $file > clone${{file#data}}; done"#
        ));
        let scrub = "for key in a b c d; do $LH put $key new; $LH del $key; done";
        let refused = workspace.run(&format!("set +e; LEASEHOLD_STORE=clone.toml; {scrub}"));
        assert!(refused.stderr.contains("which still exists"), "{store}: {refused:?}");
        assert_eq!(workspace.run("for key in a b c d; do $LH get $key; done").stdout, "old".repeat(4));
        // Without the original, the clone is a store that has moved to another disk.
        workspace.run(&format!("rm -r data; LEASEHOLD_STORE=clone.toml; {scrub}")).expect(0);
    }
}

#[test]
fn clone_that_shares_no_store_accepts_writes() {
    let workspace = Workspace::new(
        r#"echo 'store = [{ keys = "a", url = "fs:one" }, { url = "fs:two" }]' > stack.toml
        $LH put a old; cp -a one new-one; cp -a two new-two; sed s/fs:/fs:new-/g stack.toml > whole.toml
        $LH init backup; $LH --store data put b old; $LH --store data snapshot create backup
        cp -a data other-two; sed s/fs:/fs:other-/g stack.toml > combined.toml"#,
    );
    workspace.run("$LH --store whole.toml put a new; $LH --store whole.toml put b new").expect(0);
    assert!(workspace.run("$LH init combined.toml").expect(0).stderr.contains("has values, and becomes"));
    workspace.run("$LH --store combined.toml put a new").expect(0);
}

#[test]
fn partial_clone_ends_no_migration() {
    let workspace = Workspace::new(
        r#"echo 'store = { old = "fs:old", new = "fs:new" }' > stack.toml
        $LH --store old put a 1; $LH init; cp -a old old-clone; cp -a new new-clone"#,
    );
    for stores in ["old-clone new", "old new-clone"] {
        for flag in ["--offline", "--release"] {
            workspace.run(&format!("$LH migrate {stores} {flag}")).expect_error(2, "still exists");
        }
    }
    workspace
        .run("$LH migrate old-clone new-clone --offline; $LH put b 2; $LH migrate old new --offline")
        .expect(0);
}
