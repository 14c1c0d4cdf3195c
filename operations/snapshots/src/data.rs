//! Reads the data objects of snapshots.

use std::{
    collections::{BTreeMap, HashSet},
    future::ready,
    ops::Range,
};

use futures_util::{
    future::join_all,
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_core::{
    Body, Bytes, Capability, Entry, Error, ErrorKind, Result, Store, job::MAX_CONCURRENT_KEYS,
};
use leasehold_formats::snapshots::DATA;

use crate::{
    Snapshot,
    checksum::{Checksum, check_equal, damaged},
    groups::MAX_SMALL_BYTES,
    index::{SavedValue, read_index},
    source::if_readable,
};

/// The number of data objects that are read for a group at the same time.
const MAX_CONCURRENT_READS: usize = 4;
/// Unused bytes between two values are read if they are not more than this.
const MAX_GAP_BYTES: u64 = 64 << 10;

/// Returns the key of the data object `data`, see [`SavedValue::data`].
pub(crate) fn data_key(data: &str) -> String {
    format!("{DATA}{data}")
}

/// Returns the random number in the name of a data object, or `None` if it has none.
pub(crate) fn object_id(name: &str) -> Option<u128> {
    u128::from_str_radix(name.rsplit('/').next()?, 16).ok()
}

/// The data objects that a repository has. It takes 16 bytes for each.
pub(crate) struct StoredData {
    /// The lower half of the random number of each object and its size, in ascending order.
    objects: Vec<(u64, u64)>,
    /// Whether the reader may not read some of them, or lacks their key. These have the size 0.
    pub(crate) has_denied: bool,
}

impl StoredData {
    /// Lists the objects. Their sizes are ignored if they would cost a request each.
    pub(crate) async fn list(repository: &Store) -> Result<Self> {
        let has_sizes = repository.capabilities().supports(Capability::ExactListSizes);
        let (mut entries, mut objects) = (repository.list(DATA).stream(), Vec::new());
        while let Some(Entry { key, metadata, .. }) = entries.try_next().await? {
            let size = if has_sizes { metadata.size } else { u64::MAX };
            objects.extend(object_id(&key).map(|id| (id as u64, size)));
        }
        objects.sort_unstable();
        Ok(Self { objects, has_denied: false })
    }

    /// Lists at least the objects of `snapshot`, with their sizes.
    ///
    /// An object that the layers cannot read has the size 0.
    pub(crate) async fn list_with_sizes(repository: &Store, snapshot: &Snapshot) -> Result<Self> {
        if repository.capabilities().supports(Capability::ExactListSizes) {
            return Self::list(repository).await;
        }
        let (mut objects, mut has_denied) = (Vec::new(), false);
        // Each size costs a request, so those of other snapshots are left out.
        let ids = read_index(repository, snapshot).try_filter_map(|value| ready(Ok(object_id(&value.data))));
        let used: HashSet<u64> = ids.map_ok(|id| id as u64).try_collect().await?;
        let is_used =
            |entry: &Entry| ready(object_id(&entry.key).is_some_and(|id| used.contains(&(id as u64))));
        let mut groups = repository.list(DATA).stream().try_filter(is_used).chunks(MAX_CONCURRENT_KEYS);
        while let Some(entries) = groups.next().await {
            let entries = entries.into_iter().collect::<Result<Vec<Entry>>>()?;
            let heads: Vec<_> = entries.iter().map(|entry| repository.head(entry.key.clone())).collect();
            let heads = join_all(heads).await;
            for (entry, head) in entries.into_iter().zip(heads) {
                has_denied |= head.as_ref().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
                let size = if_readable(head)?.flatten().map_or(0, |metadata| metadata.size);
                objects.extend(object_id(&entry.key).map(|id| (id as u64, size)));
            }
        }
        objects.sort_unstable();
        Ok(Self { objects, has_denied })
    }

    /// Returns `true` if the data of `value` exists and is long enough.
    pub(crate) fn has(&self, value: &SavedValue) -> bool {
        let find = |id: u128| self.objects.binary_search_by_key(&(id as u64), |(id, _)| *id).ok();
        let size = object_id(&value.data).and_then(find).map(|at| self.objects[at].1);
        value.size == 0 || size.is_some_and(|size| size >= value.offset.saturating_add(value.size))
    }
}

/// A value of a snapshot with its content. Large ones have none, and are streamed.
pub(crate) type Content = Result<Option<Bytes>>;

/// Reads the small values of a group. Returns an error for each value whose data is damaged.
///
/// Values that are stored one behind the other are read together.
pub(crate) async fn read_group(store: &Store, values: Vec<SavedValue>) -> Result<Vec<(SavedValue, Content)>> {
    let mut spans: BTreeMap<(String, u64), (u64, Vec<usize>)> = BTreeMap::new();
    let is_read = |value: &SavedValue| (1..=MAX_SMALL_BYTES).contains(&value.size);
    let mut order: Vec<usize> = (0..values.len()).filter(|index| is_read(&values[*index])).collect();
    order.sort_unstable_by_key(|index| (&values[*index].data, values[*index].offset));
    for index in order {
        let SavedValue { data, offset, size, .. } = &values[index];
        match spans.last_entry() {
            Some(mut last) if last.key().0 == *data && last.get().0 + MAX_GAP_BYTES >= *offset => {
                let (end, members) = last.get_mut();
                *end = (*end).max(offset + size);
                members.push(index);
            }
            _ => _ = spans.insert((data.clone(), *offset), (offset + size, vec![index])),
        }
    }
    let mut contents: Vec<Content> =
        values.iter().map(|value| Ok((value.size == 0).then(Bytes::new))).collect();
    let mut reads = stream::iter(spans)
        .map(|((data, start), (end, members))| async move {
            let bytes = match read_range(store, &data, start..end).await {
                // A layer has found damage. It concerns the values in this object, and no others.
                Err(error) if error.kind() == ErrorKind::Corrupt => Bytes::new(),
                bytes => bytes?,
            };
            Ok::<_, Error>((start, bytes, members))
        })
        .buffer_unordered(MAX_CONCURRENT_READS);
    while let Some((start, bytes, members)) = reads.try_next().await? {
        for index in members {
            let SavedValue { offset, size, crc64, .. } = &values[index];
            let (from, to) = ((offset - start) as usize, (offset - start + size) as usize);
            // A slice would keep all bytes that were read in memory, also those between the values.
            let content = bytes.get(from..to).map(Bytes::copy_from_slice).ok_or_else(damaged);
            contents[index] = content.and_then(|content| {
                check_equal(Checksum::of(&content), *crc64)?;
                Ok(Some(content))
            });
        }
    }
    drop(reads);
    Ok(values.into_iter().zip(contents).collect())
}

/// Reads a range of a data object. Returns fewer bytes if the object is missing or too short.
pub(crate) async fn read_range(store: &Store, data: &str, range: Range<u64>) -> Result<Bytes> {
    match store.get(data_key(data)).range(range).await {
        Ok(Some(object)) => object.bytes().await,
        Ok(None) => Ok(Bytes::new()),
        // The range starts after the end.
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(Bytes::new()),
        Err(error) => Err(error),
    }
}

/// Reads a large value.
///
/// # Errors
/// Returns [`Corrupt`](ErrorKind::Corrupt) if the data is missing or has another size.
pub(crate) async fn read_large(store: &Store, value: &SavedValue) -> Result<Body> {
    let object = store.get(data_key(&value.data)).await?.ok_or_else(damaged)?;
    if (value.offset, value.size) != (0, object.metadata.size) {
        return Err(damaged());
    }
    Ok(object.body)
}
