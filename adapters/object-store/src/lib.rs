//! A bridge between Leasehold and the crate `object_store`, in both directions.
//!
//! - [`ObjectStoreAdapter`] makes any [`object_store::ObjectStore`] usable as a Leasehold
//!   [`Store`](leasehold_core::Store). A [`StoreProfile`] states what the object store guarantees.
//! - [`AsObjectStore`] makes any Leasehold store usable as an [`object_store::ObjectStore`].
//!   `docs/object-store.md` in the repository shows it with SlateDB and DataFusion.
//!
//! Two optional features open buckets directly: `gcp` adds `Google` for Google Cloud Storage, and
//! `azure` adds `Azure` for Azure Blob Storage.

#![cfg_attr(docsrs, feature(doc_cfg))]

// An object store as a Leasehold store.
mod adapter;
mod error;
mod key_names;
mod store_profile;

// How the object stores of two services are opened.
#[cfg(feature = "azure-base")]
mod azure;
#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
mod connection_options;
#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
mod credentials;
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
#[cfg(feature = "gcp-base")]
pub use google::Google;
/// The crate `object_store`, in the version that the bridge uses.
#[doc(no_inline)]
pub use object_store;
pub use store_profile::{StoreProfile, VersionSource};
