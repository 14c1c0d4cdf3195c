//! Finds values that were written to a store of a route, and that the route does not show.

use futures_util::stream::TryStreamExt;
use leasehold_core::{Key, KeyPattern, PatternMap, Result, Store, safety::InternalFolder};

use super::{Stack, source::Source};

impl Stack {
    /// Returns each store of a route that has a key of another store, with the first such key.
    ///
    /// # Errors
    /// The errors of [`open_existing`](Self::open_existing), and the first one of a list.
    #[doc(hidden)]
    pub async fn keys_hidden_by_routes(&self) -> Result<Vec<(Store, Key)>> {
        let mut found = Vec::new();
        for stack in self.with_descendants() {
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
                let mut listed = store.list("").stream();
                while let Some(entry) = listed.try_next().await? {
                    let owner = owners.get(&entry.key).copied().unwrap_or(stores.len() - 1);
                    // Each store has Leasehold's other records for itself.
                    let is_routed =
                        matches!(InternalFolder::of(&entry.key), None | Some(InternalFolder::Cluster));
                    if names[owner] != *name && is_routed {
                        found.push((store.clone(), entry.key));
                        break;
                    }
                }
            }
        }
        Ok(found)
    }
}
