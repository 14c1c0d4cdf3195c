//! The flag `--unfenced` of `ls` and `export`.

use std::future::ready;

use futures_util::{StreamExt, TryStreamExt};
use leasehold::{
    BoxStream, Entry, ErrorKind, Key, ListItem, Object, Result, Store, adapter::job::max_keys,
    coordination::FencedStore,
};

/// Reads a value without the header of a fenced store. Returns `None` if it was deleted.
pub(super) async fn get(store: &Store, key: &Key) -> Result<Option<Object>> {
    let Some(object) = store.get(key).await? else { return Ok(None) };
    FencedStore::without_header(object).await.map_err(|error| error.with_context("get", key))
}

/// Leaves out the deleted fenced values, and gives the others their size without the header.
pub(super) fn without_deleted<'a>(
    store: &'a Store,
    items: BoxStream<'a, Result<ListItem>>,
) -> BoxStream<'a, Result<ListItem>> {
    let read = move |item| async move {
        let ListItem::Entry(entry) = item else { return Ok(Some(item)) };
        match get(store, &entry.key).await {
            // A damaged value exists, and must not hide the others.
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(Some(ListItem::Entry(entry))),
            object => Ok(object?.map(|object| ListItem::Entry(Entry::new(entry.key, object.metadata)))),
        }
    };
    let items = items.map_ok(read).try_buffered(max_keys(&store.capabilities()));
    items.try_filter_map(|item| ready(Ok(item))).boxed()
}

/// Works like [`without_deleted`] for a list without folders.
pub(super) fn entries<'a>(
    store: &'a Store,
    entries: BoxStream<'a, Result<Entry>>,
) -> BoxStream<'a, Result<Entry>> {
    let entry = |item| ready(Ok(if let ListItem::Entry(entry) = item { Some(entry) } else { None }));
    without_deleted(store, entries.map_ok(ListItem::Entry).boxed()).try_filter_map(entry).boxed()
}
