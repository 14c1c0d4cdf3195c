//! The upgrade of stores that preview 1 wrote, and the names that it used.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod crash_points;
mod expected;
mod records;
mod refusals;
mod sample;

use leasehold::{ErrorKind, Upgrade};

use self::sample::{Bucket, Directory, OLD_VALUES, content, encrypt};

#[tokio::test]
async fn upgraded_directory_has_the_expected_content() {
    let directory = Directory::new();
    let report = leasehold::upgrade(&directory.stack_file()).await.unwrap();
    assert_eq!((report.old_directory, report.converted, report.skipped), (true, OLD_VALUES, 0));
    // Old programs need the field `names`.
    assert_eq!(directory.format(), r#"{"format":1,"stripes":64,"path_encoding":"plain"}"#);
    expected::check(&directory.open().await.unwrap()).await;
}

#[tokio::test]
async fn upgraded_bucket_has_the_expected_content() {
    let bucket = Bucket::new().await;
    let report = Upgrade::of_store(bucket.store.clone()).encrypt(encrypt()).await.unwrap();
    assert_eq!((report.old_directory, report.converted, report.skipped), (false, OLD_VALUES, 0));
    expected::check(&bucket.store).await;
}

#[tokio::test]
async fn dry_run_counts_and_changes_nothing() {
    let directory = Directory::new();
    let before = directory.files();
    let report = leasehold::upgrade(&directory.stack_file()).dry_run(true).await.unwrap();
    assert_eq!((report.old_directory, report.converted, report.skipped), (true, OLD_VALUES, 0));
    assert_eq!(directory.files(), before);
}

#[tokio::test]
async fn second_upgrade_changes_nothing() {
    let directory = Directory::new();
    assert_eq!(leasehold::upgrade(&directory.stack_file()).await.unwrap().skipped, 0);
    let before = directory.files();
    let report = leasehold::upgrade(&directory.stack_file()).await.unwrap();
    assert_eq!((report.old_directory, report.converted, report.skipped), (false, 0, 0));
    assert_eq!(directory.files(), before);
}

#[tokio::test]
async fn upgrade_without_keys_leaves_encrypted_values_for_later() {
    let directory = Directory::new();
    let report = leasehold::upgrade(&directory.url()).await.unwrap();
    assert_eq!((report.converted, report.skipped), (OLD_VALUES - 1, 7));
    let store = directory.open().await.unwrap().layer(encrypt());
    refusals::assert_names_upgrade(store.head("encrypt/attributes").await);

    let report = leasehold::upgrade(&directory.stack_file()).await.unwrap();
    assert_eq!((report.converted, report.skipped), (1, 0));
    assert_eq!(store.head("encrypt/attributes").await.unwrap().unwrap().attributes, sample::attributes());
}

#[tokio::test]
async fn upgrade_changes_only_old_values() {
    let store = sample::in_memory().await;
    let before = content(&store).await;
    assert_eq!(Upgrade::of_store(store.clone()).encrypt(encrypt()).await.unwrap().skipped, 0);
    let after = content(&store).await;
    let changed = before.iter().filter(|(key, value)| after.get(*key) != Some(value));
    assert_eq!((changed.count() as u64, after.len()), (OLD_VALUES, before.len()));
}

#[tokio::test]
async fn upgrade_of_directory_with_a_running_writer_is_refused() {
    let directory = Directory::new();
    // Each process that has written locks such a file.
    let lock = std::fs::File::create(directory.path().join(".leasehold/stage/running.lock")).unwrap();
    lock.lock().unwrap();
    let before = directory.files();
    let error = leasehold::upgrade(&directory.url()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert_eq!(directory.files(), before);
}

#[tokio::test]
async fn upgrade_of_missing_directory_creates_nothing() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("typo");
    let error = leasehold::upgrade(path.to_str().unwrap()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StoreNotFound, "{error}");
    assert!(!path.exists());
}
