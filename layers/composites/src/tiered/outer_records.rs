//! Keeps the records of the layers and combined stores around a tiered store in its cold store.
//!
//! They are only in the hot store. After its loss, the recovered store would accept plain text, and
//! these combined stores would refuse it.

use std::collections::BTreeMap;

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Bytes, Result, Store,
    safety::{LayerRecord, MEMBER_RECORD},
};

use super::tiers::Tiers;
use crate::{partitioned::TABLE_RECORD, reserved_keys::FOLDER};

/// The folder of the saved records, below that of the tiered store.
const SAVED: &str = leasehold_formats::jobs::OUTER_RECORDS;
/// The replacement of [`FOLDER`] in a saved name, which must not look like a nested store.
const LEVEL: &str = "outer-";

impl Tiers {
    /// Makes the saved records equal to those of the hot store.
    pub(super) async fn save_outer_records(&self) -> Result<()> {
        let (folder, cold) = (self.reserved.folder(), &self.cold_store);
        let mut saved = self.saved_outer_records().await?;
        let outer = format!("{folder}{FOLDER}");
        for (name, record) in read_records(&self.hot_store, &outer, FOLDER).await? {
            let name = name.replace(FOLDER, LEVEL);
            if saved.remove(&name).as_ref() != Some(&record) {
                cold.put(format!("{folder}{SAVED}{name}"), record).await?;
            }
        }
        for name in saved.into_keys() {
            cold.delete(format!("{folder}{SAVED}{name}")).await?;
        }
        LayerRecord::copy(&self.hot_store, cold).await?;
        cold.flush().await
    }

    /// Writes the saved records that the hot store lacks.
    pub(super) async fn restore_outer_records(&self) -> Result<()> {
        for (name, record) in self.saved_outer_records().await? {
            let key = format!("{}{FOLDER}{}", self.reserved.folder(), name.replace(LEVEL, FOLDER));
            match self.hot_store.put(key, record).if_absent().await {
                Err(error) if !error.is_conflict() => return Err(error),
                _ => {}
            }
        }
        LayerRecord::copy(&self.cold_store, &self.hot_store).await
    }

    async fn saved_outer_records(&self) -> Result<BTreeMap<String, Bytes>> {
        read_records(&self.cold_store, &format!("{}{SAVED}", self.reserved.folder()), LEVEL).await
    }
}

/// Returns the records below `prefix`, by the rest of their keys. It has a `level` for each further
/// combined store.
///
/// Identities and deletion guards are left out, so that no run trusts a recovered store without an
/// operator.
async fn read_records(store: &Store, prefix: &str, level: &str) -> Result<BTreeMap<String, Bytes>> {
    let (mut entries, mut records) = (store.list(prefix).all().stream(), BTreeMap::new());
    while let Some(entry) = entries.try_next().await? {
        let name = &entry.key[prefix.len()..];
        if [MEMBER_RECORD, TABLE_RECORD].contains(&name.trim_start_matches(level))
            && let Some(record) = store.get(&entry.key).await?
        {
            records.insert(name.to_owned(), record.bytes().await?);
        }
    }
    Ok(records)
}
