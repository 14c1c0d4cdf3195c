//! Lists the keys of the primary and of a replica together, in batches.

use std::sync::Arc;

use futures_util::{
    future::ready,
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_core::{
    BoxStream, Entry, Key, ListOptions, Metadata, OmittedNames, Prefix, Result, pair_lists,
};

use crate::{
    merge_lists::merge_lists,
    mirror::replica::{Replica, manifest::Order},
    reserved_keys::FOLDER,
    scan::visit_at_a_time,
};

/// The number of keys that are in memory at the same time. Each batch is one part of the index.
const BATCH_KEYS: usize = 4096;

/// A key with its entries in the two lists. At least one exists.
#[derive(Debug)]
pub(crate) struct Pair {
    pub(crate) key: Key,
    pub(crate) primary: Option<Metadata>,
    pub(crate) stored: Option<Metadata>,
}

impl Replica {
    /// Returns all keys of both stores in order. Counts the names in the primary that are not keys.
    pub(crate) fn pairs(self: &Arc<Self>, omitted: &OmittedNames) -> BoxStream<'static, Result<Vec<Pair>>> {
        let mut counted = ListOptions::default();
        counted.omitted = Some(omitted.clone());
        let pair = |(primary, stored): (Option<Entry>, Option<Entry>)| Pair {
            key: primary.as_ref().or(stored.as_ref()).expect("each pair has an entry").key.clone(),
            primary: primary.map(|entry| entry.metadata),
            stored: stored.map(|entry| entry.metadata),
        };
        let pairs = pair_lists(self.in_scope(self.primary.list(counted)), self.stored_entries());
        pairs.map_ok(pair).try_chunks(BATCH_KEYS).map_err(|error| error.1).boxed()
    }

    /// Lists the values and tombstones in the replica.
    pub(crate) fn stored_entries(self: &Arc<Self>) -> BoxStream<'static, Result<Entry>> {
        let (all, reserved) = (self.store.list(ListOptions::default()), &self.scope.reserved);
        if reserved.depth() == 1 {
            return self.in_scope(all);
        }
        // A combined replica lists the records of the stores above the mirror only on request.
        let outer = Prefix::new(format!("{}{FOLDER}", reserved.folder())).expect("the folder is a prefix");
        let values = all.try_filter(|entry| ready(!entry.key.starts_with(FOLDER))).boxed();
        self.in_scope(merge_lists(vec![values, self.store.list(ListOptions::prefix(outer))]))
    }

    fn in_scope(
        self: &Arc<Self>,
        entries: BoxStream<'static, Result<Entry>>,
    ) -> BoxStream<'static, Result<Entry>> {
        let replica = self.clone();
        entries.try_filter(move |entry| ready(replica.scope.contains(&entry.key))).boxed()
    }
}

/// Calls `visit` for `limit` pairs at a time, until the first error.
///
/// The keys that the primary lacks are last. Only the others can show that the primary has gone
/// back in time. Manifests follow the other values, or both would copy the same content.
pub(crate) async fn visit_pairs<F: Future<Output = Result<()>> + Send>(
    limit: usize,
    pairs: Vec<Pair>,
    visit: impl Fn(Pair) -> F + Sync,
) -> Result<()> {
    let (in_primary, others): (Vec<_>, Vec<_>) = pairs.into_iter().partition(|pair| pair.primary.is_some());
    let is_manifest = |pair: &Pair| matches!(Order::of(&pair.key), Some(Order::Manifest { .. }));
    let (manifests, values) = in_primary.into_iter().partition(is_manifest);
    for pairs in [values, manifests, others] {
        visit_at_a_time(limit, stream::iter(pairs).map(Ok), &visit).await?;
    }
    Ok(())
}
