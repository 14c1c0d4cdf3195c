//! The conformance suite on S3 servers of other projects.
//!
//! `scripts/servers` starts the servers and sets variables with their URLs. Without these variables
//! the tests are skipped.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::time::Duration;

use leasehold_conformance::{Effort, Options, Subject, run};
use leasehold_core::Store;
use leasehold_s3::S3;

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

#[tokio::test]
async fn seaweedfs_never_loses_a_folder_between_two_pages() {
    let Ok(endpoint) = std::env::var("LEASEHOLD_TEST_S3_SEAWEEDFS") else {
        return leasehold_testkit::skip("s3-servers", "run it with `scripts/servers run`");
    };
    let bucket = S3::bucket("leasehold-levels").endpoint(endpoint).region("us-east-1");
    let store = Store::new(bucket.create(true).await.unwrap());
    for key in ["a/1", "a.b"] {
        store.put(key, "").await.unwrap();
    }
    // The next page would start after `a.b`, and the server has `a/` before it.
    let error = store.list("").delimiter('/').allow_empty_prefixes().limit(1).await.unwrap_err();
    assert!(error.message().contains("order of their bytes"), "{error}");
}
