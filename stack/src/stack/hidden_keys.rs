//! Finds values that were written to an underlying store, and that its route or table hides.

use futures_util::stream::TryStreamExt;
use leasehold_core::{Key, KeyPattern, PatternMap, Result, Store, safety::InternalFolder};

use super::{Stack, source::Source};

/// Returns each store of a route that has a key of another store, with the first such key.
///
/// # Errors
/// The errors of [`open_existing`](Stack::open_existing), and the first one of a list.
pub async fn keys_hidden_by_routes(stack: &Stack) -> Result<Vec<(Store, Key)>> {
    let mut found = Vec::new();
    for stack in stack.with_descendants() {
        let Source::Route(entries) = &stack.source else { continue };
        let (mut stores, mut owners) = (Vec::new(), PatternMap::default());
        for (index, entry) in entries.iter().enumerate() {
            stores.push(entry.stack.open_as_member().await?.store);
            for pattern in &entry.patterns {
                owners.insert(KeyPattern::new(pattern)?, index);
            }
        }
        // Several entries can name one store.
        let names: Vec<_> = stores.iter().map(Store::to_string).collect();
        for (store, name) in stores.iter().zip(&names) {
            let mut listed = store.list("").all().stream();
            while let Some(entry) = listed.try_next().await? {
                let owner = owners.get(&entry.key).copied().unwrap_or(stores.len() - 1);
                if names[owner] != *name && has_one_owner(&entry.key) {
                    found.push((store.clone(), entry.key));
                    break;
                }
            }
        }
    }
    Ok(found)
}

/// Returns a key that is in another store than the table of partitions expects, and that store.
///
/// A store that cannot be read is skipped.
pub async fn key_hidden_by_partitions(stack: &Stack) -> Option<(Store, Key)> {
    if !stack.with_descendants().iter().any(|stack| matches!(stack.source, Source::Partitioned(_))) {
        return None;
    }
    for partitioned in stack.clone().without_writes().open_as_member().await.ok()?.partitioned {
        if let Ok(Some(found)) = partitioned.find_hidden_key(has_one_owner).await {
            return Some(found);
        }
    }
    None
}

/// Returns `false` for the records that each underlying store has for itself.
fn has_one_owner(key: &str) -> bool {
    matches!(InternalFolder::of(key), None | Some(InternalFolder::Cluster))
}
