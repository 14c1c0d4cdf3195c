//! The adapter of a tiered store.

use std::{fmt, sync::Arc};

use futures_util::{
    future::join_all,
    stream::{self, StreamExt},
};
use leasehold_core::{
    Backoff, BatchOptions, Body, BoxStream, Capabilities, Capability, DeleteOptions, Entry, ErrorKind,
    GetOptions, GetResult, Key, Limits, ListOptions, Metadata, Operation, Outcome, PutOptions, Result,
    StorageAdapter, Version, async_trait, batch_by_key, forward_calls, increment_with_cas,
};

use super::{
    run::{TierPassOptions, TierRun},
    run_record::RunLog,
    tiers::Tiers,
};
use crate::reserved_attributes::ATTRIBUTE_BYTES;

/// The number of requests that a list or a batch sends at the same time.
const MAX_CONCURRENT_REQUESTS: usize = 16;

pub(super) struct TieredAdapter(pub(super) Arc<Tiers>);

impl fmt::Debug for TieredAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tiered").field("hot", &self.0.hot).field("cold", &self.0.cold).finish_non_exhaustive()
    }
}

impl fmt::Display for TieredAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} over {}", self.0.hot, self.0.cold)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for TieredAdapter {
    forward_calls!([list_level] to None);
    forward_calls!([watch, process_registry, backend_of] to self.0.hot);

    fn capabilities(&self) -> Capabilities {
        let (hot, cold) = (self.0.hot.capabilities(), self.0.cold.capabilities());
        let limits = hot.limits();
        let max_attributes_bytes = limits.max_attributes_bytes.saturating_sub(ATTRIBUTE_BYTES);
        let tiered = hot
            .with_encoding(hot.encoding().beside(cold.encoding()))
            .with_limits(Limits { max_attributes_bytes, ..limits })
            .weakened("a tiered store", [Capability::AtomicBatch]);
        match cold.supports(Capability::Durable) {
            true => tiered,
            false => tiered.weakened("a cold store without durability", [Capability::Durable]),
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.0.reserved.check(key)?;
        self.0.head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.0.reserved.check(key)?;
        self.0.get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.0.reserved.check(key)?;
        self.0.attributes.check(&options.attributes).map_err(|error| error.with_context("put", key))?;
        if self.0.policy.max_hot_bytes.is_none() {
            return self.0.put(key, body, options).await;
        }
        // A stream cannot be sent again after space was freed.
        let bytes = match body.try_into_bytes() {
            Ok(bytes) => bytes,
            Err(stream) => return self.0.put(key, stream, options).await,
        };
        match self.0.put(key, bytes.clone().into(), options.clone()).await {
            Err(error) if error.kind() == ErrorKind::StorageFull && !error.is_indeterminate() => {
                let _one_at_a_time = self.0.is_freeing_space.lock().await;
                // Another call may have freed space in the meantime.
                match self.0.put(key, bytes.clone().into(), options.clone()).await {
                    Err(error) if error.kind() == ErrorKind::StorageFull && !error.is_indeterminate() => {
                        let log = RunLog::default();
                        Box::pin(TierRun::new(&self.0, &log, TierPassOptions::default()).free_space())
                            .await
                            .map_err(|_| error)?;
                        self.0.put(key, bytes.into(), options).await
                    }
                    result => result,
                }
            }
            result => result,
        }
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.0.reserved.check(key)?;
        match &options.if_match {
            Some(version) => self.0.delete_matching(key, version).await,
            None => self.0.hot.delete(key, options).await,
        }
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let (tiers, prefix) = (self.0.clone(), options.prefix.clone());
        let resolve = move |entry: Result<Entry>| {
            let (tiers, prefix) = (tiers.clone(), prefix.clone());
            async move {
                match entry {
                    Ok(entry) if tiers.reserved.hides(&entry.key, &prefix) => None,
                    Ok(entry) => tiers.resolve(entry).await.transpose(),
                    Err(error) => Some(Err(error)),
                }
            }
        };
        // All requests of a group finish before its first entry is returned. Otherwise requests
        // would time out while the caller processes an entry and does not poll the stream.
        let groups = self.0.hot.list(options).chunks(MAX_CONCURRENT_REQUESTS);
        let entries = groups.then(move |group| join_all(group.into_iter().map(&resolve)));
        entries.flat_map(stream::iter).filter_map(std::future::ready).boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.0.reserved.check(key)?;
        match self.0.hot.increment(key, delta).await {
            // The number can be in the cold store: its stub is not a number.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                increment_with_cas(self, key, delta, &Backoff::default(), &self.0.environment).await
            }
            result => result,
        }
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        batch_by_key(self, operations, options, MAX_CONCURRENT_REQUESTS).await
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn flush(&self) -> Result<()> {
        self.0.reads.store_new().await;
        let cold = match &self.0.promotion {
            Some(promotion) => promotion.flush().await,
            None => self.0.cold.flush().await,
        };
        self.0.hot.flush().await.and(cold)
    }
}
