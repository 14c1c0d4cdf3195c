//! Saves each process one request for each bucket in a combined store.

use std::{fmt, sync::Arc};

use leasehold_core::{
    GetOptions, GetResult, Key, Result, StorageAdapter, Store, async_trait, forward_calls,
    safety::Announcement, store_url::StoreUrl,
};

/// Ends the [`Announcement`] of a combined store before it reaches the bucket at `url`.
///
/// Only checks of roles read it, and a bucket has none. Returns any other `store` unchanged.
pub(super) fn without_announcement(url: &str, store: Store) -> Store {
    if !matches!(StoreUrl(url).scheme(), Some("s3" | "r2" | "gs" | "az")) {
        return store;
    }
    Store::new(BucketMember(store.adapter().clone())).with_environment(store.environment().clone())
}

#[derive(Debug)]
struct BucketMember(Arc<dyn StorageAdapter>);

impl fmt::Display for BucketMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for BucketMember {
    forward_calls!([capabilities, accepts_conditions, head, put, delete, list, list_level, increment, batch, flush, watch, process_registry, backend_of] to self.0);

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        match Announcement::of(key) {
            Some(Announcement::Composite) => Ok(GetResult::NotFound),
            _ => self.0.get(key, options).await,
        }
    }
}
