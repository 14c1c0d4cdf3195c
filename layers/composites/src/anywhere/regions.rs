//! All regions of a store, and the lists of the keys that each of them writes.

use std::{collections::BTreeMap, future::ready, sync::Arc};

use futures_util::stream::{StreamExt, TryStreamExt};
use leasehold_core::{
    BoxStream, Entry, Key, ListOptions, PatternMap, Result, Store,
    job::{MAX_CONCURRENT_KEYS, in_groups},
};
use parking_lot::Mutex;

use super::{
    region::{Region, Stored},
    replicas::Replicas,
};
use crate::{
    merge_lists::merge_lists, reserved_attributes::ReservedAttributes, reserved_keys::ReservedKeys,
    scan::visit_all,
};

/// The size of the largest value. Each write reads and writes all values of its key.
const MAX_VALUE_BYTES: u64 = 1 << 20;
/// The most that a record needs for one value, in addition to its bytes.
const OVERHEAD_BYTES: u64 = 8 << 10;

/// The regions, as one process sees them.
#[derive(Debug)]
pub(crate) struct Regions {
    pub(super) all: Vec<Arc<Region>>,
    /// The region of this process.
    pub(super) local: Arc<Region>,
    /// The index of the primary of each key. The index after the last region means all of them.
    patterns: Arc<PatternMap<usize>>,
}

impl Regions {
    /// Combines the named `stores` for a process in the region at the index `local`.
    pub(crate) fn new<'a>(
        stores: impl Iterator<Item = (&'a String, &'a Store)>,
        local: usize,
        patterns: Arc<PatternMap<usize>>,
        reserved: &ReservedKeys,
    ) -> Arc<Self> {
        let region = |(name, store): (&String, &Store)| Region {
            name: name.clone(),
            store: store.adapter().clone(),
            attributes: ReservedAttributes::new(reserved),
            due: Default::default(),
            breaker: Default::default(),
            environment: store.environment().clone(),
        };
        let all: Vec<_> = stores.map(region).map(Arc::new).collect();
        Arc::new(Self { local: all[local].clone(), all, patterns })
    }

    /// Returns `true` if every region writes `key`.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.patterns.get(key) == Some(&self.all.len())
    }

    /// Returns the size of the largest value. Each store must accept a record with one value from
    /// each region, and one from an old clone.
    pub(crate) fn max_value_bytes(&self) -> u64 {
        let shares = self.all.iter().map(|region| {
            let share = region.store.capabilities().limits().max_value_bytes / (self.all.len() as u64 + 1);
            share.saturating_sub(OVERHEAD_BYTES)
        });
        shares.fold(MAX_VALUE_BYTES, u64::min)
    }

    /// Returns all regions except that of this process.
    pub(super) fn others(&self) -> impl Iterator<Item = &Arc<Region>> {
        self.all.iter().filter(|region| !Arc::ptr_eq(region, &self.local))
    }

    /// Lists the keys in the region of this process, and reads their records.
    pub(super) fn local_records(
        self: &Arc<Self>,
        options: ListOptions,
    ) -> BoxStream<'static, Result<(Entry, Result<Stored>)>> {
        let (regions, local) = (self.clone(), self.local.clone());
        let entries = local.store.list(options).try_filter(move |entry| ready(regions.contains(&entry.key)));
        let read = move |entry: Result<Entry>| {
            let local = local.clone();
            async move {
                let entry = entry?;
                let stored = local.read(&entry.key).await;
                Ok((entry, stored))
            }
        };
        in_groups(entries, MAX_CONCURRENT_KEYS, read).boxed()
    }

    /// Calls `visit` with the records of each key that any region has, if `is_wanted` accepts it.
    ///
    /// # Errors
    /// The first error of `visit`. If a region cannot be listed, the others are visited without it,
    /// and its error is returned at the end.
    pub(crate) async fn visit<F: Future<Output = Result<()>> + Send>(
        &self,
        is_wanted: &(dyn Fn(&Key) -> bool + Sync),
        visit: impl Fn(Replicas) -> F + Sync,
    ) -> Result<()> {
        let failures = Arc::new(Mutex::new(BTreeMap::new()));
        let mut lists = Vec::new();
        for region in &self.all {
            let (failures, name) = (failures.clone(), region.name.clone());
            let until_failure = move |(): &mut (), entry: Result<Entry>| {
                ready(entry.map_err(|error| failures.lock().insert(name.clone(), error)).ok().map(Ok))
            };
            lists.push(region.store.list(ListOptions::default()).scan((), until_failure).boxed());
        }
        let mut last = None;
        let entries = merge_lists(lists).try_filter(|Entry { key, .. }| {
            ready(self.contains(key) && is_wanted(key) && last.replace(key.clone()).as_ref() != Some(key))
        });
        let visit = &visit;
        visit_all(entries, |entry: Entry| {
            let listed = self.all.iter().filter(|region| !failures.lock().contains_key(&region.name));
            let regions = listed.cloned().collect();
            async move { visit(Replicas::read(entry.key, regions).await).await }
        })
        .await?;
        let failure = failures.lock().pop_first();
        failure.map_or(Ok(()), |(_, error)| Err(error))
    }
}
