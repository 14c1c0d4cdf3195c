//! Stack files, and the command `stack`.

mod differing_layers;
mod drafts;
mod encryption;
mod misplaced_layers;
mod nested_stores;
mod routine_changes;

use std::fs;

use serde_json::json;

use crate::support::TestStore;

#[test]
fn stack_file_is_used_and_printed() {
    let store = TestStore::new();
    let file = store.path().with_extension("toml");
    let file = file.to_str().expect("the path is text");
    let write_stack = |layers: &str| fs::write(file, format!("store = {:?}\n{layers}", store.url())).unwrap();
    write_stack("[[layer]]\nretry = {}\n[[layer]]\nbatch = { mode = \"write-behind\", wait = \"1h\" }\n");
    // The layer delays the write, and the command waits for it.
    store.run(["--config", file, "put", "k", "v"]).expect(0);
    assert_eq!(store.run(["get", "k"]).expect(0).stdout, "v");
    assert_eq!(store.run(["--store", file, "get", "k"]).expect(0).stdout, "v");

    let stack = store.run(["--config", file, "stack"]).expect(0).stdout;
    assert!(stack.starts_with("batch") && stack.contains("weakens linearizable reads"), "{stack}");
    assert!(stack.contains("linearizable reads   no  because of batch"), "{stack}");
    assert!(stack.contains("\natomic batches       "), "{stack}");
    let stack = store.run(["--config", file, "stack", "--json"]).expect(0).json();
    assert_eq!(stack["levels"][0]["name"], "batch");
    assert_eq!(stack["levels"][0]["weakens"], json!(["linearizable"]));
    assert_eq!(stack["levels"][1]["name"], "retry");

    // Locks need a linearizable store.
    let refused = store.run(["--config", file, "lock", "l", "--", "true"]);
    assert!(refused.stderr.contains("linearizable"), "{}", refused.stderr);

    write_stack("[[layer]]\nretry = { tries = 3 }\n");
    let refused = store.run(["--config", file, "get", "k"]).expect(2);
    assert!(refused.stderr.contains("line 3: unknown field `tries`"), "{}", refused.stderr);
    assert_eq!(refused.stderr.lines().count(), 1);
}

#[test]
fn stack_of_several_stores_is_used_and_printed() {
    let store = TestStore::new();
    let (file, wal) = (store.path().with_extension("toml"), store.path().with_extension("wal.toml"));
    let wal_store = store.path().with_extension("wal");
    let text = format!("store = {wal_store:?}\n[[layer]]\nbatch = {{ mode = \"write-behind\" }}\n");
    fs::write(&wal, text).expect("the file is written");
    let text = format!("store = [{{ keys = \"wal/**\", url = {wal:?} }}, {{ url = {:?} }}]\n", store.url());
    fs::write(&file, text).expect("the file is written");
    let file = file.to_str().expect("the path is text");
    store.run(["--config", file, "init"]).expect(0);
    store.run(["--config", file, "put", "wal/1", "begin"]).expect(0);
    store.run(["--config", file, "put", "k", "v"]).expect(0);
    assert_eq!(store.run(["--config", file, "ls"]).expect(0).stdout, "k\nwal/1\n");
    assert_eq!(store.run(["ls"]).expect(0).stdout, "k\n");

    let stack = store.run(["--config", file, "stack"]).expect(0).stdout;
    for line in [
        "route",
        "  wal/**",
        "    batch",
        "  other keys",
        "linearizable reads   no  because of batch, for wal/**",
    ] {
        assert!(stack.lines().any(|printed| printed.starts_with(line)), "{line:?} is not in\n{stack}");
    }
    let stack = store.run(["--config", file, "stack", "--json"]).expect(0).json();
    assert_eq!(stack["levels"][0]["members"][0]["role"], "wal/**");
}

#[test]
fn unsuitable_stack_file_is_refused() {
    let store = TestStore::new();
    let file = store.path().with_extension("toml");
    let file = file.to_str().expect("the path is text");
    fs::write(file, "store = \"mem:\"\n[[layer]]\nretry = {}\n").unwrap();
    let refused = store.run(["--config", file, "lock", "l", "--", "true"]).expect(2);
    assert!(refused.stderr.contains("cannot open mem:"), "{}", refused.stderr);
    for url in ["s3://bucket/app.toml", "fs:x.toml", "stack.yaml"] {
        let refused = store.run(["--config", url, "put", "k", "v"]).expect(2);
        assert!(refused.stderr.contains("is not a stack file"), "{}", refused.stderr);
    }
}
