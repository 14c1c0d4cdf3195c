//! Finds new and equal files by a list of the store, which saves a read for each.

use std::collections::BTreeMap;

use leasehold::{
    BatchOptions, Bytes, Capability, GetOptions, Key, Metadata, Operation, Outcome, Store, adapter::Backend,
};

use crate::commands::data::transfer::lists_etags;

/// The number of files for which one list is read.
pub(super) const MAX_FILES: usize = 1_000;

/// The smallest number of files for which a list is cheaper than reading their keys.
const MIN_FILES: usize = 16;

/// The size of the largest value that is read in a batch.
const MAX_READ_BYTES: u64 = 16 << 10;

/// What a list has shown about a key.
pub(super) enum Listed {
    /// The key may have been written since, so its put needs a condition.
    Missing,
    /// The version can be an ETag.
    Found(Metadata),
    /// The whole value, which is small.
    Read(Bytes),
    Unknown,
}

/// The last page of a list, which later files use while their keys are in its range.
pub(super) struct Listing<'a> {
    store: &'a Store,
    prefix: &'a str,
    page: Option<Page>,
}

struct Page {
    after: Key,
    /// `None` if the store has no later keys.
    last: Option<Key>,
    entries: BTreeMap<Key, Metadata>,
}

impl Page {
    fn covers(&self, key: &Key) -> bool {
        *key > self.after && self.last.as_ref().is_none_or(|last| key <= last)
    }
}

impl<'a> Listing<'a> {
    pub(super) fn new(store: &'a Store, prefix: &'a str) -> Self {
        Self { store, prefix, page: None }
    }

    /// Returns what a short list shows about each of `keys`, in their order.
    pub(super) async fn find(&mut self, keys: &[Option<Key>]) -> Vec<Listed> {
        let has_etags = lists_etags(self.store);
        let has_conditions = self.store.capabilities().supports(Capability::ConditionalPut);
        let is_worth_a_list = match &self.page {
            // Such a list can read a whole directory, or the start of each value.
            None => has_etags || has_conditions && keys.len() == MAX_FILES,
            // Without ETags, further pages would save no read of an existing key.
            Some(page) => has_etags && !(has_conditions && keys.iter().flatten().all(|key| page.covers(key))),
        };
        if is_worth_a_list && let Some(first) = keys.iter().flatten().min() {
            self.page = if keys.len() < MIN_FILES { None } else { self.read(first).await };
        }
        let listed = |key: &Option<Key>| match key.as_ref().zip(self.page.as_ref()) {
            Some((key, page)) if page.covers(key) => match page.entries.get(key) {
                None => Listed::Missing,
                Some(value) if has_etags => Listed::Found(value.clone()),
                Some(_) => Listed::Unknown,
            },
            _ => Listed::Unknown,
        };
        keys.iter().map(listed).collect()
    }

    /// Reads the unknown keys of a database with one batch. Each error leaves its key unknown.
    pub(super) async fn read_unknown(&self, keys: &[Option<Key>], listed: &mut [Listed]) {
        let is_in_database = |key: &&Key| self.store.adapter().backend_of(key) == Backend::Database;
        let unknown = keys.iter().zip(listed).filter(|(_, listed)| matches!(listed, Listed::Unknown));
        let unknown =
            Vec::from_iter(unknown.filter_map(|(key, it)| Some((key.as_ref().filter(is_in_database)?, it))));
        let options = GetOptions::default().range(0..MAX_READ_BYTES).latest();
        let gets =
            Vec::from_iter(unknown.iter().map(|(key, _)| Operation::Get((*key).clone(), options.clone())));
        let results =
            if gets.is_empty() { Vec::new() } else { self.store.batch(gets, BatchOptions::default()).await };
        for ((_, listed), result) in unknown.into_iter().zip(results) {
            if let Ok(Outcome::Got(result)) = result
                && let Some(value) = result.found().filter(|it| it.metadata.size <= MAX_READ_BYTES)
            {
                *listed = value.bytes().await.map_or(Listed::Unknown, Listed::Read);
            }
        }
    }

    /// Returns `None` after an error, because the caller may lack the permission to list.
    async fn read(&self, after: &Key) -> Option<Page> {
        let entries = self.store.list(self.prefix).all().start_after(after).limit(MAX_FILES).await.ok()?;
        let last = entries.get(MAX_FILES - 1).map(|entry| entry.key.clone());
        let entries = entries.into_iter().map(|entry| (entry.key, entry.metadata)).collect();
        Some(Page { after: after.clone(), last, entries })
    }
}
