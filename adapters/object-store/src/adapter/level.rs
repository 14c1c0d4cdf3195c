//! Lists one level of a service that lists in pages.

use std::{future::ready, sync::Arc};

use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{ListItem, ListOptions, Prefix, Result};

use super::{
    list::{MAX_CONCURRENT_HEADS, matching_key},
    paged_list::Listed,
    profiled_store::ProfiledStore,
};

pub(super) fn level(
    store: Arc<ProfiledStore>,
    options: ListOptions,
) -> Option<BoxStream<'static, Result<ListItem>>> {
    let items = store.paged_lists.as_ref()?.level(&options);
    // A folder can end one page, and start the next one.
    let mut last_folder = options.start_after.as_deref().unwrap_or_default().to_owned();
    let name = store.to_string();
    let item = move |listed: Listed| {
        let (store, mut folder, mut object) = (store.clone(), None, None);
        match listed {
            Listed::Object(listed) => object = matching_key(&options, &listed).zip(Some(listed)),
            Listed::Folder(name) if name > last_folder => {
                (folder, last_folder) = (Prefix::new(&*name).ok(), name)
            }
            Listed::Folder(_) => {}
        }
        async move {
            let Some((key, object)) = object else { return Ok(folder.map(ListItem::Prefix)) };
            Ok(store.entry(key, object).await?.map(ListItem::Entry))
        }
    };
    let items = items.map_ok(item).try_buffered(MAX_CONCURRENT_HEADS).try_filter_map(|item| ready(Ok(item)));
    Some(items.map_err(move |error| error.with_operation("list").with_store(&name)).boxed())
}
