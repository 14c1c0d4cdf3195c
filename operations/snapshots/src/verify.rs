//! Verifies the data of a snapshot.

use std::future::ready;

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{Error, ErrorKind, Result, Store, job::Memory, safety::Frame};
use parking_lot::Mutex;

use crate::{
    AffectedKeys, Snapshot, SnapshotProgress,
    base::is_damaged,
    catalog::Catalog,
    checksum::{check_equal, checksum_of_body},
    data::{StoredData, data_key, read_group, read_large, read_range},
    groups::{MAX_CONCURRENT_GROUPS, group},
    index::{SavedValue, read_index, read_part},
    source::if_readable,
};

/// The size in bytes of the largest value that [`find_damaged_in_sample`] reads.
const MAX_SAMPLED_BYTES: u64 = 16 << 20;

/// Returns the keys whose data is missing or too short.
pub(crate) async fn find_missing(
    store: &Store,
    snapshot: &Snapshot,
    stored: &StoredData,
) -> Result<AffectedKeys> {
    let mut damaged = AffectedKeys::default();
    let mut values = read_index(store, snapshot);
    while let Some(value) = values.try_next().await? {
        if !stored.has(&value) {
            if stored.has_denied {
                // Data whose key is missing is not damaged, and this error names the key.
                let head = store.head(data_key(&value.data)).await;
                if !is_damaged(&head) {
                    head?;
                }
            }
            if damaged.count() == 0 {
                check_layers(store, snapshot, &value).await?;
            }
            damaged.add(value.key);
        }
    }
    Ok(damaged)
}

/// Reads the data of the values that `is_read` selects. Returns the keys whose data is damaged.
pub(crate) async fn find_damaged(
    store: &Store,
    snapshot: &Snapshot,
    is_read: impl Fn(&SavedValue) -> bool + Send + 'static,
    progress: &SnapshotProgress,
) -> Result<AffectedKeys> {
    let values = read_index(store, snapshot).try_filter(move |value| ready(is_read(value)));
    read_values(store, snapshot, values.boxed(), progress).await
}

/// Returns the snapshots in `catalog` with the `damaged` data of `snapshot`, which is the first.
///
/// Each has the number of its damaged values. In the others, only the
/// [first keys](AffectedKeys::first) are counted.
pub(crate) async fn with_same_damage(
    store: &Store,
    catalog: &Catalog,
    snapshot: &Snapshot,
    damaged: &AffectedKeys,
) -> Result<Vec<(String, u64)>> {
    let is_listed = |value: &SavedValue| ready(damaged.first().contains(&value.key));
    let values: Vec<_> = read_index(store, snapshot).try_filter(is_listed).try_collect().await?;
    let mut found = vec![(snapshot.id.clone(), damaged.count())];
    for other in catalog.snapshots.iter().filter(|other| other.is_complete() && other.id != snapshot.id) {
        let (mut index, mut count) = (read_index(store, other), 0);
        // The index may be deleted meanwhile, or need another key. That must not hide the damage.
        while let Ok(Some(value)) = index.try_next().await {
            let is_same = |it: &SavedValue| (&it.data, it.offset) == (&value.data, value.offset);
            count += u64::from(value.size > 0 && values.iter().any(is_same));
        }
        found.extend((count > 0).then(|| (other.id.clone(), count)));
    }
    Ok(found)
}

/// Stores `snapshot` as incomplete, and each other snapshot that has its `damaged` data.
pub(crate) async fn record_damage(store: &Store, snapshot: &Snapshot, damaged: &AffectedKeys) -> Result<()> {
    let found = with_same_damage(store, &Catalog::read(store).await?, snapshot, damaged).await?;
    Catalog::change(store, |catalog| Ok(catalog.set_all_damaged(&found))).await.map(drop)
}

/// Reads one random group of the values of a snapshot. Returns the keys of the damaged ones.
///
/// A new snapshot notices missing data and a damaged index without this, so these are not counted.
pub(crate) async fn find_damaged_in_sample(store: &Store, snapshot: &Snapshot) -> Result<AffectedKeys> {
    let random_below = |count: u64| store.environment().random.next_u64() % count.max(1);
    let mut values = Vec::new();
    // The last part can be empty.
    for part in (0..=random_below(snapshot.parts)).rev() {
        match read_part(store, &snapshot.id, part).await {
            part if is_damaged(&part) => break,
            part => values = part?.1,
        }
        if !values.is_empty() {
            break;
        }
    }
    values.retain(|value| value.size <= MAX_SAMPLED_BYTES);
    let groups: Vec<_> = group(stream::iter(values).map(Ok), |value| value.size).try_collect().await?;
    let Some(sample) = groups.get(random_below(groups.len() as u64) as usize) else {
        return Ok(AffectedKeys::default());
    };
    let progress = SnapshotProgress::default();
    let read = |values: Vec<SavedValue>| {
        read_values(store, snapshot, stream::iter(values).map(Ok).boxed(), &progress)
    };
    if read(sample.clone()).await?.count() == 0 {
        return Ok(AffectedKeys::default());
    }
    let stored = StoredData::list(store).await?;
    let present = sample.iter().filter(|value| stored.has(value)).cloned().collect();
    read(present).await
}

async fn read_values(
    store: &Store,
    snapshot: &Snapshot,
    values: BoxStream<'static, Result<SavedValue>>,
    progress: &SnapshotProgress,
) -> Result<AffectedKeys> {
    let damaged = Mutex::new(AffectedKeys::default());
    let memory = Memory::default();
    let check_group = async |values: Vec<SavedValue>| {
        let _memory = memory.reserve(values.iter().map(|value| value.size).sum()).await;
        for (value, content) in read_group(store, values).await? {
            let result = match content {
                Ok(Some(content)) => {
                    progress.add_bytes(content.len() as u64);
                    Ok(())
                }
                Ok(None) => check_large(store, &value, progress).await,
                Err(error) => Err(error),
            };
            progress.add_values(1);
            match result {
                Err(error) if error.kind() == ErrorKind::Corrupt => {
                    if damaged.lock().count() == 0 {
                        check_layers(store, snapshot, &value).await?;
                    }
                    damaged.lock().add(value.key);
                }
                result => result?,
            }
        }
        Ok(())
    };
    let groups = group(values, |value| value.size);
    groups.try_for_each_concurrent(MAX_CONCURRENT_GROUPS, check_group).await?;
    Ok(damaged.into_inner())
}

/// Fails if the data of `value` only looks damaged, because `store` lacks a layer.
async fn check_layers(store: &Store, snapshot: &Snapshot, value: &SavedValue) -> Result<()> {
    let start = if_readable(read_range(store, &value.data, 0..Frame::START_BYTES).await)?.unwrap_or_default();
    let Some(frame) = Frame::of(&start).filter(|frame| !snapshot.frames.contains(frame)) else {
        return Ok(());
    };
    let message = format!(
        "snapshot {} was stored through the layer {frame}; name the stack file of the repository that has it",
        snapshot.id
    );
    Err(Error::invalid_input(message).with_store(store))
}

async fn check_large(store: &Store, value: &SavedValue, progress: &SnapshotProgress) -> Result<()> {
    let body = read_large(store, value).await?;
    check_equal(checksum_of_body(body, progress).await?, value.crc64)
}
