//! Layers for Leasehold stores: each wraps an adapter and adds one function.
//!
//! A layer keeps every guarantee of the adapter below it, except those that its documentation lists
//! as weakened.
//!
//! - [`Batch`] combines many writes into one request, as group commit or write-behind.
//! - [`Cache`] keeps values in memory and either revalidates them or serves them up to a maximum
//!   age. With the feature `verify`, it can also keep them on a disk.
//! - `Compress`, `Encrypt` and `Verify` store values compressed, encrypted or with checksums. Each
//!   needs the feature of the same name.
//! - [`FaultInjection`] makes calls fail, for tests.
//! - [`Limit`] limits concurrent calls and calls per second.
//! - [`Metrics`] counts requests, errors and bytes.
//! - [`Namespace`] adds a prefix to all keys.
//! - [`ReadOnly`] refuses writes.
//! - [`Retry`] retries failed calls that are safe to retry, within a budget.
//! - [`Timeout`] ends calls that take too long.
//! - [`Trace`] creates a `tracing` span for every call.

#![cfg_attr(docsrs, feature(doc_cfg))]

mod batch;
mod cache;
mod cached_read;
#[cfg(feature = "compress")]
mod compress;
#[cfg(feature = "encrypt")]
mod encrypt;
mod fault_injection;
#[cfg(any(feature = "compress", feature = "encrypt", feature = "verify"))]
mod frame;
mod intercept;
mod limit;
mod metrics;
mod operation_kind;
mod read_only;
mod retry;
mod shared_tasks;
#[cfg(test)]
mod tests;
mod timeout;
mod trace;
#[cfg(feature = "verify")]
mod verify;

pub use batch::Batch;
pub use cache::{Cache, CacheStats};
#[cfg(feature = "compress")]
pub use compress::{Codec, Compress};
#[cfg(feature = "encrypt")]
pub use encrypt::{Encrypt, KeyRing};
pub use fault_injection::{Fault, FaultInjection, Gate, InjectedFaults};
pub use leasehold_core::Namespace;
pub use limit::Limit;
pub use metrics::{Metrics, MetricsSnapshot};
pub use operation_kind::OperationKind;
pub use read_only::ReadOnly;
pub use retry::Retry;
pub use timeout::Timeout;
pub use trace::Trace;
#[cfg(feature = "verify")]
pub use verify::Verify;
