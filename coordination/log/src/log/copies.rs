//! Counts and restores the copies of blocks, and changes the stores that have them.

mod survey;

use leasehold_core::{Error, Result};

pub use survey::{BlockStatus, BlockStoreStatus};
use survey::{Depth, Survey};

use super::Log;
use crate::{blocks::Blocks, settings::Settings};

impl Log {
    /// Counts the missing copies of blocks. Returns `None` if the log has no block stores.
    ///
    /// This does not write, and does not find damaged copies.
    ///
    /// # Cost
    /// For each partition, one list of the log and of each block store.
    pub async fn block_status(&self) -> Result<Option<BlockStatus>> {
        self.survey(Depth::List).await
    }

    /// Works like [`block_status`](Self::block_status), and also counts damaged copies as missing.
    ///
    /// # Cost
    /// Reads all copies of all blocks.
    pub async fn verify_blocks(&self) -> Result<Option<BlockStatus>> {
        self.survey(Depth::Read).await
    }

    /// Checks that the block stores allow [`trim`](Self::trim) and
    /// [`delete_with`](Self::delete_with), which start with the same check. This does not write.
    ///
    /// # Errors
    /// - [`Unavailable`](leasehold_core::ErrorKind::Unavailable) if a block store cannot be used.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the blocks belong to another
    ///   clone of the log.
    pub async fn check_removal(&self) -> Result<()> {
        match &self.blocks {
            Some(blocks) => blocks.check_deletion().await,
            None => Ok(()),
        }
    }

    /// Reads all copies of all blocks, and writes the missing and damaged ones again.
    ///
    /// Returns what is still missing, or `None` if the log has no block stores. It is safe while
    /// other processes use the log.
    pub async fn repair_blocks(&self) -> Result<Option<BlockStatus>> {
        self.survey(Depth::Repair).await
    }

    /// Puts the store at `new` in the place of the block store `old`, which is lost or has moved.
    ///
    /// Both addresses can be the same. [`repair_blocks`](Self::repair_blocks) then fills the store.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `old` can still be used. Unless
    /// `accepts_loss` is set, also if a block would have no intact copy afterwards.
    pub async fn replace_block_store(&self, old: &str, new: &str, accepts_loss: bool) -> Result<()> {
        self.check_store().await?;
        let (blocks, settings) = (self.require_blocks()?, self.settings().await?);
        let mut layout = blocks.layout().await?;
        let Some(index) = layout.stores.iter().position(|member| member.address == old) else {
            return Err(Error::invalid_input(format!(
                "the log has no block store {old:?}; check the address"
            )));
        };
        // A running compaction could otherwise count a copy there for its quorum.
        let replaced = layout.stores.remove(index);
        if let Ok(store) = blocks.opener.connect(&replaced).await
            && blocks.opener.check_is_whole(&replaced.address, &store).await.is_ok()
        {
            return Err(Error::invalid_input(format!(
                "block store {old:?} works; replace only one that is lost, migrated or combined"
            )));
        }
        let member = blocks.opener.admit(new, &self.store, &layout.stores).await?;
        layout.stores.insert(index, member.clone());
        if !accepts_loss
            && let Some(end) = Survey::run(blocks, &layout, self.all_partitions(&settings), Depth::Read)
                .await?
                .unreadable
                .first()
        {
            return Err(Error::invalid_input(format!(
                "no other store has the block before position {end}; bring {old:?} back, or accept the loss"
            )));
        }
        let replace = |settings: &mut Settings| match settings
            .blocks
            .as_mut()
            .and_then(|it| it.stores.get_mut(index))
        {
            Some(stored) if [&replaced, &member].contains(&&*stored) => {
                stored.clone_from(&member);
                Ok(())
            }
            _ => Err(Error::conflict("another process has replaced the store; look at the log again")),
        };
        self.update_settings(replace).await.map(drop)
    }

    /// Makes this store the only one from which the blocks of the log can be deleted.
    ///
    /// A clone of the store of a log names the same blocks. It can read them, but retention,
    /// [`trim`](Self::trim) and [`delete_with`](Self::delete_with) fail there. Call this after such
    /// a clone has replaced the original, as after a migration. If both have written blocks, they
    /// fail in both until one calls this.
    pub async fn adopt_blocks(&self) -> Result<()> {
        self.check_store().await?;
        self.require_blocks()?.adopt().await
    }

    /// Checks that no other clone of this store has written or deleted blocks since it was copied.
    #[doc(hidden)]
    pub async fn check_age_of_blocks(&self) -> Result<()> {
        self.require_blocks()?.check_age().await
    }

    /// Returns `true` if the segments of the log are in block stores.
    pub fn has_block_stores(&self) -> bool {
        self.blocks.is_some()
    }

    fn require_blocks(&self) -> Result<&Blocks> {
        let none =
            || Error::invalid_input(format!("log {:?} has no block stores; check its name", self.name()));
        self.blocks.as_ref().ok_or_else(none)
    }

    async fn survey(&self, depth: Depth) -> Result<Option<BlockStatus>> {
        let settings = self.settings().await?;
        let (Some(blocks), Some(layout)) = (&self.blocks, &settings.blocks) else { return Ok(None) };
        Survey::run(blocks, layout, self.all_partitions(&settings.without_empty()), depth).await.map(Some)
    }
}
