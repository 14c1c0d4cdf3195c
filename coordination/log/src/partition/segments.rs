//! The requests for the segments of a partition, in the store of the log or in its block stores.

use std::{future::ready, ops::Range};

use futures_util::{StreamExt, TryStreamExt, stream::BoxStream};
use leasehold_core::{Bytes, Entry, ErrorKind, Result, Store, safety::Frame, versioned};
use leasehold_formats::log::SEGMENTS;

use super::Partition;
use crate::{
    blocks::Blocks,
    cursor::Cursor,
    damage::damaged,
    retry::retry,
    segment::{
        BlockId, IndexEntry, MAX_INDEX_BYTES, MAX_SEGMENT_BYTES, SegmentBuilder, SegmentId, decode_end,
        decode_index,
    },
};

impl Partition {
    /// Returns the start of the keys of this partition in each block store.
    pub(crate) fn block_folder(&self, blocks: &Blocks) -> String {
        format!("{}{}/{}/", blocks.folder(), self.start.generation, self.start.partition)
    }

    /// Lists the segments that end after `offset`, in the order of their ends.
    pub(crate) fn segments(&self, offset: u64) -> BoxStream<'static, Result<(SegmentId, Entry)>> {
        let prefix = self.key(SEGMENTS);
        // A dot sorts after the hyphen in the names of the segments that end at the offset.
        let entries = self.store.list(&prefix).start_after(format!("{prefix}{offset:020}.")).stream();
        let parse = move |entry: Entry| SegmentId::parse(&entry.key[prefix.len()..]).zip(Some(entry));
        entries.try_filter_map(move |entry| ready(Ok(parse(entry)))).boxed()
    }

    /// Returns a segment that contains `offset` with its index, if there is one.
    pub(crate) async fn find_segment(&self, offset: u64) -> Result<Option<(SegmentId, Vec<IndexEntry>)>> {
        let find = || async {
            self.segments(offset).try_filter(|(id, _)| ready(id.offsets.start <= offset)).try_next().await
        };
        let Some((id, _)) = retry(&self.store, find).await? else { return Ok(None) };
        Ok(self.read_index(&id).await?.map(|index| (id, index)))
    }

    /// Reads the index of a segment. Returns `None` if the segment does not exist.
    pub(crate) async fn read_index(&self, id: &SegmentId) -> Result<Option<Vec<IndexEntry>>> {
        let error = || damaged(format!("the segment with offsets {:?} of {self} is damaged", id.offsets));
        let decode = |bytes| {
            decode_index(&bytes)
                .map_err(versioned::unknown)?
                .filter(|index| id.has_index(index))
                .ok_or_else(error)
        };
        self.read_segment(id, 0..MAX_INDEX_BYTES, decode).await
    }

    /// Reads a part of a segment. `decode` fails with `Corrupt` if it is damaged.
    ///
    /// Returns `None` if the segment does not exist, or is a block without an intact copy.
    pub(crate) async fn read_segment<T: Send>(
        &self,
        id: &SegmentId,
        range: Range<u64>,
        decode: impl Fn(Bytes) -> Result<T> + Sync,
    ) -> Result<Option<T>> {
        let (range, decode) = (&range, &decode);
        self.read_with(id, |store, key| async move {
            let bytes = match store.get(key).range(range.clone()).await {
                Ok(Some(object)) => object.bytes().await?,
                Ok(None) => return Ok(None),
                // The segment is truncated. The decoder reports that.
                Err(error) if error.kind() == ErrorKind::InvalidInput => Bytes::new(),
                Err(error) => return Err(error),
            };
            decode(bytes).map(Some)
        })
        .await
    }

    /// Reads a whole segment. Returns the cursor after it, or `None` if it is missing or damaged.
    pub(crate) async fn read_segment_end(&self, id: &SegmentId) -> Result<Option<Cursor>> {
        let whole = self.read_with(id, |store, key| async move { read_whole(store, &key, id).await }).await?;
        Ok(whole.map(|(_, end)| end))
    }

    /// Returns the layer in whose stored form a segment is read, because its store lacks the layer.
    pub(crate) async fn find_missing_layer(&self, id: &SegmentId) -> Result<Option<Frame>> {
        self.read_with(id, |store, key| async move {
            let Some(start) = store.get(key).range(0..Frame::START_BYTES).await? else { return Ok(None) };
            Ok(Frame::of(&start.bytes().await?))
        })
        .await
    }

    /// Calls `read` with each store that may have a segment and its key there, until it succeeds.
    async fn read_with<T, F>(&self, id: &SegmentId, read: impl Fn(Store, String) -> F) -> Result<Option<T>>
    where
        F: Future<Output = Result<Option<T>>>,
    {
        let Some(blocks) = &self.blocks else {
            return retry(&self.store, || read(self.store.clone(), self.segment_key(id))).await;
        };
        let key = format!("{}{id}", self.block_folder(blocks));
        Box::pin(blocks.read(&key, |store| read(store, key.clone()))).await
    }

    pub(crate) fn new_segment(&self) -> SegmentBuilder {
        SegmentBuilder::new(match self.blocks {
            Some(_) => MAX_SEGMENT_BYTES,
            None => self.store.capabilities().limits().max_value_bytes,
        })
    }

    /// Stores a segment, unless it is empty.
    pub(crate) async fn write_segment(&self, segment: SegmentBuilder) -> Result<()> {
        let last = segment.slots().last().map_or(0, |slot| slot.id);
        let Some((offsets, mut bytes)) = segment.encode() else { return Ok(()) };
        let mut id = SegmentId { offsets, block: None };
        if let Some(blocks) = &self.blocks {
            id.block = Some(BlockId { size: bytes.len() as u64, last });
            Box::pin(blocks.write(&format!("{}{id}", self.block_folder(blocks)), &bytes)).await?;
            bytes = Bytes::new();
        }
        retry(&self.store, || self.store.put(self.segment_key(&id), bytes.clone())).await.map(drop)
    }

    fn segment_key(&self, id: &SegmentId) -> String {
        self.key(&format!("{SEGMENTS}{id}"))
    }
}

/// Reads the segment `id` at `key`, and the cursor after it. Returns `None` unless it is intact.
pub(crate) async fn read_whole(store: Store, key: &str, id: &SegmentId) -> Result<Option<(Bytes, Cursor)>> {
    let Some(object) = store.get(key).await?.filter(|it| it.metadata.size <= MAX_SEGMENT_BYTES) else {
        return Ok(None);
    };
    let bytes = object.bytes().await?;
    Ok(decode_end(&bytes).map_err(versioned::unknown)?.filter(|end| id.ends_at(*end)).map(|end| (bytes, end)))
}
