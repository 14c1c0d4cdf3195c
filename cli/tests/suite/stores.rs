//! The kinds of stores, and the messages for a store that does not exist or cannot be opened.

mod cloud_services;
#[cfg(all(feature = "azure", feature = "gcs"))]
mod credentials;
mod defaults;
mod latest;
mod layers;
mod minio;
mod round_trips;
#[cfg(feature = "sqlite")]
mod sqlite;
mod transient_errors;

use std::fs;

use crate::support::{Running, TestStore, leasehold, run};

/// Commands that must not create a store, because its path may be mistyped.
const COMMANDS: [&[&str]; 22] = [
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
            assert!(refused.stderr.contains("leasehold init"), "{refused:?}");
        }
        assert_eq!(store.path().exists(), directory_exists);
    }
    assert_eq!(fs::read_dir(store.path()).unwrap().count(), 0);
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
