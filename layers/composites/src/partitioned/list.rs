//! Lists the keys of all partitions.

use std::{future::ready, sync::Arc};

use futures_util::stream::{self, BoxStream, StreamExt};
use leasehold_core::{Entry, Key, ListOptions, Result, pair_lists};

use super::leased_table::{LeasedTable, Placement, TableReader};
use crate::{merge_lists::merge_lists, overlay::EntryPair, reserved_keys::ReservedKeys};

/// The number of requests that a list sends at the same time.
const MAX_CONCURRENT_REQUESTS: usize = 16;
/// The number of entries that are checked together.
const MAX_GROUP: usize = 1_000;

/// Entries that are returned together.
type Group = Vec<Result<Entry>>;

/// A list that continues after its last key if partitions were moved.
struct PartitionedList {
    tables: Arc<TableReader>,
    reserved: ReservedKeys,
    options: ListOptions,
    open: Option<(Arc<LeasedTable>, BoxStream<'static, Group>)>,
}

pub(super) fn list_partitions(
    tables: Arc<TableReader>,
    reserved: ReservedKeys,
    options: ListOptions,
) -> BoxStream<'static, Result<Entry>> {
    let list = PartitionedList { tables, reserved, options, open: None };
    let groups = stream::unfold(Some(list), async |list| {
        let mut list = list?;
        match list.next_group().await {
            Ok(Some(group)) => Some((group, Some(list))),
            Ok(None) => None,
            Err(error) => Some((vec![Err(error)], None)),
        }
    });
    groups.flat_map(stream::iter).boxed()
}

impl PartitionedList {
    async fn next_group(&mut self) -> Result<Option<Group>> {
        loop {
            let (table, mut groups) = match self.open.take() {
                Some(open) => open,
                None => {
                    let table = self.tables.current().await?;
                    let groups = self.list(&table);
                    (table, groups)
                }
            };
            let group = groups.next().await;
            if !self.tables.confirm(&table).await? {
                continue;
            }
            let Some(group) = group else { return Ok(None) };
            if let Some(Ok(last)) = group.last() {
                self.options.start_after = Some(last.key.clone());
            }
            self.open = Some((table, groups));
            return Ok(Some(group));
        }
    }

    fn list(&self, table: &Arc<LeasedTable>) -> BoxStream<'static, Group> {
        let new = (0..self.tables.stores.len())
            .map(|store| self.list_store(table, store, |found| Some(found.store)));
        let old = table.sources().into_iter().map(|store| self.list_store(table, store, Placement::source));
        let pairs = pair_lists(merge_lists(old.collect()), merge_lists(new.collect()));
        let table = table.clone();
        // All requests of a group finish before its first entry is returned. Otherwise requests
        // would time out while the caller processes an entry and does not poll the stream.
        let groups = pairs.chunks(MAX_GROUP).then(move |group| visible_entries(table.clone(), group));
        groups.boxed()
    }

    /// Lists the keys in a store for which `role` returns this store.
    fn list_store(
        &self,
        table: &Arc<LeasedTable>,
        store: usize,
        role: fn(&Placement) -> Option<usize>,
    ) -> BoxStream<'static, Result<Entry>> {
        let (table, reserved, prefix) = (table.clone(), self.reserved.clone(), self.options.prefix.clone());
        let is_listed = move |entry: &Result<Entry>| match entry {
            Ok(Entry { key, .. }) => {
                !reserved.hides(key, &prefix) && role(table.placement(key)) == Some(store)
            }
            Err(_) => true,
        };
        let entries = self.tables.stores[store].adapter().list(self.options.clone());
        entries.filter(move |entry| ready(is_listed(entry))).boxed()
    }
}

async fn visible_entries(table: Arc<LeasedTable>, group: Vec<Result<EntryPair>>) -> Group {
    let visible = |pair: Result<EntryPair>| async {
        let pair = match pair {
            Ok(pair) => pair,
            Err(error) => return Some(Err(error)),
        };
        let key: &Key = &pair.0.as_ref().or(pair.1.as_ref())?.key;
        let placement = table.placement(key).clone();
        placement.overlay.visible_entry(pair, placement.source().is_some()).await.transpose()
    };
    let entries = stream::iter(group).map(visible).buffered(MAX_CONCURRENT_REQUESTS);
    entries.filter_map(ready).collect().await
}
