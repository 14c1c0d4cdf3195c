//! Adapters with deliberate defects, which test the suite itself.
//!
//! For each [`Defect`], [`Defect::ALL`] names the cases that must fail. They are not decided if the
//! defect looks like a timeout. All defects have occurred in real adapters or object stores.

mod adapter;
mod operations;

use std::sync::Arc;

use leasehold_core::{StorageAdapter, Store};

use crate::Subject;

/// A deliberate bug in an adapter, which breaks one promise of the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Defect {
    /// Ignores `if_absent` and overwrites an existing value.
    IgnoresIfAbsent,
    /// Ignores `if_match` in puts.
    IgnoresIfMatch,
    /// Ignores `if_match` in deletes.
    IgnoresIfMatchOnDelete,
    /// Checks the precondition and writes in two separate steps.
    ChecksThenWrites,
    /// Does not claim conditional puts and ignores their preconditions instead of rejecting them.
    IgnoresUnclaimedPreconditions,
    /// Marks conflicts as indeterminate, although nothing was written.
    MarksConflictsIndeterminate,
    /// Derives versions from the content and claims that they are unique.
    ContentVersions,
    /// Writes the first half of a value before the whole value.
    TornWrites,
    /// Writes an empty value before the new one.
    TruncatesFirst,
    /// Accepts a stream whose size differs from the declared size.
    IgnoresDeclaredSize,
    /// Caches reads and ignores writes through other handles.
    CachesReads,
    /// Acknowledges a put before it is applied.
    AcknowledgesEarly,
    /// Returns the whole value for every range.
    IgnoresRanges,
    /// Lists keys in descending order.
    UnorderedLists,
    /// Includes the `start_after` key in lists.
    InclusiveStartAfter,
    /// Lists only keys whose prefix ends at a slash.
    WholeSegmentPrefixes,
    /// Omits the last result of a batch.
    ShortBatches,
    /// Returns the results of a batch in reverse order.
    MisorderedBatches,
    /// Claims atomic batches, but runs the operations one by one.
    NonAtomicBatches,
    /// Increments with a read and an unconditional write, which loses concurrent increments.
    LosesIncrements,
    /// Lets increments wrap around on overflow.
    WrapsIncrements,
    /// Returns a conflict for the delete of a missing key.
    MissingDeletesConflict,
    /// Converts keys to lower case.
    FoldsCase,
    /// Treats several slashes in a row like one.
    MergesSlashes,
    /// Rejects a key if its parent or one of its children exists.
    RejectsNestedKeys,
    /// Keeps a lock if the future of a put is dropped.
    LeaksLocks,
    /// Claims attributes, but does not store them.
    LosesAttributes,
    /// Keeps previous attributes that the new put does not set.
    MergesAttributes,
    /// Writes the value first and its attributes in a second step.
    WritesAttributesSeparately,
    /// Removes the attributes of a value when it is incremented.
    IncrementsWithoutAttributes,
    /// Does not claim attributes and ignores them instead of rejecting them.
    IgnoresUnclaimedAttributes,
    /// Accepts watches, but never sends a notification.
    NeverNotifies,
    /// Notifies only watchers on the handle that wrote.
    NotifiesOwnHandleOnly,
    /// Does not claim notifications, but accepts watches.
    WatchesUnclaimed,
    /// Reports values as older than they are.
    ExaggeratesAges,
    /// Reports running processes as ended.
    ReportsProcessesEnded,
    /// Accepts conditions in atomic batches, but performs them as plain gets.
    IgnoresConditions,
}

impl Defect {
    /// All defects, each with the names of cases that must fail because of it.
    pub const ALL: &[(Self, &[&str])] = &[
        (
            Self::IgnoresIfAbsent,
            &["put_if_absent_existing_key_conflicts", "concurrent_put_if_absent_has_one_winner"],
        ),
        (
            Self::IgnoresIfMatch,
            &["put_if_match_old_version_conflicts", "concurrent_put_if_match_has_one_winner"],
        ),
        (
            Self::IgnoresConditions,
            &["atomic_batch_condition_only_compares", "transactions_on_missing_keys_have_no_write_skew"],
        ),
        (Self::IgnoresIfMatchOnDelete, &["delete_if_match_old_version_conflicts"]),
        (
            Self::ChecksThenWrites,
            &[
                "concurrent_put_if_absent_has_one_winner",
                "concurrent_put_if_match_has_one_winner",
                "concurrent_updates_are_all_applied",
                "concurrent_history_is_linearizable",
            ],
        ),
        (Self::IgnoresUnclaimedPreconditions, &["conditional_put_without_capability_is_rejected"]),
        (Self::MarksConflictsIndeterminate, &["put_if_absent_existing_key_conflicts"]),
        (
            Self::ContentVersions,
            &["version_after_writing_the_same_value_again_is_new", "version_after_delete_and_put_is_new"],
        ),
        (Self::TornWrites, &["get_during_overwrites_returns_complete_values"]),
        (Self::TruncatesFirst, &["get_during_puts_and_deletes_returns_complete_values"]),
        (Self::IgnoresDeclaredSize, &["put_stream_with_wrong_declared_size_is_rejected"]),
        (
            Self::CachesReads,
            &[
                "put_is_visible_through_another_handle",
                "get_after_alternating_puts_returns_the_latest_value",
                "concurrent_history_is_linearizable",
            ],
        ),
        (
            Self::AcknowledgesEarly,
            &[
                "put_then_get_head_and_list_show_the_new_value",
                "concurrent_history_without_preconditions_is_linearizable",
            ],
        ),
        (Self::IgnoresRanges, &["get_range_returns_exactly_its_bytes"]),
        (
            Self::UnorderedLists,
            &["list_returns_keys_in_byte_order", "list_of_thousands_of_keys_returns_each_key_once"],
        ),
        (
            Self::InclusiveStartAfter,
            &["list_start_after_excludes_the_key", "list_start_after_any_key_returns_the_rest"],
        ),
        (Self::WholeSegmentPrefixes, &["list_prefix_may_end_inside_a_segment"]),
        (Self::ShortBatches, &["batch_results_are_in_the_order_of_the_operations"]),
        (Self::MisorderedBatches, &["batch_results_are_in_the_order_of_the_operations"]),
        (
            Self::NonAtomicBatches,
            &["atomic_batch_with_a_failed_operation_changes_nothing", "atomic_batch_is_never_partly_visible"],
        ),
        (
            Self::LosesIncrements,
            &["concurrent_increments_are_all_applied", "concurrent_increments_return_distinct_sums"],
        ),
        (Self::WrapsIncrements, &["increment_overflow_is_rejected"]),
        (Self::MissingDeletesConflict, &["delete_missing_key_succeeds"]),
        (Self::FoldsCase, &["similar_keys_store_separate_values"]),
        (Self::MergesSlashes, &["empty_and_dot_segments_are_kept_exactly"]),
        (Self::RejectsNestedKeys, &["parent_and_child_keys_coexist_in_any_order"]),
        (Self::LeaksLocks, &["put_stream_dropped_midway_keeps_the_old_value"]),
        (
            Self::LosesAttributes,
            &[
                "attributes_are_returned_by_get_and_head",
                "batch_reads_and_writes_attributes",
                "put_large_stream_stores_attributes",
                "attributes_of_maximum_size_are_stored",
                "attributes_with_standard_and_custom_names_coexist",
            ],
        ),
        (
            Self::MergesAttributes,
            &["put_replaces_all_previous_attributes", "attributes_during_overwrites_match_the_value"],
        ),
        (Self::WritesAttributesSeparately, &["attributes_during_overwrites_match_the_value"]),
        (Self::IncrementsWithoutAttributes, &["increment_keeps_attributes"]),
        (Self::IgnoresUnclaimedAttributes, &["attributes_without_capability_are_rejected"]),
        (Self::NeverNotifies, &["watch_key_is_notified_of_every_kind_of_write"]),
        (Self::NotifiesOwnHandleOnly, &["watch_through_any_handle_is_notified"]),
        (Self::WatchesUnclaimed, &["watch_without_capability_returns_none"]),
        (Self::ExaggeratesAges, &["age_is_at_most_the_time_since_the_write"]),
        (Self::ReportsProcessesEnded, &["registered_process_is_running_until_dropped"]),
    ];

    /// Returns an in-memory subject with this defect.
    pub fn subject(self) -> Subject {
        let shared = Arc::new(adapter::SharedState::default());
        Subject::memory().layered(format!("{self:?}"), move |store| Ok(self.with(store, shared.clone())))
    }

    /// Adds this defect to `store`. Tests use it to check that they detect the defect.
    pub fn add_to(self, store: Store) -> Store {
        self.with(store, Arc::default())
    }

    fn with(self, store: Store, shared: Arc<adapter::SharedState>) -> Store {
        store.layer(move |inner| -> Arc<dyn StorageAdapter> {
            Arc::new(adapter::DefectiveAdapter::new(self, inner, shared))
        })
    }
}
