//! Buckets on Amazon S3 and compatible servers as stores with exact compare-and-swap.
//!
//! [`S3::bucket`] opens a bucket. The documentation of [`S3`] describes what the store guarantees
//! and how many requests each call needs.
//!
//! ```no_run
//! # use leasehold_core::Store;
//! # use leasehold_s3::S3;
//! # async fn example() -> leasehold_core::Result<()> {
//! let store = Store::new(S3::bucket("photos").region("eu-west-1").await?);
//! let version = store.put("cat.jpg", "meow").if_absent().await?;
//! store.put("cat.jpg", "purr").if_match(version).await?;
//! # Ok(()) }
//! ```

#![cfg_attr(docsrs, feature(doc_cfg))]

// The adapter: how a bucket is opened, and how its calls start.
mod active_profile;
mod adapter;
mod aws_host;
#[cfg(feature = "aws")]
mod aws_sdk;
mod builder;
mod new_values;
mod open;
mod store;

// One file for each operation.
mod batch;
mod bucket;
mod bulk_delete;
mod delete;
mod increment;
mod list;
mod multipart;
mod put;
mod read;

// The outcome of a write. `pending_write` is the write, and `resolve` sends it and reads it back
// until `leasehold_core::WriteResolver` knows the outcome. `write_history` finds it in the value.
mod pending_write;
mod resolve;
mod write_history;

// What a server other than AWS and R2 gets wrong, and the checks that follow from it.
mod server;

// One request. `client` signs it with `sign` and sends it over `http`. `error_response` interprets
// the errors of the server, and `retry` defines the delays between attempts.
mod client;
mod credentials;
mod endpoint;
mod error_response;
mod http;
mod request;
mod retry;
mod shared_config;
mod sign;
mod variables;

// The parts of requests and responses.
mod checksum;
mod headers;
#[doc(hidden)]
pub mod ini;
mod range;
mod response_ids;
mod xml;

pub use builder::S3Builder;
pub use response_ids::{ResponseIds, collect_response_ids};
pub use store::S3;
