//! The command `init`, and other commands that create a store.

use std::fs;

use crate::support::{
    Running, TestStore, leasehold, run,
    workspace::{Workspace, workspace},
};

#[test]
fn directory_with_other_files_does_not_become_a_store_by_itself() {
    let directory = tempfile::tempdir().unwrap();
    let (file, path) = (directory.path().join("hostname"), directory.path().display().to_string());
    fs::write(&file, "db01").unwrap();
    let put = |url: &str| run(&mut leasehold(["--store", url, "put", "hostname", "x"]));
    for url in [&path, &format!("fs:{path}"), &format!("fs://{path}?durable=false")] {
        put(url).expect_error(2, "there is no store in this directory");
        assert_eq!(fs::read(&file).unwrap(), b"db01");
    }
    run(&mut leasehold(["conformance", &path])).expect_error(2, "contains other files, such as \"hostname\"");
    run(&mut leasehold(["init", &path])).expect(0);
    put(&path).expect(0);
}

#[test]
fn init_names_a_missing_underlying_store() {
    let workspace =
        workspace(r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH put a 1"#);
    assert_eq!(workspace.run("$LH init").expect(0).stderr, "");
    assert!(workspace.run("rm -r replica; $LH init").expect(0).stderr.contains("(copy 1) is missing"));
}

#[test]
fn init_creates_store_once() {
    let store = TestStore::missing();
    let path = store.path();
    let path = path.to_str().unwrap();
    let created = run(&mut leasehold(["init", path])).expect(0).stdout;
    assert_eq!(created, format!("created a new store in fs:{path}\n"));
    store.run(["put", "k", "v"]).expect(0);
    assert!(store.run(["init"]).expect(0).stdout.ends_with("is a store already\n"));
    assert_eq!(store.run(["init", "--json"]).expect(0).json()["created"], false);
    assert_eq!(store.run(["get", "k"]).expect(0).stdout, "v");

    run(&mut leasehold(["init"])).expect_error(2, "no store is given");
    run(&mut leasehold(["init", "mem:"])).expect_error(2, "cannot open mem:");
    run(&mut leasehold(["init", &format!("{path}/no/where")])).expect_error(2, "parent directory");
}

#[test]
fn directory_that_cannot_be_written_is_not_created() {
    use std::os::unix::fs::PermissionsExt;
    let store = TestStore::missing();
    let path = store.path();
    fs::create_dir(&path).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o555)).unwrap();
    leasehold_testkit::obey_file_modes();
    store.run(["init"]).expect_error(4, "cannot be written");
    run(&mut leasehold(["init", &format!("{}/below", path.display())])).expect_error(4, "cannot be created");
}

#[test]
fn missing_bucket_is_refused_and_created_by_init() {
    let store = TestStore::new();
    let keys = |mut command: std::process::Command| {
        command.env("AWS_ACCESS_KEY_ID", "id").env("AWS_SECRET_ACCESS_KEY", "secret");
        command
    };
    let server = Running::start(keys(store.command(["serve", "s3", "--listen", "127.0.0.1:0", "--json"])));
    let printed: serde_json::Value = serde_json::from_str(&server.next_line()).unwrap();
    let url = format!("s3://photos/2026?endpoint={}", printed["url"].as_str().unwrap());
    let on_bucket = |arguments: &[&str]| run(&mut keys(leasehold([&["--store", &url], arguments].concat())));
    for arguments in [&["get", "k"][..], &["put", "k", "v"], &["lock", "l", "--", "true"]] {
        let refused = on_bucket(arguments).expect_error(2, "bucket \"photos\" does not exist");
        assert!(refused.stderr.contains("leasehold init URL"), "{refused:?}");
    }
    assert_eq!(on_bucket(&["init", "--json"]).expect(0).json()["created"], true);
    assert_eq!(on_bucket(&["init", "--json"]).expect(0).json()["created"], false);
    on_bucket(&["put", "k", "v"]).expect(0);
    assert_eq!(store.run(["get", "photos/2026/k"]).expect(0).stdout, "v");
}

#[test]
fn init_after_an_interrupted_creation_creates_the_store() {
    let workspace = Workspace::new("$LH init data; rm data/.leasehold/format; $LH init data");
    assert_eq!(
        workspace.run("$LH --store data put a 1 > /dev/null; $LH --store data get a").expect(0).stdout,
        "1"
    );
}

#[test]
fn path_after_two_slashes_is_refused_and_a_tilde_is_the_home() {
    let workspace = Workspace::new(
        r#"mkdir home app; echo 'store = "~/data"' > app/stack.toml
        echo 'layer = [{ cache = { mode = "revalidate", capacity = "1MiB", disk = "~/cache" } }]' >> app/stack.toml"#,
    );
    workspace.run("$LH init fs:/$PWD/data").expect_error(2, "can be relative or absolute");
    let script = "export HOME=$PWD/home LEASEHOLD_STORE=app/stack.toml; $LH init; $LH put a 1; $LH get a";
    assert!(!workspace.run(script).expect(0).stderr.contains("warning"));
    assert!(workspace.path("home/data").exists() && workspace.path("home/cache").exists());
}
