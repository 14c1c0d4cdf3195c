//! Lists keys in the order of their bytes, also if the server returns some of them late.
//!
//! R2 lists `dump.sql` after `dump.sql.gz`. So outside of AWS, a key may arrive at any place among
//! the keys that continue it, or directly after them. Any other order is an error.

mod page;
mod pages;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use futures_util::{
    future::try_join,
    stream::{self, BoxStream, StreamExt},
};
use leasehold_core::{
    Attributes, Entry, Error, ErrorKind, Key, ListItem, ListOptions, MAX_KEY_BYTES, Metadata, Prefix, Result,
};

pub(crate) use self::page::{MAX_PAGE_KEYS, first_page};
use self::pages::Pages;
use crate::{read, store::S3};

/// The number of entries that may wait for a late key. Beyond it, the key is looked up.
const MAX_WAITING: usize = 1_000;

/// The number of keys that are looked up at the same time.
const LOOKUPS_IN_FLIGHT: usize = 16;

/// The state of a list between two entries.
struct Listing {
    pages: Pages,
    options: ListOptions,
    has_late_keys: bool,
    max_waiting: usize,
    /// The greatest name that the server has passed. A late key is a prefix of it.
    greatest: Option<String>,
    /// The name up to which all keys are known, or not wanted.
    complete_until: String,
    /// The entries that were received and not yet returned.
    waiting: BTreeMap<Key, Metadata>,
}

/// Lists the keys of the bucket.
///
/// Leaves out names with control characters, which are not valid keys.
pub(crate) fn list(store: &S3, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
    Listing::new(store, options).stream()
}

/// Lists the keys and the common prefixes of one level.
pub(crate) fn level(store: &S3, options: ListOptions) -> BoxStream<'static, Result<ListItem>> {
    let mut listing = Listing::new(store, options);
    if store.client.server.as_ref().is_some_and(|server| server.in_memory().is_ordered() != Some(true)) {
        listing.start_before_early_folders();
    }
    listing.pages.is_level = true;
    let pages = listing.pages.clone();
    let item = move |entry: Entry| match pages.is_common_prefix(&entry.key) {
        true => Prefix::new(entry.key.as_str()).map(ListItem::Prefix),
        false => Ok(ListItem::Entry(entry)),
    };
    listing.stream().map(move |entry| entry.and_then(&item)).boxed()
}

impl Listing {
    fn new(store: &S3, options: ListOptions) -> Self {
        let (has_late_keys, after) = (store.settings.has_late_keys, options.start_after.as_deref());
        let start = match has_late_keys {
            true => after.and_then(name_before).filter(|name| name.as_str() > options.prefix.as_str()),
            false => after.map(str::to_owned),
        };
        Self {
            pages: Pages::new(store.client.clone(), options.prefix.clone(), start.clone()),
            has_late_keys,
            max_waiting: MAX_WAITING,
            greatest: start,
            complete_until: after.unwrap_or_default().to_owned(),
            waiting: BTreeMap::new(),
            options,
        }
    }

    /// Starts a level before each folder that follows `start_after`, but can be listed before it.
    ///
    /// SeaweedFS lists `a/` before `a.b`. A page that ends before `start_after` skips ahead.
    fn start_before_early_folders(&mut self) {
        let (prefix, after) = (self.options.prefix.as_str(), self.complete_until.as_str());
        let Some(rest) = after.strip_prefix(prefix) else { return };
        let ends = rest.char_indices().take_while(|(_, it)| *it != '/').filter(|(_, it)| *it < '/');
        let folders = ends
            .map(|(end, _)| &after[..prefix.len() + end])
            .filter(|it| !it.is_empty() && !it.ends_with('/'));
        let mut starts: Vec<_> =
            folders.chain([after]).map(|name| name_before(name).unwrap_or_default()).collect();
        starts.sort_by(|a, b| b.cmp(a));
        self.greatest = starts.pop().filter(|name| name.as_str() > prefix);
        self.pages =
            Pages::new(self.pages.client.clone(), self.options.prefix.clone(), self.greatest.clone());
        self.pages.later_starts = starts;
    }

    fn stream(self) -> BoxStream<'static, Result<Entry>> {
        if self.options.prefix.as_str().len() > MAX_KEY_BYTES {
            return stream::empty().boxed();
        }
        stream::try_unfold(self, async |mut it| Ok(it.next().await?.map(|entry| (entry, it)))).boxed()
    }

    async fn next(&mut self) -> Result<Option<Entry>> {
        loop {
            match self.waiting.keys().next().map(|first| (first.clone(), self.missing_before(first))) {
                Some((first, missing)) if missing.is_empty() || self.waiting.len() > self.max_waiting => {
                    if *self.complete_until < *first {
                        first.as_str().clone_into(&mut self.complete_until);
                    }
                    if missing.is_empty() {
                        return Ok(self.waiting.pop_first().map(|(key, metadata)| Entry::new(key, metadata)));
                    }
                    self.look_up(missing).await?;
                }
                None if self.pages.has_ended => return Ok(None),
                _ => self.receive_page().await?,
            }
        }
    }

    async fn receive_page(&mut self) -> Result<()> {
        for (name, metadata) in self.next_page().await? {
            match &self.greatest {
                // The order of a level is repaired, and a server can start one too early.
                _ if self.pages.is_level && self.options.start_after.as_deref() >= Some(&name) => {}
                Some(greatest) if self.has_late_keys && name < *greatest && greatest.starts_with(&name) => {}
                // The start of the list, or of the page, can be inside of a common prefix.
                Some(greatest) if self.pages.is_common_prefix(&name) && greatest.starts_with(&name) => {}
                Some(greatest) if name <= *greatest => {
                    let message =
                        "the server does not list keys in the order of their bytes, so some may be missing";
                    return Err(Error::new(ErrorKind::Unexpected, message));
                }
                _ => self.greatest = Some(name.clone()),
            }
            // Any other name is before the start, was looked up, or was created after its lookup.
            if name > self.complete_until {
                match Key::new(&name) {
                    Ok(key) => drop(self.waiting.insert(key, metadata)),
                    Err(_) => self.options.report_omitted(1),
                }
            }
        }
        Ok(())
    }

    /// Returns the next page. On a server with another order, sorts a list that has only one.
    async fn next_page(&mut self) -> Result<Vec<(String, Metadata)>> {
        if self.pages.count > 0 || self.pages.is_level {
            return self.pages.next().await;
        }
        let (client, has_start) = (self.pages.client.clone(), self.options.start_after.is_some());
        let is_unordered = async |is_needed| match &client.server {
            Some(server) if is_needed => Ok(server.saved(&client).await?.is_ordered() == Some(false)),
            _ => Ok::<_, Error>(false),
        };
        let (mut names, needs_whole) = try_join(self.pages.next(), is_unordered(has_start)).await?;
        // The keys that such a server has after a name are not those that follow it.
        if needs_whole {
            let mut whole = Pages::new(client.clone(), self.options.prefix.clone(), None);
            let all = whole.next().await?;
            if !whole.has_ended {
                return Ok(names);
            }
            (self.pages, self.greatest, names) = (whole, None, all);
        }
        if is_unordered(self.pages.has_ended && !names.is_sorted_by_key(|it| &it.0)).await? {
            names.sort_by(|a, b| a.0.cmp(&b.0));
        }
        Ok(names)
    }

    /// Returns the keys before `first` that the server can still list.
    fn missing_before(&self, first: &str) -> Vec<Key> {
        let greatest = self.greatest.as_deref().filter(|_| self.has_late_keys && !self.pages.has_ended);
        let prefixes = first.char_indices().rev().map(|(end, _)| &first[..end]);
        prefixes
            .take_while(|name| {
                *name > &*self.complete_until && name.len() >= self.options.prefix.as_str().len()
            })
            .filter(|name| greatest.is_some_and(|greatest| greatest.starts_with(name)))
            .filter_map(|name| Key::new(name).ok())
            .collect()
    }

    /// Adds those of the keys that exist to the waiting entries.
    async fn look_up(&mut self, keys: Vec<Key>) -> Result<()> {
        let client = &self.pages.client;
        let heads = stream::iter(keys).map(|key| async move { (read::head(client, &key).await, key) });
        let (mut heads, mut unsure) = (heads.buffered(LOOKUPS_IN_FLIGHT), Vec::new());
        while let Some((head, key)) = heads.next().await {
            match head {
                Ok(None) => {}
                Ok(Some(mut metadata)) if metadata.size > 0 => {
                    metadata.attributes = Attributes::new();
                    self.waiting.insert(key, metadata);
                }
                // SeaweedFS shows a directory as an empty value, and the caller may only be allowed
                // to list. So read ahead to the last place at which such a key can be.
                Ok(Some(_)) | Err(_) => unsure.push(key),
            }
        }
        let mut ahead = self.pages.clone();
        while !unsure.is_empty() && !ahead.has_ended {
            for (name, metadata) in ahead.next().await? {
                if let Some(index) = unsure.iter().position(|key| **key == *name) {
                    self.waiting.insert(unsure.remove(index), metadata);
                }
                unsure.retain(|key| name.starts_with(key.as_str()) || key.starts_with(&name));
            }
        }
        Ok(())
    }
}

/// Returns a name shortly before `key` that continues no greater key, and is continued by none.
///
/// A server that starts after `key` itself can skip the keys that continue it.
pub(crate) fn name_before(key: &str) -> Option<String> {
    // No character of a key is less than a space.
    let mut name = key.trim_end_matches(' ').to_owned();
    let last = name.pop()?;
    // SeaweedFS takes the part before a slash for a directory, and may then list nothing.
    name.extend((' '..last).rfind(|it| !it.is_control() && *it != '/'));
    if name.len() + char::MAX.len_utf8() <= MAX_KEY_BYTES {
        name.push(char::MAX);
    }
    Some(name)
}
