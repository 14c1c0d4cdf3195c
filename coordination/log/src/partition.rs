//! The keys of one partition, and the requests that read and write them.

mod segments;

use std::{fmt, future::ready, sync::Arc};

use futures_util::{StreamExt, TryStreamExt, stream::BoxStream};
use leasehold_core::{Bytes, Entry, Error, GetResult, Result, Store, Version};
use leasehold_formats::log::{ROOT, SLOTS, slot_key, slot_number};

pub(crate) use segments::read_whole;

use crate::{
    Position,
    blocks::Blocks,
    body::MAX_BODY_BYTES,
    damage::damaged,
    read_ahead::ReadAhead,
    record::{self, Record, at_key},
    retry::{self, retry},
    root::Root,
};

/// The limit of the requests that one operation sends at the same time.
pub(crate) const MAX_CONCURRENT_REQUESTS: usize = 16;
/// More than the bytes that a slot and a segment add to the messages of one slot.
const RESERVED_BYTES: u64 = 256;

/// One partition of one generation. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Partition {
    pub(crate) store: Store,
    folder: Arc<str>,
    /// The position of offset 0.
    start: Position,
    /// `None` if the segments are in `store`.
    pub(crate) blocks: Option<Blocks>,
    pub(crate) read_ahead: ReadAhead,
}

impl Partition {
    /// Creates the handle of a partition of the log whose keys start with `log`.
    pub(crate) fn new(store: &Store, log: &str, generation: u32, number: u32) -> Self {
        let folder = format!("{log}{generation}/{number}/").into();
        Self {
            store: store.clone(),
            folder,
            start: Position::new(generation, number, 0),
            blocks: None,
            read_ahead: ReadAhead::new(),
        }
    }

    pub(crate) fn with_blocks(self, blocks: Option<Blocks>) -> Self {
        Self { blocks, ..self }
    }

    pub(crate) fn with_read_ahead(self, read_ahead: ReadAhead) -> Self {
        Self { read_ahead, ..self }
    }

    pub(crate) fn position(&self, offset: u64) -> Position {
        Position { offset, ..self.start }
    }

    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }

    pub(crate) fn slot_key(&self, number: u64) -> String {
        slot_key(&self.folder, number)
    }

    /// Creates the root unless it exists. This comes before the settings name the partition.
    pub(crate) async fn create_root(&self) -> Result<()> {
        record::update::<Root>(&self.store, &self.key(ROOT), |root| Ok(root.unwrap_or_default()))
            .await
            .map(drop)
    }

    pub(crate) async fn read_root(&self) -> Result<(Root, Version)> {
        let (bytes, version) =
            retry::read(&self.store, &self.key(ROOT)).await?.ok_or_else(|| self.no_root())?;
        Ok((self.decode_root(&bytes)?, version))
    }

    /// Reads the root. Returns `None` if it still has the version `known`.
    pub(crate) async fn read_changed_root(&self, known: &Version) -> Result<Option<(Root, Version)>> {
        let read = || async {
            match self.store.get(self.key(ROOT)).if_none_match(known.clone()).await? {
                GetResult::NotFound => Err(self.no_root()),
                GetResult::NotModified => Ok(None),
                GetResult::Found(object) => {
                    let version = object.version().clone();
                    Ok(Some((self.decode_root(&object.bytes().await?)?, version)))
                }
            }
        };
        retry(&self.store, read).await
    }

    /// Changes the root, and returns the result. `change` may be called many times.
    pub(crate) async fn update_root(&self, change: impl Fn(&mut Root)) -> Result<Root> {
        let change = |root: Option<Root>| {
            let mut root = root.ok_or_else(|| self.no_root())?;
            change(&mut root);
            Ok(root)
        };
        record::update(&self.store, &self.key(ROOT), change).await
    }

    fn decode_root(&self, bytes: &[u8]) -> Result<Root> {
        Root::decode(bytes).map_err(|error| at_key(error, &self.key(ROOT)))
    }

    fn no_root(&self) -> Error {
        damaged(format!("the root of {self} is missing"))
    }

    pub(crate) async fn read_slot(&self, number: u64) -> Result<Option<Bytes>> {
        Ok(retry::read(&self.store, &self.slot_key(number)).await?.map(|(bytes, _)| bytes))
    }

    /// Lists the numbers of the slots from `first` on.
    pub(crate) fn slots(&self, first: u64) -> BoxStream<'static, Result<u64>> {
        self.slots_with_sizes(first).map_ok(|(number, _)| number).boxed()
    }

    /// Works like [`slots`](Self::slots). Through a layer, an empty slot can have a size.
    pub(crate) fn slots_with_sizes(&self, first: u64) -> BoxStream<'static, Result<(u64, u64)>> {
        let prefix = self.key(SLOTS);
        let mut list = self.store.list(&prefix);
        if let Some(before) = first.checked_sub(1) {
            list = list.start_after(self.slot_key(before));
        }
        let parse =
            move |entry: Entry| slot_number(&entry.key[prefix.len()..]).zip(Some(entry.metadata.size));
        list.stream().try_filter_map(move |entry| ready(Ok(parse(entry)))).boxed()
    }

    pub(crate) async fn delete(&self, key: String) -> Result<()> {
        retry(&self.store, || self.store.delete(&key)).await
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = self.folder.rsplit('/').nth(3).unwrap_or_default();
        write!(f, "partition {}/{} of log {log:?}", self.start.generation, self.start.partition)
    }
}

/// Returns the limit of the encoded messages in one slot.
pub(crate) fn max_body_bytes(store: &Store) -> usize {
    let available = store.capabilities().limits().max_value_bytes.saturating_sub(RESERVED_BYTES);
    available.min(MAX_BODY_BYTES as u64) as usize
}
