//! Lists the keys that exist for callers, with their committed metadata.

use std::{future::ready, sync::Arc};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{
    Attributes, BoxStream, Entry, ErrorKind, ListOptions, Result,
    job::{in_groups, max_keys},
};

use crate::{
    keys,
    read::read_key,
    storage::{Extent, Storage},
};

pub(crate) fn list(storage: Arc<Storage>, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
    let start = async move {
        if !keys::passes_through(options.prefix.as_str()) {
            storage.prepare_read().await?;
        }
        let entries =
            in_groups(storage.inner.list(options), max_keys(&storage.inner.capabilities()), move |entry| {
                let storage = storage.clone();
                async move { committed(&storage, entry).await }
            });
        Result::<_>::Ok(entries.filter_map(|entry| ready(entry.transpose())))
    };
    stream::once(start).try_flatten().boxed()
}

/// Converts an entry of the store. Returns `None` if the key does not exist for callers.
async fn committed(storage: &Storage, entry: Result<Entry>) -> Result<Option<Entry>> {
    let entry = entry?;
    if keys::passes_through(&entry.key) {
        return Ok(Some(entry).filter(|entry| !keys::is_reserved(&entry.key)));
    }
    if storage.tombstones.contains(&entry.key, &entry.metadata.version) {
        return Ok(None);
    }
    match read_key(storage, &entry.key, Extent::Header).await {
        Ok(state) => Ok(state
            .metadata()
            .map(|metadata| Entry::new(entry.key, metadata.age(None).attributes(Attributes::new())))),
        // One value that cannot be read must not hide the others.
        Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::PermissionDenied) => {
            Ok(Some(entry))
        }
        Err(error) => Err(error),
    }
}
