//! Finds and deletes the tombstones in the new store, after a move has ended.

use leasehold_core::{
    Capability, DeleteOptions, Entry, Key, Result, Version,
    safety::{Evidence, Gate},
};

use super::Overlay;

impl Overlay {
    /// Returns `false` if the delete of a tombstone could remove a value that has just replaced it.
    pub(crate) fn has_conditional_delete(&self) -> bool {
        self.new.capabilities().supports(Capability::ConditionalDelete)
    }

    /// Returns the version of an entry of the new store, if it is a tombstone.
    pub(crate) async fn tombstone_version(&self, entry: &Entry) -> Result<Option<Version>> {
        if !self.may_be_tombstone(entry) {
            return Ok(None);
        }
        let stored = self.new.head(&entry.key).await?;
        Ok(stored.filter(|stored| self.attributes.is_tombstone(stored)).map(|stored| stored.version))
    }

    /// Deletes a tombstone through `gate`. Returns `false` if a caller has written the key since.
    ///
    /// Without [conditional deletes](Self::has_conditional_delete), all writers must be stopped.
    pub(crate) async fn expire_tombstone(&self, gate: &Gate, key: &Key, version: Version) -> Result<bool> {
        let options = self.has_conditional_delete().then(|| DeleteOptions::matching(version));
        match gate.delete(key, options.unwrap_or_default(), Evidence::NoValue).await {
            Err(error) if error.is_lost_race() => Ok(false),
            result => result.map(|()| true),
        }
    }
}
