//! A bridge between Leasehold and the crate `object_store`, in both directions.
//!
//! - [`ObjectStoreAdapter`] makes any [`object_store::ObjectStore`] usable as a Leasehold
//!   [`Store`](leasehold_core::Store). A [`StoreProfile`] states what the object store guarantees.
//! - [`AsObjectStore`] makes any Leasehold store usable as an [`object_store::ObjectStore`].
//!   `docs/object-store.md` in the repository shows it with SlateDB and DataFusion.
//!
//! Two optional features open buckets directly: `gcp` adds `Google` for Google Cloud Storage, and
//! `azure` adds `Azure` for Azure Blob Storage.
//!
//! # A client for leases
//!
//! Build a second client from the builder of your program, without idle connections or retries:
//!
//! ```
//! # use std::sync::Arc;
//! # use leasehold_core::Store;
//! # use leasehold_object_store::{ObjectStoreAdapter, StoreProfile, renew_in_background};
//! use object_store::{ClientConfigKey, RetryConfig};
//! use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
//!
//! fn store_for_leases(builder: AmazonS3Builder) -> object_store::Result<Store> {
//!     let builder = builder
//!         .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::PoolMaxIdlePerHost), "0")
//!         .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
//!     let credentials = renew_in_background(builder.clone().build()?.credentials().clone());
//!     let client = builder.with_credentials(credentials).build()?;
//!     let profile = StoreProfile::s3().without_internal_retries();
//!     Ok(Store::new(ObjectStoreAdapter::new(Arc::new(client), profile)))
//! }
//! ```
//!
//! Leases are renewed on a runtime of their own, and a connection belongs to the runtime that
//! opened it. With a shared pool, a blocked runtime of the program stops the renewals, and the end
//! of the last lease breaks the program's downloads. A client that retries by itself makes each
//! conflict [indeterminate](StoreProfile::with_internal_retries). Without
//! [`renew_in_background`], a short outage of the source of credentials can end a lease.

#![cfg_attr(docsrs, feature(doc_cfg))]

// An object store as a Leasehold store.
mod adapter;
mod credentials;
mod error;
mod key_names;
mod store_profile;

// How the object stores of two services are opened.
#[cfg(feature = "azure-base")]
mod azure;
#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
mod connection_options;
#[cfg(feature = "gcp-base")]
mod google;
#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
mod list_page;
#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
mod transport;

// A Leasehold store as an object store.
mod as_object_store;

// Conversions for both directions.
mod attributes;
mod etag;

pub use adapter::ObjectStoreAdapter;
pub use as_object_store::AsObjectStore;
#[cfg(feature = "azure-base")]
pub use azure::Azure;
pub use credentials::renew_in_background;
#[cfg(feature = "gcp-base")]
pub use google::Google;
/// The crate `object_store`, in the version that the bridge uses.
#[doc(no_inline)]
pub use object_store;
pub use store_profile::{StoreProfile, VersionSource};
