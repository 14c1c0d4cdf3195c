//! Tools for authors of adapters and layers.
//!
//! An adapter implements [`StorageAdapter`], whose page is the contract. These tools provide the
//! operations that a backend lacks:
//!
//! | to implement | use |
//! |---|---|
//! | [`StorageAdapter::batch`] | [`batch_by_key`], [`validate_batch`] |
//! | [`StorageAdapter::increment`] | [`increment_with_cas`], [`apply_delta`], [`encode_unique_counter`] |
//! | [`StorageAdapter::put`] after a lost response | [`WriteResolver`] |
//! | [`StorageAdapter::put`] in several requests | [`PartReader`] |
//! | [`StorageAdapter::watch`] | [`WatchRegistry`], [`Notifier`] |
//! | [`StorageAdapter::process_registry`] | [`ProcessRegistry`] |

#[cfg(doc)]
use leasehold_core::StorageAdapter;
pub use leasehold_core::{
    Backend, BatchStep, HasKey, MAX_COUNTER_BYTES, MAX_STORED_KEY_BYTES, Notifier, Part, PartReader,
    PatternMap, ProcessRegistration, ProcessRegistry, ReadBack, RetryDelay, RetryTimer, Routine, SendOutcome,
    UploadProgress, WatchRegistry, WriteError, WriteResolver, WriteStep, all_or_none, apply_delta,
    batch_by_key, check_received, check_size, encode_unique_counter, increment_with_cas, is_loopback, job,
    list_level_with_sizes, list_with_sizes, pair_lists, validate_batch,
};
#[cfg(unix)]
pub use leasehold_core::{check_local_filesystem, is_memory_filesystem};
