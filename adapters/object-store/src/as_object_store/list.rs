//! Lists all objects under a prefix, one level of them, or one page.

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{
    Entry, Key, ListItem, ListOptions, MAX_KEY_BYTES, OmittedNames, Prefix, list_level_with_sizes,
    list_with_sizes,
};
use object_store::{ListResult, ObjectMeta, Result, list::PaginatedListResult, path::Path};

use super::{AsObjectStore, error::generic, get::object_meta, location};

/// After this many consecutive keys with one common prefix, the list restarts after that prefix.
const MAX_KEYS_OF_COMMON_PREFIX: usize = 1000;

/// Lists all objects under `prefix`, starting after `offset`.
pub(super) fn list(
    objects: &AsObjectStore,
    prefix: Option<&Path>,
    offset: Option<&Path>,
) -> BoxStream<'static, Result<ObjectMeta>> {
    let entries = list_entries(objects, &key_prefix(prefix), offset.map(Path::as_ref));
    entries.map(|entry| listed_object(&entry?)).boxed()
}

/// Lists the objects directly under `prefix`, and the common prefixes of all others.
pub(super) async fn list_with_delimiter(
    objects: &AsObjectStore,
    prefix: Option<&Path>,
) -> Result<ListResult> {
    let prefix = key_prefix(prefix);
    let level = Prefix::new(&*prefix).ok().and_then(|prefix| {
        let mut options = ListOptions::prefix(prefix);
        options.omitted = Some(objects.omitted_keys.clone());
        list_level_with_sizes(objects.store.adapter(), options)
    });
    let Some(mut level) = level else {
        return Ok(list_page(objects, &prefix, true, None, usize::MAX).await?.result);
    };
    let mut result = ListResult { common_prefixes: vec![], objects: vec![], extensions: Default::default() };
    while let Some(item) = level.try_next().await.map_err(generic)? {
        match item {
            ListItem::Entry(entry) if is_object(&objects.omitted_keys, &entry.key) => {
                result.objects.push(listed_object(&entry)?);
            }
            ListItem::Prefix(folder) if is_folder(objects, folder.as_str()).await? => {
                result.common_prefixes.push(Path::parse(folder.as_str())?);
            }
            _ => {}
        }
    }
    Ok(result)
}

/// Returns `false` for a common prefix that is no location, or that has only parts of uploads.
async fn is_folder(objects: &AsObjectStore, name: &str) -> Result<bool> {
    if name.starts_with(location::UPLOADS_PREFIX) || location::UPLOADS_PREFIX.starts_with(name) {
        return Ok(list_entries(objects, name, None).try_next().await?.is_some());
    }
    Ok(Key::new(&name[..name.len() - 1]).is_ok_and(|key| is_object(&objects.omitted_keys, &key)))
}

/// Returns `false` for a part of an upload, and for a key that is no location, which it counts.
fn is_object(omitted: &OmittedNames, key: &Key) -> bool {
    omitted.add(u64::from(!key.has_regular_segments()));
    key.has_regular_segments() && !location::is_reserved(key)
}

/// Lists up to `max_keys` objects and common prefixes, starting after `start_after`.
///
/// If `has_delimiter` is false, there are no common prefixes, and the page contains all levels.
pub(super) async fn list_page(
    objects: &AsObjectStore,
    prefix: &str,
    has_delimiter: bool,
    start_after: Option<&str>,
    max_keys: usize,
) -> Result<PaginatedListResult> {
    let mut result = ListResult { common_prefixes: vec![], objects: vec![], extensions: Default::default() };
    let mut entries = list_entries(objects, prefix, start_after);
    let (mut last_common_prefix, mut keys_of_common_prefix) = (String::new(), 0);
    let mut last_key: Option<Key> = None;
    while let Some(entry) = entries.try_next().await? {
        let rest = &entry.key[prefix.len()..];
        let delimiter = if has_delimiter { rest.find('/') } else { None };
        let common_prefix = delimiter.map(|position| &entry.key[..prefix.len() + position]);
        if common_prefix.is_some_and(|common_prefix| common_prefix == last_common_prefix) {
            keys_of_common_prefix += 1;
            if keys_of_common_prefix % MAX_KEYS_OF_COMMON_PREFIX == 0
                && let Some(end) = end_of_prefix(&last_common_prefix).filter(|end| *end > entry.key)
            {
                entries = list_entries(objects, prefix, Some(&end));
                last_key = Some(end);
                continue;
            }
            last_key = Some(entry.key);
            continue;
        }
        if result.objects.len() + result.common_prefixes.len() == max_keys {
            return Ok(PaginatedListResult { result, page_token: last_key.map(|key| key.to_string()) });
        }
        match common_prefix {
            Some(common_prefix) => {
                (last_common_prefix, keys_of_common_prefix) = (common_prefix.to_owned(), 1);
                result.common_prefixes.push(Path::parse(common_prefix)?);
            }
            None => result.objects.push(listed_object(&entry)?),
        }
        last_key = Some(entry.key);
    }
    Ok(PaginatedListResult { result, page_token: None })
}

/// Returns the text that all keys under `prefix` start with.
fn key_prefix(prefix: Option<&Path>) -> String {
    match prefix.map(Path::as_ref) {
        None | Some("") => String::new(),
        Some(prefix) => format!("{prefix}/"),
    }
}

/// Lists the keys that start with `prefix` and sort after `start_after`.
///
/// Leaves out parts of uploads and keys that are not valid locations.
fn list_entries(
    objects: &AsObjectStore,
    prefix: &str,
    start_after: Option<&str>,
) -> BoxStream<'static, Result<Entry>> {
    // No key starts with an invalid prefix.
    let Ok(prefix) = Prefix::new(prefix) else { return stream::empty().boxed() };
    let mut options = ListOptions::prefix(prefix);
    // A store starts a list only after a valid key. For any other text, the list is filtered here.
    let filter_start = match start_after.map(Key::new) {
        Some(Ok(key)) => {
            options = options.start_after(key);
            None
        }
        _ => start_after.map(str::to_owned),
    };
    options.omitted = Some(objects.omitted_keys.clone());
    let omitted_keys = objects.omitted_keys.clone();
    let is_included = move |entry: &Entry| {
        is_object(&omitted_keys, &entry.key) && filter_start.as_ref().is_none_or(|start| **start < *entry.key)
    };
    let entries = list_with_sizes(objects.store.adapter(), options)
        .try_filter(move |entry| std::future::ready(is_included(entry)));
    entries.map_err(generic).boxed()
}

fn listed_object(entry: &Entry) -> Result<ObjectMeta> {
    let location = Path::parse(&*entry.key)?;
    Ok(object_meta(location, &entry.metadata))
}

/// Returns a key that sorts after the keys under `prefix/`, and before all keys that follow them.
///
/// Returns `None` if the prefix is too long. If a key under the prefix sorts after the returned
/// one, the common prefix is only listed twice.
fn end_of_prefix(prefix: &str) -> Option<Key> {
    let max_characters = MAX_KEY_BYTES.checked_sub(prefix.len() + 1)? / 4;
    if max_characters == 0 {
        return None;
    }
    Key::new(format!("{prefix}/{}", "\u{10ffff}".repeat(max_characters))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_of_prefix_sorts_between_prefixes() {
        for prefix in ["a", "a/b", &"x".repeat(1000), &"x".repeat(1019)] {
            let end = end_of_prefix(prefix).unwrap();
            for name in ["a", "~~~", "日本"] {
                assert!(*format!("{prefix}/{name}") < *end, "{prefix:?}");
            }
            assert!(*end < *format!("{prefix}0"));
        }
        for length in [1020, 1023, 1024] {
            assert!(end_of_prefix(&"x".repeat(length)).is_none());
        }
    }
}
