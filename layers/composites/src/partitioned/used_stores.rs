//! Lets each store remember how many stores have partitions, in case the table goes back in time.
//!
//! An older table and an older list of stores agree with each other. No key in these stores shows
//! that others have moved to a further one.

use leasehold_core::{Error, ErrorKind, Result, Store, versioned};
use serde::{Deserialize, Serialize};

use super::PartitionedStore;

const FORMAT: u32 = 1;

/// The record `partitions-used`, which each store but the first has after a move.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct UsedStores {
    /// The id of the combined store. A removed store can join another one.
    of: String,
    /// The generation of the table.
    generation: u64,
    /// The number of stores up to the last one that has partitions.
    stores: usize,
}

impl PartitionedStore {
    /// Records the stores that the current table uses.
    pub(super) async fn record_used_stores(&self) -> Result<()> {
        let (all, table) = (&self.tables.stores, &self.tables.read().await?.table);
        let stores = (0..all.len()).rfind(|index| table.uses(*index)).map_or(0, |last| last + 1);
        let used = UsedStores { of: self.reserved.composite.clone(), generation: table.generation, stores };
        for store in &all[1..] {
            if self.read_used_stores(store).await?.map_or(table.generation > 0, |stored| stored != used) {
                store.put(self.used_stores_key(), versioned::encode(FORMAT, &used)?).await?;
            }
        }
        Ok(())
    }

    /// Checks that no later table has moved partitions to a store that the caller has not named.
    pub(super) async fn check_no_store_is_left_out(&self) -> Result<()> {
        let (named, current) = (&self.tables.stores, self.tables.read().await?.table.generation);
        for store in &named[1..] {
            if let Some(UsedStores { generation, stores, .. }) = self.read_used_stores(store).await?
                && generation > current
                && stores > named.len()
            {
                let message = format!(
                    "the table is from before a move to store {stores}, whose keys would be missing, so nothing was \
                     changed; keep that store, and use a stack file with all {stores} stores"
                );
                return Err(Error::invalid_input(message).with_store(&named[0]));
            }
        }
        Ok(())
    }

    async fn read_used_stores(&self, store: &Store) -> Result<Option<UsedStores>> {
        let key = self.used_stores_key();
        let read = async {
            let Some(object) = store.get(&key).await? else { return Ok(None) };
            let bytes = object.bytes().await?;
            versioned::decode::<UsedStores>(format_args!("{key:?}"), &bytes, FORMAT).map(Some)
        };
        match read.await {
            // The next run replaces it.
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(None),
            read => Ok(read?.filter(|used| used.of == self.reserved.composite)),
        }
    }

    fn used_stores_key(&self) -> String {
        format!("{}-used", self.tables.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_matches_the_sample() {
        let sample = include_str!("../../../../tests/samples/0.1.1/partitions-used.json").trim_end();
        let used: UsedStores = versioned::decode("the sample", sample.as_bytes(), FORMAT).unwrap();
        assert_eq!(used, UsedStores { of: "7f".to_owned(), generation: 4, stores: 3 });
        assert_eq!(versioned::encode(FORMAT, &used).unwrap(), sample);
    }
}
