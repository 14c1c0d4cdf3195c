//! The command `mirror`.

use std::fs;

use crate::support::{leasehold, run};

#[test]
fn mirror_commands_copy_and_compare_all_keys() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| format!("fs:{}?durable=false", directory.path().join(name).display());
    let (file, home, copy) = (directory.path().join("stack.toml"), path("home"), path("copy"));
    fs::write(&file, format!("store = {{ home = {home:?}, copies = [{copy:?}] }}")).unwrap();
    let file = file.to_str().unwrap();
    run(&mut leasehold(["init", file])).expect(0);
    let command = |arguments: &[&str]| run(&mut leasehold(["--config", file].iter().chain(arguments)));

    // The command waits for the copy before it ends.
    command(&["put", "report", "42 orders"]).expect(0);
    assert_eq!(run(&mut leasehold(["--store", &copy, "get", "report"])).expect(0).stdout, "42 orders");
    assert!(command(&["mirror", "status"]).expect(0).stdout.ends_with("  never complete\n"));

    // A program that writes to home without the mirror.
    run(&mut leasehold(["--store", &home, "put", "report", "43 orders"])).expect(0);
    assert_eq!(command(&["mirror", "verify"]).expect(4).stdout, "report\n");
    assert_eq!(command(&["mirror", "run"]).expect(0).stdout, "compared 1 key, copied 1\n");
    assert_eq!(command(&["mirror", "verify", "--contents"]).expect(0).stdout, "");
    let status = run(&mut leasehold(["mirror", "status", file, "--json"])).expect(0).json();
    assert!(status["last_pass"].is_string() && status["error"].is_null(), "{status}");
    run(&mut leasehold(["mirror", "run", &home])).expect_error(2, "has no copies");

    // The directory with the home store is lost.
    let new = path("new");
    run(&mut leasehold(["mirror", "restore", &new, &copy])).expect(0);
    assert_eq!(run(&mut leasehold(["--store", &new, "get", "report"])).expect(0).stdout, "43 orders");
}
