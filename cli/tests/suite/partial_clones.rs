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

#[test]
fn adopted_migration_refuses_the_stores_of_its_original() {
    let workspace = Workspace::new(
        r#"echo 'store = { old = "fs:old", new = "fs:new" }' > stack.toml
        $LH --store old put a 1; $LH init; cp -a old clone-old; cp -a new clone-new
        sed s/fs:/fs:clone-/ stack.toml > partial.toml; sed s/fs:/fs:clone-/g stack.toml > whole.toml"#,
    );
    workspace.run("$LH adopt partial.toml").expect_error(2, "would stop the original");
    workspace.run("$LH adopt whole.toml").expect(0);
    for command in
        ["--store partial.toml del a", "migrate clone-old new --offline", "migrate clone-old new --release"]
    {
        workspace.run(&format!("$LH {command}")).expect_error(2, "different clones");
    }
    workspace.run("$LH migrate clone-old clone-new --offline; $LH --store whole.toml del a").expect(0);
    assert_eq!(workspace.run("$LH get a").stdout, "1");
}

#[test]
fn hot_store_does_not_move_to_a_cloned_cold_store() {
    let workspace = Workspace::new(
        r#"echo 'store = { hot = "fs:hot", cold = "fs:cold" }' > stack.toml
        $LH put a 1; $LH maintain; cp -a cold new-cold; sed s/fs:/fs:new-/g stack.toml > new.toml"#,
    );
    workspace.run("$LH tier move new.toml --from hot").expect_error(2, "is a clone of that");
    workspace.run("$LH put a 2; rm -r cold; $LH tier move new.toml --from hot").expect(0);
}

#[test]
fn full_clone_of_a_mirror_over_tiers_needs_no_force() {
    let workspace = Workspace::new(
        r#"mkdir live; echo 'store = { hot = "fs:hot", cold = "fs:cold" }' > live/tiers.toml
        echo 'store = { home = "tiers.toml", copies = ["fs:replica"] }' > live/stack.toml
        $LH --store live/stack.toml put a 1; $LH maintain live/stack.toml; cp -a live clone
        sed s,fs:,fs:../live/, clone/stack.toml > clone/partial.toml"#,
    );
    workspace.run("$LH adopt clone/partial.toml").expect_error(2, "would stop the original");
    workspace
        .run("$LH adopt clone/stack.toml; $LH maintain clone/stack.toml; $LH maintain live/stack.toml")
        .expect(0);
}
