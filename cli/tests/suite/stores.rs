//! Creating a store, and the messages for a store that does not exist or cannot be opened.

use std::fs;

use crate::{
    support::{Running, TestStore, leasehold, run},
    workspace::Workspace,
};

/// Commands that must not create a store, because its path may be mistyped.
const COMMANDS: [&[&str]; 23] = [
    &["get", "k"],
    &["stat", "k"],
    &["ls"],
    &["del", "k"],
    &["cas", "k", "old", "new"],
    &["update", "k", "--", "echo", "new"],
    &["watch", "k"],
    &["lock", "l", "--", "true"],
    &["lock", "l", "--shared", "--", "true"],
    &["semaphore", "s", "--permits", "2", "--", "true"],
    &["locks"],
    &["locks", "break", "l"],
    &["elect", "e", "--", "true"],
    &["leader", "e"],
    &["ids", "allocate", "orders", "10"],
    &["cluster", "join"],
    &["cluster", "status"],
    &["cluster", "members"],
    &["cluster", "shards"],
    &["cluster", "watch"],
    &["demo", "--json"],
    &["serve", "s3", "--listen", "127.0.0.1:0"],
    &["stack"],
];

#[test]
fn missing_store_is_refused_and_not_created() {
    let store = TestStore::missing();
    for (directory_exists, words) in [(false, "no such directory"), (true, "no store in this directory")] {
        if directory_exists {
            fs::create_dir(store.path()).unwrap();
        }
        for arguments in COMMANDS {
            let mut command = store.command(arguments);
            command.env("AWS_ACCESS_KEY_ID", "id").env("AWS_SECRET_ACCESS_KEY", "secret");
            // Some of these commands would run until they are interrupted.
            let refused = Running::start(command).wait().expect_error(2, words);
            assert!(refused.stderr.contains("leasehold init URL"), "{refused:?}");
        }
        assert_eq!(store.path().exists(), directory_exists);
    }
    assert_eq!(fs::read_dir(store.path()).unwrap().count(), 0);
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
fn write_creates_store_with_message() {
    for arguments in [&["put", "k", "1"][..], &["incr", "k"], &["cas", "k", "--absent", "1"]] {
        let store = TestStore::missing();
        let first = store.run(arguments).expect(0);
        assert_eq!(
            first.stderr,
            format!("leasehold: created a new store in fs:{}\n", store.path().display())
        );
        assert_eq!(store.run(["put", "k", "1"]).expect(0).stderr, "");
        let store = TestStore::missing();
        assert_eq!(store.run([&["--quiet"], arguments].concat()).expect(0).stderr, "");
    }
    // A command that fails because of its arguments creates nothing.
    let store = TestStore::missing();
    for arguments in [&["put", "a\n", "v"][..], &["put", "k", "@/no/such/file"], &["incr", "_locks/l"]] {
        store.run(arguments).expect(2);
    }
    assert!(!store.path().exists());
}

#[test]
fn directory_that_cannot_be_written_is_not_created() {
    use std::os::unix::fs::PermissionsExt;
    let store = TestStore::missing();
    let path = store.path();
    fs::create_dir(&path).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o555)).unwrap();
    if fs::write(path.join("file"), "").is_ok() {
        leasehold_testkit::skip("non-root", "run it as a user that cannot write everywhere");
        return;
    }
    for arguments in [&["init"][..], &["put", "k", "v"]] {
        store.run(arguments).expect_error(4, "cannot be written");
        let below = format!("{}/below", path.display());
        run(&mut leasehold([&["--store", &below], arguments].concat())).expect_error(4, "cannot be created");
    }
}

#[test]
fn help_explains_all_parameters_of_stores() {
    let help = run(&mut leasehold(["help", "stores"])).expect(0).stdout;
    assert_eq!(run(&mut leasehold(["stores"])).expect(0).stdout, help);
    for store in ["fs:x", "s3://photos", "r2://account/photos"] {
        let url = format!("{store}?nonsense=1");
        let refused = run(&mut leasehold(["--store", &url, "ls"])).expect(2).stderr;
        let (_, known) = refused.trim().split_once("use one of: ").expect("the message lists them");
        for name in known.split(", ") {
            assert!(help.contains(&format!("  {name}=")), "{name} of {store} is missing");
        }
    }
}

#[test]
fn completions_and_manual_contain_all_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let script = run(&mut leasehold(["completions", shell])).expect(0).stdout;
        assert!(script.contains("semaphore") && script.contains("start-after"), "{shell}");
        assert!(!script.contains("demo-node") && !script.contains("log-job"), "{shell}");
    }
    let directory = tempfile::tempdir().unwrap();
    let pages = directory.path().join("man/man1");
    run(&mut leasehold(["man", pages.to_str().unwrap()])).expect(0);
    assert!(fs::read_to_string(pages.join("leasehold.1")).unwrap().contains("Exit codes"));
    assert!(fs::read_to_string(pages.join("leasehold-get.1")).unwrap().contains("Exits with 1"));
    assert!(!pages.join("leasehold-demo-node.1").exists());
}

#[test]
fn verbose_prints_internal_events() {
    let store = TestStore::new();
    assert_eq!(store.run(["lock", "l", "--", "true"]).expect(0).stderr, "");
    let events = store.run(["lock", "l", "--verbose", "--", "true"]).expect(0).stderr;
    assert!(events.contains("DEBUG leasehold_coordination"), "{events}");
}

#[test]
fn missing_bucket_setting_is_explained() {
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("config");
    fs::write(&config, "[default]\n[profile work]\nregion = eu-west-1\n").unwrap();
    for (url, words) in [
        ("s3://photos", "add ?region=NAME to its URL"),
        ("s3://photos?profile=wrok", "no profile \"wrok\"; use one of: default, work"),
    ] {
        let mut command = leasehold(["--store", url, "get", "k"]);
        for name in
            ["AWS_PROFILE", "AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"]
        {
            command.env_remove(name);
        }
        command
            .env("AWS_CONFIG_FILE", &config)
            .env("AWS_SHARED_CREDENTIALS_FILE", directory.path().join("none"));
        run(command.env("AWS_EC2_METADATA_DISABLED", "true")).expect_error(2, words);
    }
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
fn put_after_an_interrupted_creation_creates_the_store() {
    let workspace = Workspace::new("$LH init data; rm data/.leasehold/format");
    assert_eq!(
        workspace.run("$LH --store data put a 1 > /dev/null; $LH --store data get a").expect(0).stdout,
        "1"
    );
}
