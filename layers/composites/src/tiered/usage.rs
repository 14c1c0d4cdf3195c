//! Counts the values in each of the two stores.

use futures_util::{
    future::ready,
    stream::{StreamExt, TryStreamExt},
};
use leasehold_core::{Entry, ListOptions, Result};

use super::{
    slot::{Slot, may_be_stub},
    tiers::Tiers,
};

/// The number of requests at the same time.
const MAX_CONCURRENT_REQUESTS: usize = 16;

/// The values of a [`TieredStore`](super::TieredStore), by the store that has them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierUsage {
    /// The number of values in the hot store.
    pub hot_values: u64,
    /// The size of these values in bytes.
    pub hot_bytes: u64,
    /// The number of values in the cold store.
    pub cold_values: u64,
    /// The size of these values in bytes.
    pub cold_bytes: u64,
    /// The number of stubs that have lost their attributes or content. Their values are not
    /// counted.
    pub damaged: u64,
    /// The size of the [promoted](super::Tiered::promote) copies in the hot store, in bytes.
    pub promoted_bytes: u64,
    /// The number of reads of cold values that have found such a copy, in all processes so far.
    ///
    /// A process reports its reads with a flush, and with a read at most every 10 s.
    pub promoted_hits: u64,
    /// The number of reads by these processes that have needed the cold store.
    pub promoted_misses: u64,
}

impl Tiers {
    pub(super) async fn usage(&self) -> Result<TierUsage> {
        let prefix = Default::default();
        let entries = self.hot.list(ListOptions::default());
        let visible = entries.try_filter(|entry| ready(!self.reserved.hides(&entry.key, &prefix)));
        let slots = visible.map(|entry| self.slot_of(entry)).buffer_unordered(MAX_CONCURRENT_REQUESTS);
        let [promoted_hits, promoted_misses] = self.promoted.counts().await?;
        let promoted_bytes = self.promoted.bytes().await?;
        let usage = TierUsage { promoted_bytes, promoted_hits, promoted_misses, ..TierUsage::default() };
        slots.try_fold(usage, |usage, slot| ready(Ok(usage.add(slot)))).await
    }

    async fn slot_of(&self, entry: Result<Entry>) -> Result<Slot> {
        let Entry { key, metadata, .. } = entry?;
        if may_be_stub(&metadata) { self.slot(&key).await } else { Ok(Slot::Value(metadata)) }
    }
}

impl TierUsage {
    fn add(self, slot: Slot) -> Self {
        match slot {
            Slot::Empty => self,
            Slot::Value(stored) => {
                Self { hot_values: self.hot_values + 1, hot_bytes: self.hot_bytes + stored.size, ..self }
            }
            Slot::Stub(stub, _) => {
                Self { cold_values: self.cold_values + 1, cold_bytes: self.cold_bytes + stub.size, ..self }
            }
            Slot::Damaged(..) => Self { damaged: self.damaged + 1, ..self },
        }
    }
}
