//! The command `routes`.

mod change;
#[cfg(all(feature = "raft", target_os = "linux"))]
mod encryption;
mod members;

use std::fs;

use crate::support::{leasehold, run, workspace::Workspace};

#[test]
fn change_divides_a_store_and_joins_it_again() {
    let directory = tempfile::tempdir().unwrap();
    let command = |line: &str| run(leasehold(line.split(' ')).current_dir(&directory));
    for (file, keys, url) in
        [("a.toml", "a/**", "fs:fast"), ("b.toml", "b/**", "fs:fast"), ("in.toml", "a/**", "fs:data/x")]
    {
        let text = format!("store = [{{ keys = {keys:?}, url = {url:?} }}, {{ url = \"fs:data\" }}]");
        fs::write(directory.path().join(file), text).unwrap();
    }
    command("init fs:data").expect(0);
    for key in ["a/1", "b/1"] {
        command(&format!("--store fs:data put {key} {key}")).expect(0);
    }
    let plan = command("routes change fs:data a.toml --dry-run").expect(0).stdout;
    assert!(plan.starts_with("would copy 1 value (3 B), and delete each"), "{plan}");
    assert!(!directory.path().join("fast").exists());
    command("routes change fs:data in.toml --json").expect_error(2, "is inside of");

    for (old, new, deleted) in [("fs:data", "a.toml", 1), ("a.toml", "b.toml", 2), ("b.toml", "fs:data", 1)] {
        let change = format!("routes change {old} {new} --json");
        assert_eq!(command(&change).expect(0).json()["deleted"], deleted);
        assert_eq!(command(&change).expect(0).json()["deleted"], 0);
        for key in ["a/1", "b/1"] {
            assert_eq!(command(&format!("--store {new} get {key}")).expect(0).stdout, key);
        }
    }
}

#[test]
fn change_from_a_combined_store_with_layers_moves_values() {
    let workspace = Workspace::new(
        r#"
        echo 'store = { partitions = ["fs:1", "fs:2"] }' > inner.toml
        echo 'store = [{ keys = "a/**", url = "fs:fast" }, { url = "inner.toml" }]' > new.toml
        cp inner.toml stack.toml
        echo 'layer = [{ verify = {} }]' | tee -a new.toml >> stack.toml
        $LH init; $LH put a/1 first; $LH put b/1 second"#,
    );
    assert_eq!(workspace.run("$LH routes change stack.toml new.toml --json").expect(0).json()["deleted"], 1);
    let values = workspace.run("$LH --store new.toml get a/1; $LH --store new.toml get b/1").expect(0).stdout;
    assert_eq!(values, "firstsecond");
}

#[test]
fn replaced_single_store_refuses_writes_until_it_returns() {
    let workspace = Workspace::new(
        r#"echo 'store = [{ keys = "a/**", url = "fs:fast" }, { url = "fs:rest" }]' > stack.toml
        $LH init fs:data; $LH --store fs:data put a/1 first; $LH routes change fs:data stack.toml"#,
    );
    for command in ["put late 1", "ids allocate orders 1", "lock job -- true"] {
        workspace.run(&format!("$LH --store fs:data {command}")).expect_error(2, "accepts no writes");
    }
    workspace.run("$LH routes change stack.toml fs:data; $LH --store fs:data put b 2").expect(0);
    workspace.run("$LH routes change fs:data stack.toml; $LH migrate fs:data --release").expect(0);
    workspace.run("$LH --store fs:data put other 3").expect(0);
    assert_eq!(workspace.run("$LH get a/1; $LH get b").expect(0).stdout, "first2");

    workspace.run("$LH routes change fs:fast fs:missing").expect(2);
    assert!(!workspace.path("missing").exists());
}
