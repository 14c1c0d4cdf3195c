//! Copies cold values into the hot store, so that it needs no cold store. Only reads that one.

use leasehold_core::{Attributes, Entry, GetOptions, Key, ListOptions, Precondition, Result};

use super::{Run, refuse};
use crate::{
    detach::erase_records,
    put_copy::put_copy,
    scan::visit_all,
    tiered::{
        cold_name::ColdName,
        slot::{Slot, may_be_stub},
    },
};

impl Run<'_> {
    /// Replaces each stub with its value, and then removes the hot store from the combined store.
    pub(super) async fn detach(&self) -> Result<()> {
        Run { is_dry_run: true, ..*self }.replace_stubs().await?;
        self.refuse_missing()?;
        if self.is_dry_run {
            return Ok(());
        }
        *self.report.lock() = Default::default();
        self.replace_stubs().await?;
        self.refuse_missing()?;
        let usage = self.tiers.usage().await?;
        if usage.cold_values + usage.damaged > 0 {
            let message = "a process still moves values to the cold store; stop it, and retry the command";
            return refuse(&self.tiers.hot_store, message);
        }
        erase_records(&self.tiers.hot_store).await
    }

    /// Copies a cold value into the hot store. Returns `false` if the cold store lacks it.
    ///
    /// Without `attributes`, the value receives those that the cold store has saved.
    pub(super) async fn fetch(
        &self,
        key: &Key,
        name: &ColdName,
        attributes: Option<Attributes>,
        precondition: Precondition,
    ) -> Result<bool> {
        let (tiers, cold_key) = (self.tiers, name.cold_key(key)?);
        let Some(cold) = tiers.cold.head(&cold_key).await? else { return Ok(false) };
        if !self.is_dry_run {
            let _memory = self.memory.reserve(cold.size).await;
            let Some(mut object) = tiers.cold.get(&cold_key, GetOptions::default()).await?.found() else {
                return Ok(false);
            };
            object.metadata.attributes = attributes.map_or_else(|| tiers.saved_attributes(&cold), Ok)?;
            if !put_copy(&*tiers.hot, key, object, precondition).await? {
                // A caller has written the key.
                return Ok(true);
            }
        }
        self.count_copy(cold.size);
        Ok(true)
    }

    async fn replace_stubs(&self) -> Result<()> {
        let replace = async |entry: Entry| {
            if may_be_stub(&entry.metadata) && !self.replace_stub(&entry.key).await? {
                self.count_missing(&entry.key);
            }
            Ok(())
        };
        visit_all(self.tiers.hot.list(ListOptions::default()), replace).await
    }

    /// Returns `false` if `key` has a stub whose value is missing.
    async fn replace_stub(&self, key: &Key) -> Result<bool> {
        let (name, attributes, stored) = match self.tiers.slot(key).await? {
            Slot::Empty | Slot::Value(_) => return Ok(true),
            Slot::Stub(..) if self.tiers.is_missing(key).await? => return Ok(false),
            Slot::Stub(stub, mut stored) => {
                self.tiers.attributes.remove_from(&mut stored.attributes);
                (stub.name, Some(stored.attributes), stored.version)
            }
            Slot::Damaged(content, stored) => match self.tiers.value_of_damaged(key, &content).await? {
                Some(value) => (value.name, None, stored.version),
                None => return Ok(false),
            },
        };
        self.fetch(key, &name, attributes, Precondition::Matches(stored)).await
    }

    fn refuse_missing(&self) -> Result<()> {
        let report = self.report.lock();
        let Some(key) = report.missing_keys.first() else { return Ok(()) };
        let message = format!(
            "values are missing in the cold store, or damaged: {}, such as {key:?}; check its URL and its \
             layers, or write or delete these keys",
            report.missing
        );
        refuse(&self.tiers.cold_store, &message)
    }
}
