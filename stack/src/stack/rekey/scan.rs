//! Finds the key with which each stored value is encrypted.

use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{
    future::ready,
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_composites::MirrorStore;
use leasehold_core::{
    BoxStream, Bytes, Entry, Error, ErrorKind, Key, Result, Store,
    job::{in_groups, max_keys},
    safety::{Frame, KeyId, MissingKey},
};

/// Returns the number of values whose start is read at a time. A rotation does that four times.
pub(super) fn max_reads(store: &Store) -> usize {
    let capabilities = store.capabilities();
    max_keys(&capabilities) * if capabilities.has_limited_calls() { 1 } else { 2 }
}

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
    in_groups(entries, max_reads(store), read).try_filter_map(|found| ready(Ok(found))).boxed()
}

/// Works like [`encrypted_values`] for the siblings of multi-primary keys, which no read returns.
pub(super) fn encrypted_siblings(regions: &MirrorStore) -> BoxStream<'_, Result<(Key, KeyId)>> {
    let siblings = regions.conflicts("").map_ok(|conflict| {
        let contents = conflict.losers.into_iter().filter_map(|sibling| sibling.content);
        let ids = contents.filter_map(|bytes| Frame::nested(&bytes).find_map(Frame::key));
        stream::iter(ids.map(move |id| Ok((conflict.key.clone(), id))))
    });
    siblings.try_flatten().boxed()
}

/// Returns the id of the key of a value, or `None` if it is missing, damaged or not encrypted.
///
/// The layers `atomic` and `verify` can be above the combined store of which `store` is a part.
pub(super) async fn key_id(store: &Store, key: &Key) -> Result<Option<KeyId>> {
    match read_start(store, key).await {
        Err(error) if error.kind() == ErrorKind::Corrupt => Ok(None),
        start => Ok(Frame::nested(&start?).find_map(Frame::key)),
    }
}

/// Returns the bytes that have the frames of a value. They are empty if it does not exist.
pub(super) async fn read_start(store: &Store, key: &Key) -> Result<Bytes> {
    match store.get(key).range(0..Frame::NESTED_BYTES).await? {
        Some(object) => object.bytes().await,
        None => Ok(Bytes::new()),
    }
}

/// Returns `true` if a value is damaged, or needs another key.
pub(super) fn is_unreadable(error: &Error) -> bool {
    error.kind() == ErrorKind::Corrupt || MissingKey::of(error).is_some()
}
