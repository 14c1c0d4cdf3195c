//! Deletes a log: marks the settings, and then closes and empties each partition.

use futures_util::TryStreamExt;
use leasehold_core::{Bytes, ErrorKind, Result, Store};
use leasehold_formats::log::{CUT, ROOT, SETTINGS};

use super::{Log, folder, not_found};
use crate::{
    Opener,
    compaction::{Goal, compact, delete_recreated},
    cursor::Cursor,
    fence,
    partition::Partition,
    record::{self, Record},
    retention,
    retry::retry,
    root::Root,
    settings::{Settings, State},
    tail::Tail,
};

impl Log {
    /// Deletes all messages of the log `name`, permanently. Its writers and readers fail.
    ///
    /// A few small keys remain, because they reject paused writers. The name can be used again.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if no log has had this name, or
    /// if the log has block stores. Use [`delete_with`](Self::delete_with) for such a log.
    ///
    /// # Cancel safety
    /// An interrupted deletion leaves the log unusable. Call this again to finish it.
    pub async fn delete(store: &Store, name: &str) -> Result<()> {
        Self::delete_with(store, name, &Opener::default()).await
    }

    /// Works like [`delete`](Self::delete), and also deletes the blocks of the log.
    ///
    /// # Errors
    /// If a block store cannot be used, nothing is deleted. If it fails later, the log is deleted,
    /// and another call deletes the remaining blocks.
    pub async fn delete_with(store: &Store, name: &str, opener: &Opener) -> Result<()> {
        let (log, found) = Self::find(store, &folder(name)?).await?.ok_or_else(|| not_found(store, name))?;
        let mut log = log.with_opener(opener);
        log.check_store().await?;
        let blocks = log.blocks.take();
        if let Some(blocks) = blocks.as_ref().filter(|_| found.state != State::Deleting) {
            blocks.check_uncontested().await?;
        }
        let settings = log.mark(State::Deleting).await?;
        if *settings.id != *log.id {
            // Another process has deleted the log, and created a new one.
            return Ok(());
        }
        let partitions = log.all_partitions(&settings);
        for partition in partitions.iter().rev() {
            match remove_slots(partition, &partitions).await {
                Err(error) if error.kind() == ErrorKind::Corrupt => empty_slots(partition).await?,
                result => result?,
            }
            retention::delete_segments(partition, u64::MAX).await?;
            for entry in retry(store, || store.list(partition.key(CUT))).await? {
                partition.delete(entry.key.to_string()).await?;
            }
        }
        let deleted = match &blocks {
            Some(blocks) => blocks.delete(&blocks.folder(), |_| true).await,
            None => Ok(()),
        };
        // A block store that was lost meanwhile must not block the name permanently.
        log.mark(State::Deleted).await.and(deleted)
    }

    /// Stores a state of the deletion, unless the log is deleted already.
    async fn mark(&self, state: State) -> Result<Settings> {
        let mark = |settings: Option<Settings>| match settings {
            Some(old) if *old.id == *self.id && old.state != State::Deleted => Ok(Settings { state, ..old }),
            other => other.ok_or_else(|| not_found(&self.store, self.name())),
        };
        record::update(&self.store, &self.key(SETTINGS), mark).await
    }
}

/// Closes a partition, and deletes all slots except fences and void slots.
async fn remove_slots(partition: &Partition, all: &[Partition]) -> Result<()> {
    match fence::close(partition).await {
        // Below a layer that encodes it, a directory cannot tell the fence from a message.
        Err(error) if error.kind() == ErrorKind::StorageFull => {
            for other in all {
                // A damaged partition is emptied in its turn.
                _ = async { retention::trim(other, Tail::at_end(other).await?.cursor.offset).await }.await;
            }
            fence::close(partition).await?;
        }
        result => result?,
    }
    let end = Tail::at_end(partition).await?.cursor;
    retention::trim(partition, end.offset).await?;
    compact(partition, Goal::Reach(end)).await?;
    delete_recreated(partition).await.map(drop)
}

/// Closes a damaged partition. Its fences are unknown, so the keys of all slots stay.
async fn empty_slots(partition: &Partition) -> Result<()> {
    let store = &partition.store;
    let mut numbers: Vec<u64> = retry(store, || partition.slots(0).try_collect()).await?;
    // The next put of a writer must conflict, too.
    let next = numbers.last().map_or(0, |last| last + 1);
    numbers.push(next);
    let root = Root::at(Cursor { slot: next + 1, closed: true, ..Cursor::default() }, 0);
    retry(store, || store.put(partition.key(ROOT), root.encode())).await?;
    for number in numbers {
        retry(store, || store.put(partition.slot_key(number), Bytes::new())).await?;
    }
    Ok(())
}
