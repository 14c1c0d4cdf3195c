//! Finds new and equal files by a list of the store, which saves a download for each.

use std::collections::HashMap;

use leasehold::{Key, Metadata, Store};

use crate::commands::data::transfer::lists_etags;

/// The number of files for which one list is read.
pub(super) const MAX_FILES: usize = 1_000;

/// The smallest number of files for which a list is cheaper than reading their keys.
const MIN_FILES: usize = 16;

/// What a list has shown about a key.
pub(super) enum Listed {
    Missing,
    Found(Metadata),
    Unknown,
}

/// Returns what a short list shows about each of `keys`, in their order.
pub(super) async fn find(store: &Store, prefix: &str, keys: &[Option<Key>]) -> Vec<Listed> {
    let first = keys.iter().flatten().min().filter(|_| lists_etags(store) && keys.len() >= MIN_FILES);
    // The store may have many other keys, and the caller may lack the permission to list.
    let entries = match first {
        Some(first) => store.list(prefix).all().start_after(first).limit(MAX_FILES).await.ok(),
        None => None,
    };
    let Some(entries) = entries else { return keys.iter().map(|_| Listed::Unknown).collect() };
    let end = entries.get(MAX_FILES - 1).map(|entry| entry.key.clone());
    let mut found: HashMap<_, _> = entries.into_iter().map(|entry| (entry.key, entry.metadata)).collect();
    let is_covered = |key: &&Key| Some(*key) > first && end.as_ref().is_none_or(|end| *key <= end);
    let mut listed = |key| found.remove(key).map_or(Listed::Missing, Listed::Found);
    keys.iter().map(|key| key.as_ref().filter(is_covered).map_or(Listed::Unknown, &mut listed)).collect()
}
