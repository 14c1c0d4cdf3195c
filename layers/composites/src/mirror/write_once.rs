//! Protects cold values and blocks, whose only reference is in a store that the mirror cannot read.
//!
//! Their owner writes them once, and deletes its own copy afterwards. So a primary that lacks one
//! receives it again. If the replica has only missed a deletion, the owner deletes the value again.

use std::pin::pin;

use futures_util::future::{Either, select};
use leasehold_core::{Key, Result, safety::Refusal};

use super::{
    adapter::FLUSH_TIMEOUT,
    copy::{CopyRules, MirrorCopy},
};
use crate::{same_value::has_same_content, tiered::is_cold_key};

/// Returns `true` for the key of a cold value or of a block, in any namespace.
pub(super) fn is_write_once(key: &Key) -> bool {
    is_cold_key(key) || is_block(key)
}

/// Returns `true` for the key of a segment in a block store.
pub(super) fn is_block(key: &str) -> bool {
    key.rsplit('/').skip(4).take(2).eq(["blocks", "_cluster"])
}

impl MirrorCopy {
    /// Returns a lost or damaged cold value or block to the primary. Returns `false` otherwise.
    pub(super) async fn restore_write_once(&self, key: &Key, rules: CopyRules<'_>) -> Result<bool> {
        // This process knows of its own deletion.
        if !is_write_once(key) || self.due.remembers(key) {
            return Ok(false);
        }
        let Some(copied) = self.head_of_copy(key).await? else { return Ok(false) };
        let home = self.home.head(key).await?;
        let is_lost = match &home {
            None => true,
            Some(home) if home.version == copied.version && !rules.is_repair => false,
            Some(home) => {
                self.lacks_bytes(key, &copied, home).await?
                    && !has_same_content(&*self.home, &*self.store, key).await?
            }
        };
        Ok(is_lost
            && self.keeps_its_keys().await?
            && self.restore_home(key, &copied.version, home, rules).await?)
    }

    /// Refuses a primary that the replica knows to be outdated. Accepts a replica that fails.
    ///
    /// The next step for such a primary is a restore, which would lack the values since then.
    pub(super) async fn check_follows_home(&self) -> Result<()> {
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
