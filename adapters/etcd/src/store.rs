//! [`Etcd`]: a handle on an open store.

use std::{fmt, future::ready, sync::Arc};

use leasehold_core::{Bytes, Limits, Result, Store};
use tokio::sync::OnceCell;

use crate::{client::Client, error::Failure, keyspace::Keyspace, messages::RangeRequest, slot::Slot};

/// A store in an etcd cluster.
///
/// [`Etcd::connect`] opens one. Clones share the connections.
#[derive(Clone)]
pub struct Etcd(
    pub(crate) Arc<Inner>,
    /// The revision of a view of one moment. Its first read sets it.
    pub(crate) Option<Arc<OnceCell<i64>>>,
);

pub(crate) struct Inner {
    /// The URL, without secrets.
    pub(crate) url: String,
    pub(crate) client: Client,
    pub(crate) keyspace: Keyspace,
    pub(crate) slot: Slot,
    pub(crate) cluster_id: Option<u64>,
    pub(crate) limits: Limits,
}

impl Etcd {
    /// Returns a store that can also be read [at one moment](Store::at_one_moment).
    ///
    /// Each view reads one revision, and fails after etcd has compacted it.
    pub fn into_store(self) -> Store {
        Store::new(self.clone())
            .with_moments(move || ready(Ok(Store::new(Self(self.0.clone(), Some(Arc::default()))))))
    }

    /// Returns the revision at which this handle reads the name `key`, or 0 for the latest one.
    pub(crate) async fn revision(&self, key: &Bytes) -> Result<i64> {
        let Some(revision) = &self.1 else { return Ok(0) };
        // The user may be allowed to read only some names, so the request has that of the caller.
        let read = async || {
            let request = RangeRequest { key: key.clone(), keys_only: true, ..RangeRequest::default() };
            let response = self.0.client.call_idempotent(request).await.map_err(Failure::into_error)?;
            Ok(response.header.unwrap_or_default().revision)
        };
        Box::pin(revision.get_or_try_init(read)).await.copied()
    }
}

impl fmt::Display for Etcd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.url)
    }
}

impl fmt::Debug for Etcd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Etcd({})", self.0.url)
    }
}
