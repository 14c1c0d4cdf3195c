//! The conformance suite on S3 servers of other projects, and the calls that they get wrong.
//!
//! `scripts/servers` starts the servers and sets variables with their URLs. Without these variables
//! the tests are skipped.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::time::Duration;

use leasehold_conformance::{Effort, Options, Subject, run};
use leasehold_core::{Capability, ErrorKind, Key, PutOptions, Result, Store};
use leasehold_s3::S3;
use leasehold_testkit::minio::{self, Minio};

/// Runs the suite on the server whose URL is in `variable`.
fn run_suite(variable: &str, options: Options) {
    let Ok(endpoint) = std::env::var(variable) else {
        leasehold_testkit::skip("s3-servers", "run it with `scripts/servers run`");
        return;
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be created");
    let report = runtime.block_on(async {
        let variable = |name: &str| std::env::var(name).unwrap_or_else(|_| "test".to_owned());
        let bucket = S3::bucket("leasehold-conformance")
            .endpoint(endpoint)
            .region("us-east-1")
            .access_key(variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY"))
            // With many writers of one key, SeaweedFS delays each of them by up to a second.
            .timeout(Duration::from_secs(60))
            .check_nested_keys(false)
            .create(true)
            .await
            .expect("the bucket can be created");
        let options = options.effort(Effort::Light).timeout(Duration::from_secs(300));
        run(&Subject::shared(Store::new(bucket)), &options).await
    });
    println!("{report}");
    assert!(report.passed(), "{report}");
}

#[test]
fn ministack_passes_conformance_suite() {
    run_suite("LEASEHOLD_TEST_S3_MINISTACK", Options::default());
}

#[test]
fn seaweedfs_passes_conformance_suite_except_known_failures() {
    let mut options = Options::default();
    for (reason, cases) in [
        (
            "it lists keys in the order of a directory tree, not of their bytes",
            &[
                "list_returns_keys_in_byte_order",
                "list_in_pages_returns_every_key",
                "list_start_after_any_key_returns_the_rest",
                "list_returns_the_size_of_each_value",
                "list_returns_the_version_of_each_value",
                "namespace_and_neighbouring_keys_coexist",
                "list_prefix_may_end_inside_a_segment",
                "list_start_after_excludes_the_key",
                "keys_that_sort_around_a_slash_coexist",
                "namespaces_are_isolated_from_each_other",
                "unusual_keys_store_separate_values",
            ][..],
        ),
        (
            "a directory can be read as an empty value, and prevents a key with its name",
            &[
                "reads_of_parent_and_child_keys_find_nothing",
                "parent_and_child_keys_coexist_in_any_order",
                "deeply_nested_keys_are_stored",
                "list_during_writes_returns_unchanged_keys_once",
                "concurrent_history_is_linearizable",
                "concurrent_history_without_preconditions_is_linearizable",
                "random_calls_match_a_sorted_map",
            ],
        ),
        (
            "it accepts one of the waiting writers of a key per second, so these cases take minutes",
            &[
                "first_puts_of_concurrent_handles_succeed",
                "concurrent_puts_leave_one_complete_value",
                "concurrent_put_if_absent_has_one_winner",
                "concurrent_put_if_match_has_one_winner",
                "unconditional_put_during_conditional_puts_is_kept",
                "attributes_during_overwrites_match_the_value",
                "increment_keeps_attributes",
                "concurrent_batches_have_one_winner_per_key",
                "concurrent_increments_are_all_applied",
                "concurrent_increments_return_distinct_sums",
                "increment_during_conditional_puts_loses_no_update",
                "concurrent_compare_and_swap_has_one_winner",
                "concurrent_updates_are_all_applied",
            ],
        ),
        ("it treats a backslash like a slash", &["similar_keys_store_separate_values"]),
        (
            "it resolves empty, `.` and `..` segments like a path",
            &[
                "empty_and_dot_segments_are_kept_exactly",
                "list_from_key_with_empty_segment_is_exact",
                "list_without_matching_keys_is_empty",
            ],
        ),
        ("a segment of a key can have at most 255 bytes", &["long_keys_and_segments_are_stored"]),
        ("it drops empty metadata", &["attributes_with_standard_and_custom_names_coexist"]),
    ] {
        for case in cases {
            options = options.skip(*case, reason);
        }
    }
    run_suite("LEASEHOLD_TEST_S3_SEAWEEDFS", options);
}

/// Returns the URL of a server that `scripts/servers` has started.
fn endpoint(variable: &str) -> Option<String> {
    let missing = |_: &_| leasehold_testkit::skip("s3-servers", "run it with `scripts/servers run`");
    std::env::var(variable).inspect_err(missing).ok()
}

/// Opens a bucket with a new client, as another process would.
async fn open(endpoint: &str, bucket: &str) -> Store {
    let bucket = S3::bucket(bucket).endpoint(endpoint).region("us-east-1").create(true);
    Store::new(bucket.access_key(minio::ACCESS_KEY_ID, minio::SECRET_ACCESS_KEY).await.unwrap())
}

async fn open_minio(server: &Minio) -> Store {
    open(&format!("http://{}", server.address()), minio::BUCKET).await
}

async fn keys(store: &Store) -> Vec<String> {
    store.list("").all().await.unwrap().iter().map(|entry| entry.key.to_string()).collect()
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T>, words: &str) {
    let error = result.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidInput && !error.is_indeterminate(), "{error}");
    assert!(error.message().contains(words), "{error}");
}

async fn check_nested_keys_are_refused(first: &Store, second: &Store) {
    first.put("users/42", "user").await.unwrap();
    first.put("teams/7/members/ada", "member").await.unwrap();
    for store in [first, second] {
        assert_refused(store.put("users/42/avatar", "").await, "\"users/42\"");
        assert_refused(store.put("users/42/mail/1", "").if_absent().await, "\"users/42\"");
        assert_refused(store.increment("users/42/visits", 1).await, "\"users/42\"");
        assert_refused(store.put("teams/7", "").await, "\"teams/7/members/ada\"");
        assert_refused(store.increment("teams", 1).await, "\"teams/7/members/ada\"");
        store.put("users/42", "again").await.unwrap();
        store.put("users/420/avatar", "").await.unwrap();
    }
    assert_eq!(keys(second).await, ["teams/7/members/ada", "users/42", "users/420/avatar"]);
}

#[tokio::test]
async fn minio_refuses_keys_that_would_be_hidden() {
    let Some(server) = Minio::start().await else { return };
    let (first, second) = (open_minio(&server).await, open_minio(&server).await);
    check_nested_keys_are_refused(&first, &second).await;
    // A deleted key is not in the way, and a folder marker never is.
    first.delete("users/42").await.unwrap();
    first.put("users/42/", "").await.unwrap();
    second.put("users/42", "").await.unwrap();
    second.delete("users/42").await.unwrap();
    second.put("users/42/avatar", "").await.unwrap();
    assert!(keys(&first).await.contains(&"users/42/avatar".to_owned()));
}

#[tokio::test]
async fn minio_lists_each_acknowledged_key_of_one_client() {
    let Some(server) = Minio::start().await else { return };
    let store = open_minio(&server).await;
    for is_of_job in [false, true] {
        let pairs =
            (0..20).map(|number| [format!("{is_of_job}/{number:02}"), format!("{is_of_job}/{number:02}/a")]);
        let puts = pairs.flatten().map(async |key| {
            let mut options = PutOptions::default();
            options.is_of_job = is_of_job;
            store.adapter().put(&Key::new(&key).unwrap(), "".into(), options).await.ok().map(|_| key)
        });
        let written = Vec::from_iter(futures_util::future::join_all(puts).await.into_iter().flatten());
        let listed = keys(&store).await.into_iter().filter(|key| key.starts_with(&is_of_job.to_string()));
        assert_eq!((Vec::from_iter(listed), 20), (written.clone(), written.len()));
    }
}

#[tokio::test]
async fn minio_overwrites_a_key_that_is_already_hidden() {
    let Some(server) = Minio::start().await else { return };
    let unchecked =
        S3::bucket(minio::BUCKET).endpoint(format!("http://{}", server.address())).region("us-east-1");
    let unchecked =
        unchecked.access_key(minio::ACCESS_KEY_ID, minio::SECRET_ACCESS_KEY).check_nested_keys(false);
    let (unchecked, store) = (Store::new(unchecked.await.unwrap()), open_minio(&server).await);
    for writer in [&unchecked, &store] {
        writer.put("a", "parent").await.unwrap();
        writer.put("a/b", "child").await.unwrap();
    }
    assert_refused(store.put("a/c", "").await, "\"a\"");
}

#[tokio::test]
async fn minio_does_not_bring_a_deleted_key_back() {
    let Some(server) = Minio::start().await else { return };
    let store = open_minio(&server).await;
    let version = store.put("k", "1").await.unwrap();
    let version = store.put("k", "2").if_match(version).await.unwrap();
    store.delete("k").await.unwrap();
    assert!(store.put("k", "3").if_match(version).await.unwrap_err().is_lost_race());
    assert!(store.head("k").await.unwrap().is_none());
}

#[tokio::test]
async fn rclone_refuses_conditions_and_stores_plain_values() {
    let Some(endpoint) = endpoint("LEASEHOLD_TEST_S3_RCLONE") else { return };
    let store = open(&endpoint, "conditions").await;
    let version = store.put("k", "1").await.unwrap();
    let refused = [
        store.put("k", "2").if_absent().await.map(drop),
        store.put("k", "2").if_match(version).await.map(drop),
        store.increment("k", 1).await.map(drop),
    ];
    for error in refused.map(Result::unwrap_err) {
        assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::ConditionalPut), "{error}");
    }
    assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "1");
    for key in ["z/1", "a.b", "a/b", "m"] {
        store.put(key, "").await.unwrap();
    }
    assert_eq!(keys(&store).await, ["a.b", "a/b", "k", "m", "z/1"]);
    assert_eq!(open(&endpoint, "conditions").await.list("").start_after("a.b").await.unwrap().len(), 4);
}

#[tokio::test]
async fn seaweedfs_refuses_keys_that_would_be_lost() {
    let Some(endpoint) = endpoint("LEASEHOLD_TEST_S3_SEAWEEDFS") else { return };
    let (first, second) = (open(&endpoint, "nested").await, open(&endpoint, "nested").await);
    check_nested_keys_are_refused(&first, &second).await;
}

#[tokio::test]
async fn seaweedfs_never_takes_one_key_for_another() {
    let Some(endpoint) = endpoint("LEASEHOLD_TEST_S3_SEAWEEDFS") else { return };
    let store = open(&endpoint, "spellings").await;
    store.put("a/b", "value").await.unwrap();
    for key in ["a//b", "/a/b", "a/./b", "a\\b"] {
        assert_refused(open(&endpoint, "spellings").await.get(key).await, "as a list shows it");
        assert_refused(store.put(key, "other").await, "does not keep");
        assert_refused(store.delete(key).await, "does not keep");
    }
    assert!(store.get("a").await.unwrap().is_none() && store.get("a/").await.unwrap().is_none());
    assert_eq!(store.get("a/b").await.unwrap().unwrap().text().await.unwrap(), "value");
}

#[tokio::test]
async fn seaweedfs_never_loses_a_folder_between_two_pages() {
    let Some(endpoint) = endpoint("LEASEHOLD_TEST_S3_SEAWEEDFS") else { return };
    let store = open(&endpoint, "levels").await;
    for key in ["reports.csv", "reports/1", "zebra"] {
        store.put(key, "").await.unwrap();
    }
    let mut names: Vec<String> = Vec::new();
    loop {
        let reader = open(&endpoint, "levels").await;
        let page = names.last().into_iter().fold(reader.list(""), |list, last| list.start_after(last));
        let Some(item) = page.delimiter('/').allow_empty_prefixes().limit(1).await.unwrap().pop() else {
            break;
        };
        names.push(item.name().to_owned());
    }
    assert_eq!(names, ["reports.csv", "reports/", "zebra"]);
    assert_eq!(open(&endpoint, "levels").await.list("").start_after("reports.csv").await.unwrap().len(), 2);
}
