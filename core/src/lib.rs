//! The storage contract of Leasehold: one trait for adapters, and one handle for applications.
//!
//! Applications normally use the crate `leasehold`, which re-exports everything in this crate.
//! Depend on this crate directly to write an adapter or a layer.
//!
//! | type | purpose |
//! |---|---|
//! | [`Store`] | the handle that applications use to read and write |
//! | [`StorageAdapter`] | the trait that a backend implements; its page is the contract |
//! | [`Layer`], [`Namespace`] | adapters that wrap another adapter |
//! | [`Capability`], [`Capabilities`], [`Limits`] | the optional features and limits of a store |
//! | [`Error`], [`ErrorKind`] | the error type of all crates |
//! | [`Key`], [`Prefix`], [`Version`], [`Attributes`], [`Body`] | the parts of a stored value |
//! | [`KeyPattern`], [`PatternMap`] | select keys by their segments |
//! | [`ChangeStream`], [`WatchScope`] | notifications of changes |
//! | [`ProcessRegistry`] | shows which processes that use a store are still running |
//! | [`Environment`], [`Clock`], [`Random`] | the sources of time and randomness, replaceable in tests |
//!
//! Some functions help to implement adapters whose backend lacks an operation:
//!
//! | to implement | use |
//! |---|---|
//! | [`StorageAdapter::batch`] | [`batch_by_key`], [`validate_batch`] |
//! | [`StorageAdapter::increment`] | [`increment_with_cas`], [`apply_delta`], [`encode_unique_counter`] |
//! | [`StorageAdapter::put`] after a lost response | [`WriteResolver`] |
//! | [`StorageAdapter::put`] in several requests | [`PartReader`] |
//! | [`StorageAdapter::watch`] | [`WatchRegistry`], [`ChangeStream::channel`] |
//!
//! The crate needs no async runtime.

mod adapter;
mod attributes;
mod backoff;
mod batch;
mod batch_by_key;
mod body;
mod capability;
mod clock;
mod counter;
mod error;
#[cfg(unix)]
mod filesystem;
mod forward;
mod inline_str;
pub mod job;
mod json;
mod key;
mod key_pattern;
mod layer;
mod limits;
mod list_with_sizes;
mod loopback;
#[doc(hidden)]
pub mod metrics;
mod middleware;
mod namespace;
mod object;
mod omitted_names;
mod options;
mod pair_lists;
mod part_reader;
mod pattern_map;
mod process_registry;
mod range;
mod routine;
#[doc(hidden)]
pub mod safety;
mod store;
#[doc(hidden)]
pub mod store_url;
mod transaction;
#[doc(hidden)]
pub mod transfer;
#[doc(hidden)]
pub mod turns;
#[doc(hidden)]
pub mod versioned;
mod watch;
mod watch_registry;
mod write_resolver;

pub use adapter::StorageAdapter;
pub use attributes::Attributes;
pub use backoff::{Backoff, RetryTimer};
pub use batch::{BatchOptions, BatchStep, Operation, Outcome, all_or_none, validate_batch};
pub use batch_by_key::batch_by_key;
pub use body::{Body, IntoBody, check_received, check_size};
pub use capability::{Backend, Capabilities, Capability};
pub use clock::{Clock, Environment, Random, SystemClock, SystemRandom};
pub use counter::{MAX_COUNTER_BYTES, apply_delta, encode_unique_counter, increment_with_cas, trim_counter};
pub use error::{Error, ErrorKind, Result};
#[cfg(unix)]
pub use filesystem::{check_local_filesystem, is_memory_filesystem};
pub use json::Json;
pub use key::{IntoKey, Key, Prefix};
pub use key_pattern::KeyPattern;
pub use layer::Layer;
pub use limits::{Limits, MAX_KEY_BYTES, MAX_STORED_KEY_BYTES};
pub use list_with_sizes::{list_level_with_sizes, list_with_sizes};
pub use loopback::is_loopback;
pub use middleware::Middleware;
pub use namespace::Namespace;
pub use object::{Entry, GetResult, Metadata, Object, Version};
pub use omitted_names::OmittedNames;
pub use options::{DeleteOptions, GetOptions, ListOptions, Precondition, PutOptions, UploadProgress};
pub use pair_lists::{HasKey, pair_lists};
pub use part_reader::{Part, PartReader};
pub use pattern_map::PatternMap;
pub use process_registry::{ProcessRegistration, ProcessRegistry, ProcessStatus};
pub use range::ByteRange;
pub use routine::Routine;
pub use store::{
    Change, ConditionalGet, Delete, DelimitedList, Get, Level, List, ListItem, MemberStore, Put, Store, Value,
};
pub use transaction::Transaction;
pub use watch::{ChangeStream, Notifier, WatchScope};
pub use watch_registry::WatchRegistry;
pub use write_resolver::{ReadBack, RetryDelay, SendOutcome, WriteError, WriteResolver, WriteStep};

pub use async_trait::async_trait;
pub use bytes::Bytes;
pub use futures_util::{future::BoxFuture, stream::BoxStream};
