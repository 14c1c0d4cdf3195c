//! [`Listing`]: the first keys of a folder, with their versions.

use futures_util::{StreamExt, TryStreamExt};
use leasehold::{Entry, ListOptions, Result, Store, Version};

pub(super) struct Listing {
    folder: &'static str,
    /// In the order of their keys.
    entries: Vec<Entry>,
    max_keys: usize,
}

impl Listing {
    pub(super) async fn read(store: &Store, folder: &'static str, max_keys: usize) -> Result<Self> {
        Ok(Self {
            folder,
            entries: store.list(folder).stream().take(max_keys).try_collect().await?,
            max_keys,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the version of `key`, or `Some(None)` if it did not exist.
    ///
    /// Returns `None` if the listing does not reach the key.
    pub(super) fn version(&self, key: &str) -> Option<Option<&Version>> {
        let is_reached = key.starts_with(self.folder) && self.cut().is_none_or(|last| key <= last);
        let index = self.entries.binary_search_by(|entry| entry.key.as_str().cmp(key));
        is_reached.then(|| index.ok().map(|index| &self.entries[index].metadata.version))
    }

    /// Returns the result of a list, or `None` if the listing can lack a part of it.
    pub(super) fn entries(&self, options: &ListOptions) -> Option<Vec<Entry>> {
        let prefix = options.prefix.as_str();
        let is_passed = |last: &str| prefix < last && !last.starts_with(prefix);
        if !prefix.starts_with(self.folder) || !self.cut().is_none_or(is_passed) {
            return None;
        }
        let after = options.start_after.as_deref();
        let start =
            self.entries.partition_point(|entry| entry.key.as_str() < prefix || Some(&*entry.key) <= after);
        Some(
            self.entries[start..].iter().take_while(|entry| entry.key.starts_with(prefix)).cloned().collect(),
        )
    }

    /// Returns the last key if the folder can have more.
    fn cut(&self) -> Option<&str> {
        self.entries.get(self.max_keys - 1).map(|entry| entry.key.as_str())
    }
}
