//! Protects cold values and blocks, whose only reference is in a store that the mirror cannot read.
//!
//! Their owner writes them once, and deletes its own copy afterwards. So a primary that lacks one
//! receives it again. If the replica has only missed a deletion, the owner deletes the value again.

use std::pin::pin;

use futures_util::future::{Either, select};
use leasehold_core::{
    Key, Result,
    safety::{Gate, Refusal},
};
use leasehold_formats::log::log_of_block;

use super::{CopyRules, Replica};
use crate::{
    mirror::replication::activity::FLUSH_TIMEOUT,
    reserved_keys::FOLDER,
    same_value::has_same_content,
    tiered::{TIER_GATE, is_cold_key},
};

/// Returns `true` for the key of a cold value or of a block, in any namespace.
pub(crate) fn is_write_once(key: &Key) -> bool {
    is_cold_key(key) || log_of_block(key).is_some()
}

impl Replica {
    /// Returns a lost or damaged cold value or block to the primary. Returns `false` otherwise.
    pub(crate) async fn restore_write_once(&self, key: &Key, rules: CopyRules<'_>) -> Result<bool> {
        // This process knows of its own deletion.
        if !is_write_once(key) || self.due.remembers(key) {
            return Ok(false);
        }
        let Some(copied) = self.head_in_replica(key).await? else { return Ok(false) };
        let primary = self.primary.head(key).await?;
        // A cold value can consist of zeros, so only a new version shows which store has changed.
        let follows_checksums = rules.is_repair && log_of_block(key).is_some();
        let is_lost = match &primary {
            None => true,
            Some(primary) if primary.version == copied.version && !follows_checksums => false,
            Some(primary) => {
                self.lacks_bytes(key, &copied, primary).await?
                    && !has_same_content(&*self.primary, &*self.store, key).await?
            }
        };
        Ok(is_lost
            && self.receives_deletions_of(key).await?
            && self.keeps_its_keys().await?
            && self.restore_primary(key, &copied.version, primary, rules).await?)
    }

    /// Returns `true` if the owner of `key` has its deletion guard above the mirror.
    ///
    /// An owner that names only the primary would have each of its deletions undone.
    async fn receives_deletions_of(&self, key: &Key) -> Result<bool> {
        let guard =
            log_of_block(key).map_or_else(|| TIER_GATE.to_owned(), |log| format!("{}{log}", Gate::OF_LOG));
        let namespace = self.scope.above.as_ref().map(|above| above.prefix()).filter(|it| !it.is_empty());
        let folder = namespace.unwrap_or(self.scope.reserved.folder());
        for record in Gate::records(&format!("{folder}{FOLDER}"), &guard) {
            if self.link.replica.head(record).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Refuses a primary that the replica knows to be outdated. Accepts a replica that fails.
    ///
    /// The next step for such a primary is a restore, which would lack the values since then.
    pub(crate) async fn check_follows_primary(&self) -> Result<()> {
        let check = async {
            match self.gate.get(&self.link).await {
                // The deletion guard refuses a clone before it compares the ages.
                Err(error) if Refusal::of(&error).is_some() => self.link.check_age().await,
                _ => Ok(()),
            }
        };
        match select(pin!(check), self.environment.clock.sleep(FLUSH_TIMEOUT)).await {
            Either::Left((Err(error), _)) if Refusal::of(&error) == Some(Refusal::OldCopy) => Err(error),
            _ => Ok(()),
        }
    }
}
