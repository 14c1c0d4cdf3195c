//! Compares the markers of a log with the copies in its block stores.

use std::collections::BTreeSet;

use futures_util::{TryStreamExt, future::join_all};
use leasehold_core::{Bytes, Error, Result, Store, safety::Gate};

use crate::{
    Placement, Position,
    blocks::{Blocks, Layout},
    partition::{Partition, read_whole},
    retention::list_segments,
    retry::retry,
    segment::SegmentId,
};

/// The state of the blocks of a log, returned by [`Log::block_status`](crate::Log::block_status).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BlockStatus {
    /// The number of copies that each block should have.
    pub copies: usize,
    /// The number of copies without which a compaction fails.
    pub write_quorum: usize,
    /// How the stores of a block are chosen.
    pub placement: Placement,
    /// The number of blocks.
    pub blocks: u64,
    /// The number of copies that the call has written.
    pub restored: u64,
    /// The position after each block of which no usable store has a copy.
    pub unreadable: Vec<Position>,
    /// The block stores, in their order.
    pub stores: Vec<BlockStoreStatus>,
}

/// The state of one block store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BlockStoreStatus {
    /// The address that the log has for the store.
    pub address: String,
    /// The number of copies that the store should have, and that were not found.
    pub missing: u64,
    /// The reason why the store cannot be used, or why the log may not delete in it.
    pub problem: Option<Error>,
    /// Whether a clone of the store of the log uses it, too. It then keeps all blocks.
    pub is_contested: bool,
}

impl BlockStatus {
    /// Returns the number of copies that were not found.
    pub fn missing(&self) -> u64 {
        self.stores.iter().map(|store| store.missing).sum()
    }
}

/// What a survey does with each copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    List,
    Read,
    Repair,
}

pub(super) struct Survey<'a> {
    blocks: &'a Blocks,
    layout: &'a Layout,
    depth: Depth,
    /// The block stores. One that has failed is `None`, and is not asked again.
    stores: Vec<Option<Store>>,
    status: BlockStatus,
}

impl<'a> Survey<'a> {
    pub(super) async fn run(
        blocks: &'a Blocks,
        layout: &'a Layout,
        partitions: Vec<Partition>,
        depth: Depth,
    ) -> Result<BlockStatus> {
        blocks.opener.check()?;
        let Layout { copies, write_quorum, placement, .. } = *layout;
        let (unreadable, stores) = (Vec::new(), Vec::new());
        let status =
            BlockStatus { copies, write_quorum, placement, blocks: 0, restored: 0, unreadable, stores };
        let mut survey = Self { blocks, layout, depth, stores: Vec::new(), status };
        let connected = join_all(layout.stores.iter().map(|member| blocks.opener.connect(member))).await;
        for (member, store) in layout.stores.iter().zip(connected) {
            let check = async {
                let store = store.clone()?;
                blocks.opener.check_is_whole(&member.address, &store).await?;
                blocks.gate(&store, true).await
            };
            let gate = check.await;
            let is_contested = gate.as_ref().is_ok_and(Gate::is_contested);
            let problem = gate.err();
            survey.status.stores.push(BlockStoreStatus {
                address: member.address.clone(),
                missing: 0,
                problem,
                is_contested,
            });
            survey.stores.push(store.ok());
        }
        for partition in partitions {
            survey.partition(&partition).await?;
        }
        Ok(survey.status)
    }

    async fn partition(&mut self, partition: &Partition) -> Result<()> {
        // The markers come first, because a compaction writes them last.
        let (markers, folder) =
            (list_segments(partition, u64::MAX).await?, partition.block_folder(self.blocks));
        let mut listed = Vec::new();
        for index in 0..self.stores.len() {
            let keys = self.list(index, &folder).await;
            listed.push(self.unless_failed(index, keys).unwrap_or_default());
        }
        for (id, _) in markers {
            let key = format!("{folder}{id}");
            let mut holders = Vec::from_iter((0..listed.len()).filter(|index| listed[*index].contains(&key)));
            let content = self.verify(&mut holders, &id, &key).await;
            let missing = Vec::from_iter(self.layout.chosen(&key).filter(|index| !holders.contains(index)));
            // Retention may have removed the block meanwhile.
            if !missing.is_empty() && id.offsets.end <= partition.read_root().await?.0.first {
                continue;
            }
            self.status.blocks += 1;
            self.status.unreadable.extend(holders.is_empty().then(|| partition.position(id.offsets.end)));
            for index in missing {
                match self.restore(index, &key, content.as_ref()).await {
                    true => self.status.restored += 1,
                    false => self.status.stores[index].missing += 1,
                }
            }
        }
        Ok(())
    }

    async fn list(&self, index: usize, folder: &str) -> Result<BTreeSet<String>> {
        let Some(store) = &self.stores[index] else { return Ok(BTreeSet::new()) };
        let list = || store.list(folder).stream().map_ok(|entry| entry.key.to_string()).try_collect();
        retry(&self.blocks.home, list).await.map_err(|error| self.layout.stores[index].unusable(error))
    }

    /// Removes the stores without an intact copy from `holders`. Returns the block, if it was read.
    async fn verify(&mut self, holders: &mut Vec<usize>, id: &SegmentId, key: &str) -> Option<Bytes> {
        if self.depth == Depth::List {
            return None;
        }
        let mut content = None;
        for index in holders.clone() {
            let (blocks, member) = (self.blocks, &self.layout.stores[index]);
            let read = || blocks.read_copy(member, |store| read_whole(store, key, id));
            let copy = if self.stores[index].is_some() { retry(&blocks.home, read).await } else { Ok(None) };
            match self.unless_failed(index, copy).flatten() {
                Some((bytes, _)) => content = Some(bytes),
                None => holders.retain(|holder| *holder != index),
            }
        }
        content
    }

    /// Writes a copy, if this survey repairs and can do it. Returns whether it has.
    async fn restore(&mut self, index: usize, key: &str, content: Option<&Bytes>) -> bool {
        let (Depth::Repair, Some(_), Some(bytes)) = (self.depth, &self.stores[index], content) else {
            return false;
        };
        let written = self.blocks.write_copy(&self.layout.stores[index], key, bytes).await;
        self.unless_failed(index, written).is_some()
    }

    fn unless_failed<T>(&mut self, index: usize, result: Result<T>) -> Option<T> {
        result
            .map_err(|error| (self.stores[index], self.status.stores[index].problem) = (None, Some(error)))
            .ok()
    }
}
