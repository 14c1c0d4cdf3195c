//! Finds logs that have continued after their store went back in time.
//!
//! Their new messages have the offsets of the lost ones. A recovery of those would replace them.

use std::{collections::BTreeMap, ops::Range, time::SystemTime};

use futures_util::stream::TryStreamExt;
use leasehold::{
    Bytes, Entry, Key, Result, Stack, Store,
    layers::KeptCopy,
    log::backup::{LogKey, compacted_end, follows_other_slots},
    safety::find_record,
};

/// Returns a partition that `hot` has changed after `cold` received a segment that `hot` never saw.
pub(crate) async fn find_in_tiers(hot: &Store, cold: &Store) -> Result<Option<String>> {
    let Some(checkpoint) = last_checkpoint(hot, "decides").await? else { return Ok(None) };
    let (mut entries, mut unseen) = (cold.list("").stream(), BTreeMap::new());
    while let Some(Entry { key, metadata, .. }) = entries.try_next().await? {
        // The name of a cold value is one segment longer than its key.
        let key = key.rsplit_once('/').map_or("", |(key, _)| key);
        if let Some((partition, _)) = segment(key).filter(|_| metadata.modified > Some(checkpoint)) {
            let time = unseen.entry(partition.to_owned()).or_insert(metadata.modified);
            *time = metadata.modified.min(*time);
        }
    }
    for (partition, time) in unseen {
        for folder in ["slots", "segments"] {
            if last_write(hot, &format!("{partition}/{folder}/")).await? > time {
                return Ok(Some(partition));
            }
        }
    }
    Ok(None)
}

/// Returns the time of the last checkpoint in the records `decides` or `gates` of `store`.
pub(crate) async fn last_checkpoint(store: &Store, records: &str) -> Result<Option<SystemTime>> {
    last_write(store, &format!("{}{records}/", find_record(store, "id").await.0)).await
}

/// Returns `true` if `key` is a segment, and `stored` has other messages at its offsets.
///
/// `stored` is the store below the layers of `stack`.
pub(crate) async fn has_other_messages(stack: &Stack, stored: &Store, key: &str) -> Result<bool> {
    let Some((partition, offsets)) = segment(key) else { return Ok(false) };
    let overlaps = |entry: &Entry| {
        let other = segment(&entry.key).filter(|_| entry.key.as_str() != key);
        other.is_some_and(|(_, other)| other.start < offsets.end && offsets.start < other.end)
    };
    if stored.list(format!("{partition}/segments/")).await?.iter().any(overlaps) {
        return Ok(true);
    }
    let is_ahead =
        compacted_end(&read_root(stack, stored, partition).await?).is_ok_and(|(_, end)| end < offsets.end);
    Ok(is_ahead
        && stored.list(format!("{partition}/slots/")).await?.iter().any(|slot| slot.metadata.size > 0))
}

/// Returns `true` if `kept` is a slot that a compaction has emptied, or whose place segments have.
pub(crate) async fn is_compacted_slot(stack: &Stack, stored: &Store, kept: &KeptCopy) -> Result<bool> {
    let Some((partition, number)) = slot(&kept.key) else { return Ok(false) };
    Ok(compacted_end(&read_root(stack, stored, partition).await?).is_ok_and(|(end, _)| number < end)
        || decode(stack, kept).await.is_ok_and(|slot| slot.is_empty()))
}

/// Returns the folder with the slots of a partition, if that has other messages than `kept`.
pub(crate) async fn find_replaced_slot(
    stack: &Stack,
    stored: &Store,
    kept: &KeptCopy,
) -> Result<Option<String>> {
    let Some((partition, _)) = slot(&kept.key) else { return Ok(None) };
    let is_replaced = stored.head(&kept.key).await?.is_some()
        || follows_other_slots(
            &read_root(stack, stored, partition).await?,
            &decode(stack, kept).await.unwrap_or_default(),
        );
    Ok(is_replaced.then(|| format!("{partition}/slots/")))
}

async fn decode(stack: &Stack, kept: &KeptCopy) -> Result<Bytes> {
    stack.decode(&kept.key, kept.read().await?.0).await?.bytes().await
}

/// Returns the root of `partition`, or no bytes if it is missing or damaged.
///
/// A damaged root must not keep the last copy of a message in the trash.
async fn read_root(stack: &Stack, stored: &Store, partition: &str) -> Result<Bytes> {
    let root = Key::new(format!("{partition}/root"))?;
    let Some(object) = stored.get(&root).await? else { return Ok(Bytes::new()) };
    Ok(async { stack.decode(&root, object.body).await?.bytes().await }.await.unwrap_or_default())
}

/// Returns the folder of the partition and the number, if `key` is a slot.
fn slot(key: &str) -> Option<(&str, u64)> {
    let (partition, number) = LogKey::parse(key).and(key.rsplit_once("/slots/"))?;
    Some((partition, number.parse().ok()?))
}

/// Returns the folder of the partition and the offsets, if `key` is a segment.
fn segment(key: &str) -> Option<(&str, Range<u64>)> {
    let (_, LogKey::Segment(name)) = LogKey::parse(key)? else { return None };
    Some((key.rsplit_once("/segments/")?.0, name.offsets()))
}

async fn last_write(store: &Store, prefix: &str) -> Result<Option<SystemTime>> {
    Ok(store.list(prefix).await?.iter().filter_map(|entry| entry.metadata.modified).max())
}
