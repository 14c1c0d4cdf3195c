//! Values that were saved as a layer has stored them, because the snapshot lacked that layer.
//!
//! A host can save an encrypted store without having its key. But such values are correct only
//! below the same layer. Written through it, they would be encoded twice.

use std::{future::ready, pin::pin};

use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use leasehold_coordination::records::STORE_FLOOR;
use leasehold_core::{
    Error, Result, Store,
    safety::{Encoding, Frame},
};

use crate::{
    Snapshot,
    base::is_damaged,
    data::{read_group, read_range},
    groups::group,
    index::SavedValue,
    origin::RecordedLayers,
    source::if_readable,
};

/// Checks that `values` of a snapshot will be readable after they are written to `destination`.
///
/// Returns `true` if all of them are encrypted or have checksums. Their readers could not read a
/// record that the restore adds.
pub(crate) async fn check_destination(
    repository: &Store,
    snapshot: &Snapshot,
    values: BoxStream<'static, Result<SavedValue>>,
    destination: &Store,
) -> Result<bool> {
    let (saved, current) = (snapshot.source_encoding(), Encoding::of(destination));
    let max_groups = match saved {
        Some(_) if snapshot.frames.is_empty() => 0,
        // A destination without layers cannot encode a value twice. One group is enough to show
        // whether the values are encrypted.
        None if current == Encoding::PLAIN => 1,
        _ => usize::MAX,
    };
    // The restore itself reports a damaged index.
    let values = values.take_while(|value| ready(!is_damaged(value))).boxed();
    let mut groups = pin!(group(values, |value| value.size).take(max_groups));
    let (mut has_sealed, mut has_others) = (false, false);
    while let Some(mut values) = groups.try_next().await? {
        if saved.is_none() {
            values = with_frames(repository, values).await?;
        }
        for SavedValue { key, frame, .. } in values {
            if let Some(frame) = frame.filter(|frame| may_repeat(current, saved.unwrap_or_default(), *frame))
            {
                let message = format!(
                    "snapshot {} was created without the layer {frame}, so values such as {key:?} would be \
                     encoded twice, and nothing was written; restore it with only the layers through which it was \
                     created, and then use the store with those of the programs",
                    snapshot.id
                );
                return Err(Error::invalid_input(message).with_store(destination));
            }
            let is_sealed = frame.is_some_and(Frame::changes_records);
            (has_sealed, has_others) = (has_sealed || is_sealed, has_others || !is_sealed);
        }
    }
    if let Some(frame) = missing_layer(destination).await?.filter(|_| !has_sealed) {
        let message = format!(
            "the store is used through the layer {frame}, so nothing was written; restore through the stack \
             file that has this layer at the same place, or into a new store"
        );
        return Err(Error::invalid_input(message).with_store(destination));
    }
    Ok(has_sealed && !has_others)
}

/// Returns `true` if `current` may apply a layer again that a value with `frame` has passed.
pub(crate) fn may_repeat(current: Encoding, saved: Encoding, frame: Frame) -> bool {
    // `Verify` leaves the frames of the layers above it unchanged, and the index lacks these.
    current.may_exceed(saved, frame)
        || frame == Frame::Verify && current.without_keys().needs_more_than(saved.without_keys())
}

/// Returns a layer through which a snapshot or a restore has used `store`, and which it lacks.
async fn missing_layer(store: &Store) -> Result<Option<Frame>> {
    if let Some(frame) = RecordedLayers::read(store).await?.frame {
        return Ok(Some(frame));
    }
    let Some(record) = if_readable(store.get(STORE_FLOOR).await)?.flatten() else { return Ok(None) };
    Ok(if_readable(record.bytes().await)?.and_then(|stored| Frame::of(&stored)))
}

/// Reads the frames of values whose index does not have them. Leaves out damaged values.
async fn with_frames(repository: &Store, values: Vec<SavedValue>) -> Result<Vec<SavedValue>> {
    let values = read_group(repository, values).await;
    let mut framed = Vec::new();
    for (value, content) in if is_damaged(&values) { Vec::new() } else { values? } {
        let start = match content.transpose() {
            Some(content) => content,
            None => read_range(repository, &value.data, 0..Frame::START_BYTES).await,
        };
        if !is_damaged(&start) {
            framed.push(SavedValue { frame: Frame::of(&start?), ..value });
        }
    }
    Ok(framed)
}
