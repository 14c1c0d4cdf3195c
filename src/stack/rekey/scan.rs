//! Finds the key with which each stored value is encrypted.

use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{
    future::{join_all, ready},
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_composites::MirrorStore;
use leasehold_core::{
    BoxStream, Entry, Error, ErrorKind, Key, Result, Store,
    safety::{Frame, KeyId, MissingKey},
};
use leasehold_layers::Verify;

/// The number of values that are read or written at the same time.
pub(super) const MAX_CONCURRENT_VALUES: usize = 16;

/// Returns those of the `entries` of `store` that are encrypted, each with the id of its key.
pub(super) fn encrypted_values<'a>(
    store: &'a Store,
    entries: BoxStream<'a, Result<Entry>>,
    checked: &'a AtomicU64,
) -> BoxStream<'a, Result<(Entry, KeyId)>> {
    let read = move |entry: Result<Entry>| async move {
        let entry = entry?;
        checked.fetch_add(1, Ordering::Relaxed);
        Ok::<_, Error>(key_id(store, &entry.key).await?.map(|id| (entry, id)))
    };
    // All reads of a group end before the caller works. Otherwise they could time out meanwhile.
    let groups =
        entries.chunks(MAX_CONCURRENT_VALUES).then(move |group| join_all(group.into_iter().map(read)));
    groups.flat_map(stream::iter).try_filter_map(|found| ready(Ok(found))).boxed()
}

/// Works like [`encrypted_values`] for the siblings of multi-primary keys, which no read returns.
pub(super) fn encrypted_siblings(regions: &MirrorStore) -> BoxStream<'_, Result<(Key, KeyId)>> {
    let siblings = regions.conflicts("").map_ok(|conflict| {
        let contents = conflict.losers.into_iter().filter_map(|sibling| sibling.content);
        // The header of another layer can come first.
        let ids =
            contents.filter_map(|bytes| (0..bytes.len()).find_map(|start| Frame::of(&bytes[start..])?.key()));
        stream::iter(ids.map(move |id| Ok((conflict.key.clone(), id))))
    });
    siblings.try_flatten().boxed()
}

/// Returns the id of the key of a value, or `None` if no layer `Encrypt` can read it from `store`.
pub(super) async fn key_id(store: &Store, key: &Key) -> Result<Option<KeyId>> {
    let found = match frame(store, key).await {
        // The layer is above the combined store of which `store` is a part.
        Ok(Some(Frame::Verify)) => frame(&store.clone().layer(Verify::new()), key).await,
        found => found,
    };
    match found {
        Err(error) if error.kind() == ErrorKind::Corrupt => Ok(None),
        found => Ok(found?.and_then(Frame::key)),
    }
}

/// Returns the frame of a value, or `None` if it has none or does not exist.
pub(super) async fn frame(store: &Store, key: &Key) -> Result<Option<Frame>> {
    let Some(object) = store.get(key).range(0..Frame::START_BYTES).await? else { return Ok(None) };
    Ok(Frame::of(&object.bytes().await?))
}

/// Returns `true` if a value is damaged, or needs another key.
pub(super) fn is_unreadable(error: &Error) -> bool {
    error.kind() == ErrorKind::Corrupt || MissingKey::of(error).is_some()
}
