//! Lists with the exact sizes of values, for every store.

use std::sync::Arc;

use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};

use crate::{
    Attributes, Capability, Entry, ErrorKind, ListItem, ListOptions, Metadata, Result, StorageAdapter,
    job::{in_groups, max_keys},
    safety::FOLDER,
};

/// Lists keys with the exact size of each value.
///
/// Some stores can only list the size of what they store for a value, for example after
/// compression. For these stores, the function calls [`head`](StorageAdapter::head) for each entry:
///
/// - A key that was deleted in the meantime is left out.
/// - If `head` fails with [`Corrupt`](ErrorKind::Corrupt) or
///   [`PermissionDenied`](ErrorKind::PermissionDenied), the entry keeps the size from the list.
///
/// # Cost
/// One `head` request for each entry, up to 64 at a time. No additional request if the adapter
/// claims [`Capability::ExactListSizes`].
pub fn list_with_sizes(
    adapter: &Arc<dyn StorageAdapter>,
    options: ListOptions,
) -> BoxStream<'static, Result<Entry>> {
    with_sizes(adapter, adapter.list(options), |entry| Some(entry))
}

/// Works like [`list_with_sizes`] for [one level](StorageAdapter::list_level).
///
/// Leaves out a folder `_leasehold/` that only has what an adapter stores for itself. That costs
/// one list.
pub fn list_level_with_sizes(
    adapter: &Arc<dyn StorageAdapter>,
    options: ListOptions,
) -> Option<BoxStream<'static, Result<ListItem>>> {
    let store = adapter.clone();
    let level = adapter.list_level(options)?.try_filter_map(move |item| {
        let keys = match &item {
            ListItem::Prefix(it) if it.as_str().ends_with(FOLDER) => {
                Some(store.list(ListOptions::prefix(it.clone())))
            }
            _ => None,
        };
        async move {
            let Some(mut keys) = keys else { return Ok(Some(item)) };
            Ok((keys.next().await.is_some()).then_some(item))
        }
    });
    Some(with_sizes(adapter, level.boxed(), |item| match item {
        ListItem::Entry(entry) => Some(entry),
        ListItem::Prefix(_) => None,
    }))
}

fn with_sizes<T: Send + 'static>(
    adapter: &Arc<dyn StorageAdapter>,
    entries: BoxStream<'static, Result<T>>,
    entry_of: fn(&mut T) -> Option<&mut Entry>,
) -> BoxStream<'static, Result<T>> {
    if adapter.capabilities().supports(Capability::ExactListSizes) {
        return entries;
    }
    let (keys, adapter) = (max_keys(&adapter.capabilities()), adapter.clone());
    let with_size = move |mut item: Result<T>| {
        let adapter = adapter.clone();
        async move {
            let Some(entry) = item.as_mut().ok().and_then(entry_of) else { return Some(item) };
            match adapter.head(&entry.key).await.transpose()? {
                Ok(metadata) => entry.metadata = Metadata { attributes: Attributes::new(), ..metadata },
                // One value that cannot be read must not hide the others.
                Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::PermissionDenied) => {}
                Err(error) => return Some(Err(error)),
            }
            Some(item)
        }
    };
    in_groups(entries, keys, with_size).filter_map(std::future::ready).boxed()
}
