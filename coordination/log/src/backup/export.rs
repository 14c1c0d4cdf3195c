//! Writes the archive of a log that is in use.

use std::{future::ready, sync::Arc};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{BoxStream, Bytes, Error, Result, Store};

use super::{EarlyOffsets, Frame, RECORD_FRAME, SLOT_FRAME, SegmentName, groups::SavedGroups, no_settings};
use crate::{
    Log, Opener, Position,
    cursor::Cursor,
    damage::{damaged, unless_damaged},
    log::StoredGenerations,
    partition::Partition,
    record::Record,
    root::Root,
    scan::Scan,
    settings::{Settings, State},
    tail::Tail,
};

/// Returns the archive of the log whose keys start with `folder`. This does not write.
///
/// `copied` are the segments that the backup has already. With them, the archive has every message
/// that was acknowledged before this call and is not removed.
///
/// # Errors
/// [`Corrupt`](leasehold_core::ErrorKind::Corrupt), here or in the stream, if the log is damaged.
pub async fn export(
    store: &Store,
    folder: &str,
    copied: Vec<SegmentName>,
    early: &EarlyOffsets,
    opener: &Opener,
) -> Result<BoxStream<'static, Result<Bytes>>> {
    let stored = StoredGenerations::list(store, folder).await?;
    let found = Log::find(store, folder).await?.map(|(log, settings)| (log.with_opener(opener), settings));
    if stored.without_settings(found.as_ref().map(|(_, settings)| settings)).is_some() {
        return Err(no_settings());
    }
    let Some((log, settings)) = found.filter(|(_, it)| matches!(it.state, State::Open | State::Resizing(_)))
    else {
        return Ok(stream::iter([Ok(record(&Frame::Start { settings: None, scaling: None }))]).boxed());
    };
    let groups = Arc::new(SavedGroups::read(&log, &settings, early).await?);
    let (partitions, current) = (log.all_partitions(&settings), settings.current().number);
    if stored.exceed(&settings) {
        return Err(damaged("the settings of the log are older than its last resize"));
    }
    // Damaged rules must not prevent a backup of the messages. Each plan reports them.
    let scaling = unless_damaged(log.scaling().await)?.flatten();
    // A resize may close the last generation at any time. The restored log does not continue it.
    let settings = Settings { state: State::Open, blocks: None, empty_generations: 0, ..settings };
    let start = Frame::Start { settings: Some(settings), scaling };
    let partitions = stream::iter(partitions).then(move |partition| {
        let start = partition.position(0);
        let is_here =
            |name: &&SegmentName| (name.generation, name.partition) == (start.generation, start.partition);
        export_partition(
            partition,
            copied.iter().filter(is_here).cloned().collect(),
            start.generation != current,
            Arc::clone(&groups),
        )
    });
    let first = stream::once(ready(Ok(record(&start))));
    Ok(first.chain(partitions.try_flatten()).chain(stream::once(ready(Ok(record(&Frame::End))))).boxed())
}

/// Returns `true` if an archive with this size is that of a deleted log.
pub fn is_empty_archive(bytes: u64) -> bool {
    bytes == record(&Frame::Start { settings: None, scaling: None }).len() as u64
}

async fn export_partition(
    partition: Partition,
    mut copied: Vec<SegmentName>,
    is_closed: bool,
    groups: Arc<SavedGroups>,
) -> Result<BoxStream<'static, Result<Bytes>>> {
    let tail = Tail::at_end(&partition).await?;
    let (end, first) = (Cursor { closed: is_closed, ..tail.cursor }, tail.root.first);
    groups.check_end(partition.position(end.offset))?;
    copied.sort_by_key(|name| name.offsets.start);
    let extend = |end: u64, name: &SegmentName| {
        if name.offsets.start <= end { end.max(name.offsets.end) } else { end }
    };
    let mut scan = Scan::from_tail(tail, copied.iter().fold(first, extend).min(end.offset));
    scan.skips_removed = true;
    let position = partition.position(0);
    let slots = stream::try_unfold(Some((scan, groups)), move |state| async move {
        let Some((mut scan, groups)) = state else { return Ok::<_, Error>(None) };
        if scan.offset >= end.offset {
            let root = Root::at(end, scan.tail.root.first.min(end.offset));
            let offsets = groups.frames(Position { offset: root.first, ..position }).await?;
            let frames: Vec<_> = [Frame::Root { root }].iter().chain(&offsets).map(record).collect();
            return Ok(Some((Bytes::from(frames.concat()), None)));
        }
        let (slots, _) = scan.next().await?;
        let slots = slots.iter().filter(|slot| slot.offset < end.offset);
        let frames: Vec<_> = slots.map(|slot| frame(SLOT_FRAME, &slot.bytes)).collect();
        Ok(Some((Bytes::from(frames.concat()), Some((scan, groups)))))
    });
    let start = record(&Frame::Partition { generation: position.generation, partition: position.partition });
    Ok(stream::once(ready(Ok(start))).chain(slots.try_filter(|bytes| ready(!bytes.is_empty()))).boxed())
}

fn record(content: &Frame) -> Bytes {
    frame(RECORD_FRAME, &content.encode())
}

fn frame(kind: u8, content: &[u8]) -> Bytes {
    [&[kind][..], &(content.len() as u32).to_le_bytes(), content].concat().into()
}
