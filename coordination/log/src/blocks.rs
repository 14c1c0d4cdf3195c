//! Blocks: segments that are in other stores than their log, as copies.
//!
//! A compaction writes the copies first. It then writes an empty *marker* in place of the segment,
//! and only then raises the floor. So the store of the log still decides which segments exist.
//!
//! The name of a block determines its content, and a reader verifies that. A wrong store can
//! therefore only lack a block. Its identity shows whether the block is lost or the store is wrong.

mod deletion;
mod layout;
mod opener;

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::{StreamExt, future::select, stream::FuturesUnordered};
use leasehold_core::{
    Bytes, Error, ErrorKind, Result, Store,
    safety::{Gate, GateOptions, Identity, check_outlasts},
};
use leasehold_formats::log::BLOCKS;

pub use layout::{BlockStores, Placement};
pub(crate) use layout::{Layout, Member};
pub use opener::Opener;

use crate::{record, retry::retry, settings::Settings};

/// The time for which a write waits for the remaining copies after it has its quorum.
const MAX_STRAGGLER_TIME: Duration = Duration::from_secs(5);

/// The blocks of one log. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Blocks {
    /// The store of the log.
    pub(crate) home: Store,
    pub(crate) settings_key: Arc<str>,
    pub(crate) log_id: Arc<str>,
    pub(crate) opener: Opener,
}

impl Blocks {
    /// Returns the start of the keys of these blocks in each block store.
    pub(crate) fn folder(&self) -> String {
        format!("{BLOCKS}{}/", self.log_id)
    }

    /// Reads the layout. It is not cached, because an operator can replace a store at any time.
    pub(crate) async fn layout(&self) -> Result<Layout> {
        let settings = record::read::<Settings>(&self.home, &self.settings_key).await?;
        let layout = settings.filter(|it| *it.id == *self.log_id).and_then(|it| it.blocks);
        layout.ok_or_else(|| Error::invalid_input("the log was deleted and created again; open it again"))
    }

    /// Sends a block to all its stores. Fails unless the write quorum has stored it.
    pub(crate) async fn write(&self, key: &str, bytes: &Bytes) -> Result<()> {
        let layout = self.layout().await?;
        let write = |index| self.write_copy(&layout.stores[index], key, bytes);
        let mut writes: FuturesUnordered<_> = layout.chosen(key).map(write).collect();
        let (mut stored, mut failures) = (0, Vec::new());
        while stored < layout.write_quorum {
            match writes.next().await {
                Some(Ok(())) => stored += 1,
                Some(Err(error)) => failures.push(error),
                None => return Err(failures.pop().expect("the quorum is at most the number of copies")),
            }
        }
        let remaining = async {
            while let Some(result) = writes.next().await {
                stored += usize::from(result.is_ok());
            }
        };
        drop(select(pin!(remaining), self.home.environment().clock.sleep(MAX_STRAGGLER_TIME)).await);
        if stored < layout.copies {
            let copies = layout.copies;
            tracing::warn!("block {key} has only {stored} of {copies} copies; run `leasehold log repair`");
        }
        Ok(())
    }

    pub(crate) async fn write_copy(&self, member: &Member, key: &str, bytes: &Bytes) -> Result<()> {
        let write = || async {
            let store = self.opener.connect(member).await?;
            check_outlasts(&store, &self.home)?;
            let is_clone = Identity::is_clone(&self.home).await?;
            let put = async {
                match is_clone {
                    true => self.add_as_clone(&store, key, bytes).await?,
                    false => _ = store.put(key, bytes.clone()).await?,
                }
                store.flush().await
            };
            if is_clone {
                // This marks the store as contested, so that the original deletes no block.
                self.gate(&store, false).await?;
            }
            put.await.map_err(|error| member.unusable(error)).map(|()| (store.clone(), is_clone))
        };
        let (store, false) = retry(&self.home, write).await? else { return Ok(()) };
        // This makes all earlier clones of the log's store old, so that they cannot delete the
        // block.
        match self.open_guard(&store, GateOptions::default()).await {
            Ok(_) => {}
            // The deletion guard accepts another clone of the log's store, which must not delete
            // the block either.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                let mark =
                    || async { store.put(self.fork_key(), Bytes::new()).await.and(store.flush().await) };
                retry(&self.home, mark).await.map_err(|error| member.unusable(error))?;
            }
            Err(error) => tracing::debug!(%error, "the deletion guard has no new checkpoint"),
        }
        Ok(())
    }

    /// Writes a block that `store` lacks. A clone must not replace one that its original reads.
    async fn add_as_clone(&self, store: &Store, key: &str, bytes: &Bytes) -> Result<()> {
        match store.put(key, bytes.clone()).if_absent().await {
            Err(error) if error.is_conflict() => match store.get(key).await? {
                Some(stored) => {
                    let is_equal = stored.bytes().await? == *bytes;
                    is_equal.then_some(()).ok_or_else(|| Identity::refuse_clone(&self.home))
                }
                None => Err(error),
            },
            written => written.map(drop),
        }
    }

    /// Returns the first result of `read`, which receives one store after the other.
    ///
    /// Returns `None` only if all stores are the right ones, and none has an intact copy.
    pub(crate) async fn read<T, F>(&self, key: &str, read: impl Fn(Store) -> F) -> Result<Option<T>>
    where
        F: Future<Output = Result<Option<T>>>,
    {
        let layout = self.layout().await?;
        let ask_all = || async {
            let mut failures = Vec::new();
            for index in layout.ranked(key) {
                match self.read_copy(&layout.stores[index], &read).await {
                    Ok(None) => {}
                    Err(error) => failures.push(error),
                    found => return found,
                }
            }
            failures.into_iter().max_by_key(Error::is_retryable).map_or(Ok(None), Err)
        };
        retry(&self.home, ask_all).await
    }

    /// Calls `read` with one store. A copy that a layer cannot decode counts as missing.
    pub(crate) async fn read_copy<T, F>(
        &self,
        member: &Member,
        read: impl Fn(Store) -> F,
    ) -> Result<Option<T>>
    where
        F: Future<Output = Result<Option<T>>>,
    {
        match read(self.opener.connect(member).await?).await {
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(None),
            result => result.map_err(|error| member.unusable(error)),
        }
    }

    /// Returns the key that exists in a block store if two clones of the log's store have written
    /// to it.
    fn fork_key(&self) -> String {
        format!("{}forked", self.folder())
    }

    fn gate_name(&self) -> String {
        format!("{}{}", Gate::OF_LOG, self.log_id)
    }
}
