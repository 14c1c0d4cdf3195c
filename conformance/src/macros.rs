//! The macro that creates one `#[test]` for each case.

/// Creates a module with one `#[test]` for each case.
///
/// The arguments are the name of the module, a [`Subject`](crate::Subject), and optional
/// [`Options`](crate::Options). Attributes before the name, such as `#[ignore]`, apply to each
/// test.
///
/// A skipped case passes and prints the reason. A case that is not decided fails. The message of a
/// failure contains the seed. Set the environment variable `LEASEHOLD_SEED` to it to repeat the
/// run.
///
/// # Examples
///
/// ```
/// use leasehold_conformance::{Effort, Options, Subject, conformance_tests};
///
/// conformance_tests!(memory, Subject::memory());
///
/// fn options() -> Options {
///     let reason = "this server allows at most 100 segments";
///     Options::default().effort(Effort::Light).skip("deeply_nested_keys_are_stored", reason)
/// }
///
/// conformance_tests!(memory_with_options, Subject::memory(), options());
/// ```
#[macro_export]
macro_rules! conformance_tests {
    ($(#[$attribute:meta])* $module:ident, $subject:expr $(,)?) => {
        $crate::conformance_tests!($(#[$attribute])* $module, $subject, $crate::Options::default());
    };
    ($(#[$attribute:meta])* $module:ident, $subject:expr, $options:expr $(,)?) => {
        // `cfg_attr` combines the attributes into one, which can be repeated for each case.
        $crate::for_each_case! {
            conformance_tests_of cfg_attr(true, test $(, $attribute)*), $module, $subject, $options;
        }
    };
}

/// Creates the module of tests. [`conformance_tests!`] calls it.
#[doc(hidden)]
#[macro_export]
macro_rules! conformance_tests_of {
    ($attributes:meta, $module:ident, $subject:expr, $options:expr; $($name:ident)+) => {
        mod $module {
            use super::*;
            $(
                #[$attributes]
                fn $name() {
                    $crate::test_case_with(&$subject, stringify!($name), &$options);
                }
            )+
        }
    };
}

/// Calls a macro with the names of all cases. [`conformance_tests!`] calls it.
#[doc(hidden)]
#[macro_export]
macro_rules! for_each_case {
    ($callback:ident $($arguments:tt)*) => {
        $crate::$callback! {
            $($arguments)*
            put_then_get_head_and_list_show_the_new_value
            put_is_visible_through_another_handle
            delete_is_visible_through_another_handle
            get_after_alternating_puts_returns_the_latest_value
            get_during_puts_never_returns_an_older_value
            list_through_another_handle_includes_the_last_put
            first_puts_of_concurrent_handles_succeed
            put_is_kept_after_its_handle_is_dropped
            latest_read_returns_the_latest_write_of_any_handle
            list_of_a_latest_handle_includes_all_writes
            put_empty_value_creates_the_key
            put_arbitrary_bytes_are_read_back_unchanged
            put_large_value_is_read_back_unchanged
            put_different_size_replaces_the_value
            concurrent_puts_leave_one_complete_value
            concurrent_puts_to_many_keys_store_separate_values
            put_large_stream_is_read_back_unchanged
            put_stream_of_uneven_chunks_is_read_back_unchanged
            put_empty_stream_stores_an_empty_value
            put_stream_is_not_polled_after_its_end
            put_stream_with_wrong_declared_size_is_rejected
            put_stream_that_fails_keeps_the_old_value
            put_stream_with_failed_precondition_writes_nothing
            get_stream_during_overwrite_returns_one_value
            put_stream_that_stalls_does_not_block_other_calls
            get_during_overwrites_returns_complete_values
            reads_during_overwrites_always_find_the_key
            get_range_during_overwrites_reads_one_value
            get_during_puts_and_deletes_returns_complete_values
            get_range_returns_exactly_its_bytes
            get_range_past_the_end_is_rejected
            get_range_of_large_value_returns_exactly_its_bytes
            get_range_of_missing_key_returns_not_found
            get_if_none_match_same_version_returns_not_modified
            get_if_none_match_old_version_returns_the_value
            put_if_absent_existing_key_conflicts
            put_if_match_old_version_conflicts
            put_if_match_missing_key_conflicts
            put_if_match_version_of_another_key_conflicts
            put_if_match_unknown_version_conflicts
            put_if_absent_deleted_key_succeeds
            put_if_match_version_before_delete_conflicts
            put_precondition_applies_through_another_handle
            conflict_error_names_the_key_and_is_not_retryable
            conditional_put_without_capability_is_rejected
            conditional_delete_without_capability_is_rejected
            concurrent_put_if_absent_has_one_winner
            concurrent_put_if_match_has_one_winner
            concurrent_delete_if_match_has_one_winner
            concurrent_put_and_delete_if_match_have_one_winner
            unconditional_put_during_conditional_puts_is_kept
            concurrent_put_if_absent_on_many_keys_has_one_winner_each
            put_if_absent_as_a_lock_has_one_holder_at_a_time
            concurrent_multipart_puts_have_one_winner
            writes_with_lost_responses_report_their_true_outcome
            reads_of_missing_key_find_nothing
            delete_missing_key_succeeds
            reads_of_deleted_key_find_nothing
            delete_if_match_missing_key_conflicts
            delete_if_match_old_version_conflicts
            reads_of_parent_and_child_keys_find_nothing
            version_from_put_equals_version_from_reads
            version_after_reads_is_unchanged
            version_of_a_different_value_differs
            version_restored_from_text_still_matches
            version_after_writing_the_same_value_again_is_new
            version_after_delete_and_put_is_new
            version_of_each_rapid_write_is_unique
            version_of_each_concurrent_write_is_unique
            version_after_increment_or_batch_is_new
            attributes_are_returned_by_get_and_head
            put_replaces_all_previous_attributes
            delete_removes_attributes
            attributes_during_overwrites_match_the_value
            increment_keeps_attributes
            update_keeps_attributes
            put_with_failed_precondition_keeps_attributes
            put_changed_attributes_creates_a_new_version
            batch_reads_and_writes_attributes
            put_large_stream_stores_attributes
            attributes_of_maximum_size_are_stored
            attributes_with_standard_and_custom_names_coexist
            attributes_without_capability_are_rejected
            unusual_keys_store_separate_values
            similar_keys_store_separate_values
            parent_and_child_keys_coexist_in_any_order
            empty_and_dot_segments_are_kept_exactly
            list_from_key_with_empty_segment_is_exact
            empty_and_dot_segments_without_capability_are_rejected
            long_keys_and_segments_are_stored
            deeply_nested_keys_are_stored
            keys_that_sort_around_a_slash_coexist
            invalid_keys_are_rejected_by_every_operation
            key_over_maximum_length_is_rejected
            namespaces_are_isolated_from_each_other
            namespace_stores_keys_up_to_its_maximum_length
            namespace_and_neighbouring_keys_coexist
            list_without_matching_keys_is_empty
            list_returns_keys_in_byte_order
            list_returns_the_version_of_each_value
            list_returns_the_size_of_each_value
            list_prefix_may_end_inside_a_segment
            list_start_after_any_key_returns_the_rest
            list_start_after_excludes_the_key
            list_of_thousands_of_keys_returns_each_key_once
            list_during_writes_returns_unchanged_keys_once
            list_dropped_midway_leaves_the_store_usable
            list_in_pages_returns_every_key
            list_level_has_the_items_of_the_exact_list
            batch_without_operations_returns_no_results
            batch_results_are_in_the_order_of_the_operations
            batch_failed_operation_does_not_affect_the_others
            batch_operations_on_one_key_run_in_order
            batch_of_a_thousand_operations_succeeds
            batch_enforces_preconditions
            batch_delete_with_old_version_conflicts
            concurrent_batches_have_one_winner_per_key
            batch_over_the_limit_is_rejected
            atomic_batch_without_capability_is_rejected
            atomic_batch_with_a_failed_operation_changes_nothing
            atomic_batch_is_never_partly_visible
            concurrent_atomic_batches_have_one_winner
            transactions_on_existing_keys_have_no_write_skew
            transactions_on_missing_keys_have_no_write_skew
            atomic_batch_condition_only_compares
            get_many_returns_one_result_per_key
            put_many_returns_one_result_per_value
            increment_missing_key_starts_at_zero
            increment_after_put_adds_to_the_stored_number
            concurrent_increments_are_all_applied
            concurrent_increments_return_distinct_sums
            increment_during_conditional_puts_loses_no_update
            increment_of_non_integer_value_is_rejected
            increment_overflow_is_rejected
            compare_and_swap_compares_values_and_absence
            concurrent_compare_and_swap_has_one_winner
            concurrent_updates_are_all_applied
            update_can_create_replace_and_delete
            concurrent_json_updates_are_all_applied
            update_that_is_declined_changes_nothing
            put_value_over_the_limit_is_rejected
            put_value_at_the_limit_succeeds
            put_endless_stream_is_rejected_at_the_limit
            capabilities_after_writes_are_unchanged
            put_dropped_midway_leaves_a_complete_value
            writes_dropped_midway_leave_the_store_usable
            put_stream_dropped_midway_keeps_the_old_value
            increment_dropped_midway_is_applied_at_most_once
            batch_dropped_midway_leaves_complete_values
            watch_key_is_notified_of_every_kind_of_write
            watch_through_any_handle_is_notified
            watch_prefix_is_notified_of_changes_below_it
            watch_that_is_dropped_does_not_affect_others
            watch_then_read_reaches_the_last_value
            watch_without_capability_returns_none
            age_is_at_most_the_time_since_the_write
            registered_process_is_running_until_dropped
            random_calls_match_a_sorted_map
            concurrent_history_is_linearizable
            concurrent_history_without_preconditions_is_linearizable
            concurrent_history_of_a_lock_record_is_linearizable
        }
    };
}

#[cfg(test)]
mod tests {
    /// Returns the names of the cases as an array.
    #[macro_export]
    macro_rules! case_names {
        (; $($name:ident)+) => {
            [$(stringify!($name)),+]
        };
    }

    #[test]
    fn for_each_case_has_all_cases_in_order() {
        let names: Vec<&str> = crate::cases().iter().map(|case| case.name).collect();
        assert_eq!(crate::for_each_case!(case_names ;).to_vec(), names);
    }
}
