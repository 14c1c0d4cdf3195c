//! Lists keys in ascending order.

use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{Entry, Error, ErrorKind, Key, ListOptions, Metadata, Result};
use object_store::{ObjectMeta, path::Path};

use super::{late_keys, profiled_store::ProfiledStore};
use crate::{VersionSource, error, store_profile::ListOrder};

/// The number of versions that are requested at the same time if lists do not contain them.
pub(super) const MAX_CONCURRENT_HEADS: usize = 16;

type ListedObjects = BoxStream<'static, Result<(Key, ObjectMeta)>>;

pub(super) fn list(store: Arc<ProfiledStore>, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
    let objects = match store.profile.list_order {
        ListOrder::Ascending | ListOrder::AssumedAscending | ListOrder::LateKeys => {
            list_ascending(&store, options)
        }
        ListOrder::Unordered { max_entries } => list_sorted(&store, options, max_entries),
    };
    let max_concurrent = match store.profile.version_source {
        VersionSource::ObjectVersion => MAX_CONCURRENT_HEADS,
        // No requests are needed.
        VersionSource::ETag | VersionSource::UnquotedETag => 1,
    };
    let entry_store = store.clone();
    objects
        .map_ok(move |(key, object)| {
            let store = entry_store.clone();
            async move { store.entry(key, object).await }
        })
        .try_buffered(max_concurrent)
        .try_filter_map(|entry| std::future::ready(Ok(entry)))
        .map_err(move |error| error.with_operation("list").with_store(&store))
        .boxed()
}

impl ProfiledStore {
    /// Returns the entry of a listed object. Returns `None` if the object was deleted since.
    pub(super) async fn entry(&self, key: Key, object: ObjectMeta) -> Result<Option<Entry>> {
        if self.profile.version_source == VersionSource::ObjectVersion && object.version.is_none() {
            let head = self.head_object(&object.location).await?;
            return Ok(head.map(|head| Entry::new(key, head.metadata.attributes(Default::default()))));
        }
        let metadata =
            Metadata::new(self.version(&object)?, object.size).modified_at(object.last_modified.into());
        Ok(Some(Entry::new(key, metadata)))
    }
}

/// Lists the folder that contains the prefix, starting at or shortly before the first matching key.
fn list_folder(store: &ProfiledStore, options: &ListOptions) -> BoxStream<'static, Result<ObjectMeta>> {
    #[cfg(any(feature = "azure-base", feature = "gcp-base"))]
    if let Some(lists) = &store.paged_lists {
        return lists.list(options);
    }
    let prefix = options.prefix.as_str();
    let folder = prefix.rsplit_once('/').map(|(folder, _)| folder);
    // No path starts with an empty segment, `.` or `..`.
    let Ok(folder) = folder.map(Path::parse).transpose() else { return stream::empty().boxed() };
    let start_after = options.start_after.as_ref().map(Key::to_string);
    let offset = text_before(prefix).max(start_after);
    // A text that is not a valid path cannot be an offset. The list then starts at the folder.
    let offset = offset.and_then(|text| Path::parse(&text).ok().filter(|path| path.as_ref() == text));
    match offset {
        None => store.store.list(folder.as_ref()),
        Some(offset) => store.store.list_with_offset(folder.as_ref(), &offset),
    }
    .filter(|object| std::future::ready(!object.as_ref().is_err_and(error::is_not_a_directory)))
    .map_err(error::read_error)
    .boxed()
}

/// Returns a text that sorts shortly before all keys with this prefix. A list can start after it.
///
/// Returns `None` if the last character of the prefix has no suitable predecessor.
fn text_before(prefix: &str) -> Option<String> {
    let last = prefix.chars().next_back()?;
    let lower = char::from_u32(u32::from(last) - 1)?;
    lower.is_ascii_alphanumeric().then(|| format!("{}{lower}", &prefix[..prefix.len() - last.len_utf8()]))
}

/// Returns the key of an object if the list includes it. Returns `None` if the name is not a key.
pub(super) fn matching_key(options: &ListOptions, object: &ObjectMeta) -> Option<Key> {
    let name = object.location.as_ref();
    let matches = name.starts_with(options.prefix.as_str())
        && options.start_after.as_ref().is_none_or(|start_after| name > start_after.as_str());
    let key = matches.then(|| Key::new(name))?;
    if key.is_err() {
        options.report_omitted(1);
    }
    key.ok()
}

fn list_ascending(store: &Arc<ProfiledStore>, options: ListOptions) -> ListedObjects {
    let mut objects = list_folder(store, &options);
    if store.profile.list_order == ListOrder::LateKeys {
        objects = late_keys::reorder(store.clone(), objects, options.clone());
    }
    let list = AscendingList { store: store.clone(), objects, options, last_locations: Vec::new() };
    stream::try_unfold(list, |mut list| async move { Ok(list.next().await?.map(|object| (object, list))) })
        .boxed()
}

/// A list whose order is checked while it is read.
struct AscendingList {
    store: Arc<ProfiledStore>,
    objects: BoxStream<'static, Result<ObjectMeta>>,
    options: ListOptions,
    /// The last location, after all earlier locations that it starts with.
    last_locations: Vec<Path>,
}

impl AscendingList {
    async fn next(&mut self) -> Result<Option<(Key, ObjectMeta)>> {
        while let Some(object) = self.objects.try_next().await? {
            if let Some(last) = self.last_locations.last().filter(|last| **last >= object.location) {
                if !self.last_locations.contains(&object.location) {
                    check_folder_marker(&self.store, last, &object.location).await?;
                    self.options.report_omitted(1);
                }
                continue;
            }
            let (name, prefix) = (object.location.as_ref(), self.options.prefix.as_str());
            let is_after_prefix = name > prefix && !name.starts_with(prefix);
            if is_after_prefix && self.store.profile.list_order == ListOrder::Ascending {
                return Ok(None);
            }
            while self.last_locations.pop_if(|location| !name.starts_with(location.as_ref())).is_some() {}
            self.last_locations.push(object.location.clone());
            if let Some(key) = matching_key(&self.options, &object) {
                return Ok(Some((key, object)));
            }
        }
        Ok(None)
    }
}

/// Checks that a location that is out of order is only a folder marker.
///
/// Web consoles create an empty object `a/` for the folder `a`. `object_store` reports it as `a`,
/// but at the position of `a/`.
///
/// # Errors
/// [`Unexpected`](ErrorKind::Unexpected) if the location is an object.
async fn check_folder_marker(store: &ProfiledStore, last: &Path, location: &Path) -> Result<()> {
    let is_marker_position = *last.as_ref() < *format!("{location}/");
    if is_marker_position && store.head_object(location).await?.is_none() {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::Unexpected,
        format!(
            "the store lists {:?} after {:?}, out of order; check the endpoint, or open the store in code \
             with `StoreProfile::lists_unordered`",
            location.as_ref(),
            last.as_ref()
        ),
    ))
}

fn list_sorted(store: &ProfiledStore, options: ListOptions, max_entries: usize) -> ListedObjects {
    let mut objects = list_folder(store, &options);
    let sorted = async move {
        let mut entries = Vec::new();
        while let Some(object) = objects.try_next().await? {
            if let Some(key) = matching_key(&options, &object) {
                if entries.len() == max_entries {
                    return Err(Error::invalid_input(format!(
                        "the list has more than {max_entries} entries to sort; use a longer prefix"
                    )));
                }
                entries.push((key, object));
            }
        }
        entries.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        Ok(stream::iter(entries.into_iter().map(Ok)))
    };
    stream::once(sorted).try_flatten().boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_before_sorts_before_prefix() {
        for (prefix, expected) in [
            ("dir/ab", Some("dir/aa")),
            ("b", Some("a")),
            ("a", None),
            ("dir/", None),
            ("", None),
            ("0", None),
            ("1", Some("0")),
            ("B", Some("A")),
            ("ä", None),
        ] {
            assert_eq!(text_before(prefix).as_deref(), expected, "{prefix:?}");
            if let Some(text) = text_before(prefix) {
                assert!(*text < *prefix);
            }
        }
    }
}
