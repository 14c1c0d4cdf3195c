//! Requests the pages of a list, in the order of the server.

use std::sync::Arc;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{Attributes, Error, ErrorKind, Key, Metadata, Prefix, Result};

use super::{LOOKUPS_IN_FLIGHT, page};
use crate::{client::S3Client, headers, read, server};

type Named = (String, Metadata);

/// The largest number of pages in a row that end with the same name. A server can return a large
/// folder on several pages.
const MAX_REPEATS: u32 = 1_000;

/// The pages of a list that were not requested yet. A clone reads the same pages again.
#[derive(Clone)]
pub(super) struct Pages {
    pub(super) client: Arc<S3Client>,
    prefix: Prefix,
    /// The query parameter that selects the next page, if it needs one.
    position: Option<(&'static str, String)>,
    /// The places to which the list skips if a page ends before them, the nearest one last.
    pub(super) later_starts: Vec<String>,
    /// The folders of a level before which the server can still list names.
    early_folders: Vec<Named>,
    /// The number of pages so far.
    pub(super) count: u64,
    /// The token after the last page whose number was a power of two. Each cycle returns to it.
    earlier_token: Option<String>,
    /// The last name so far, and the number of further pages that have ended with it.
    repeats: (String, u32),
    pub(super) has_ended: bool,
    /// Whether the list has the delimiter `/`. Its common prefixes then appear as empty objects.
    pub(super) is_level: bool,
}

impl Pages {
    pub(super) fn new(client: Arc<S3Client>, prefix: Prefix, start_after: Option<String>) -> Self {
        Self {
            client,
            prefix,
            position: start_after.map(|name| ("start-after", name)),
            later_starts: Vec::new(),
            early_folders: Vec::new(),
            count: 0,
            earlier_token: None,
            repeats: (String::new(), 0),
            has_ended: false,
            is_level: false,
        }
    }

    pub(super) fn is_common_prefix(&self, name: &str) -> bool {
        self.is_level && name.len() > self.prefix.as_str().len() && name.ends_with('/')
    }

    /// Returns the names of the next page, also those that are not valid keys.
    pub(super) async fn next(&mut self) -> Result<Vec<Named>> {
        let max_keys = page::MAX_PAGE_KEYS.to_string();
        let mut query = vec![("max-keys", max_keys.as_str())];
        query.extend(self.position.as_ref().map(|(name, value)| (*name, value.as_str())));
        query.extend(self.is_level.then_some(("delimiter", "/")));
        let page = page::request(&self.client, self.prefix.as_str(), &query).await?;
        match page.contents.last() {
            Some(last) if last.key == self.repeats.0 => self.repeats.1 += 1,
            Some(last) => self.repeats = (last.key.clone(), 0),
            None => {}
        }
        self.advance(page.next_continuation_token, page.is_truncated)?;
        let mut names = Vec::with_capacity(page.contents.len());
        for object in page.contents {
            let mut name = object.key;
            // A server can ignore the delimiter, or list the marker of a folder as an object.
            if self.is_level
                && let Some(slash) = name[self.prefix.as_str().len()..].find('/')
            {
                name.truncate(self.prefix.as_str().len() + slash + 1);
            }
            let mut metadata = Metadata::new(headers::version_of_etag(&object.etag), object.size);
            metadata.modified = humantime::parse_rfc3339(&object.last_modified).ok();
            names.push((name, metadata));
        }
        names.retain(|(name, _)| !server::is_unlisted(name, self.prefix.as_str()));
        // The findings can save the pages at further early starts, also those of later lists.
        if let Some(server) =
            self.client.server.as_ref().filter(|_| !self.has_ended && !self.later_starts.is_empty())
            && server.saved(&self.client).await?.is_ordered() == Some(true)
        {
            self.later_starts.truncate(1);
        }
        if self.is_level {
            self.order_level(&mut names);
        }
        if names.iter().any(|named| self.lacks_version(named)) {
            names = self.with_versions(names).await?;
        }
        Ok(names)
    }

    fn advance(&mut self, token: Option<String>, is_truncated: bool) -> Result<()> {
        if is_truncated && (token.is_none() || token == self.earlier_token || self.repeats.1 > MAX_REPEATS) {
            let message = "the server truncates the list and does not return the rest";
            return Err(Error::new(ErrorKind::Unexpected, message));
        }
        self.count += 1;
        if self.count.is_power_of_two() {
            self.earlier_token.clone_from(&token);
        }
        (self.position, self.has_ended) = (token.map(|token| ("continuation-token", token)), !is_truncated);
        Ok(())
    }

    /// Sorts a page of a level. A response has the objects and the common prefixes in two lists.
    ///
    /// SeaweedFS lists the folder `a/` at the place of `a`, and so before `a.b`. Such a folder
    /// waits until the server has passed all names that start with `a`.
    fn order_level(&mut self, names: &mut Vec<Named>) {
        names.append(&mut self.early_folders);
        names.sort_by(|a, b| a.0.cmp(&b.0));
        let place = |name: &str| name.strip_suffix('/').unwrap_or(name).to_owned();
        let Some(last) = names.iter().map(|(name, _)| place(name)).max() else { return };
        if self.has_ended || self.client.server.is_none() {
            return;
        }
        let is_early = |(name, _): &&Named| {
            self.is_common_prefix(name) && *name > last && last.starts_with(&place(name))
        };
        self.early_folders = names.split_off(names.len() - names.iter().rev().take_while(is_early).count());
        self.later_starts.retain(|start| *start > last);
        // After the key `a`, the folder `a/` can be the next name.
        if let Some(start) = self.later_starts.pop_if(|start| !start.starts_with(&last)) {
            self.position = Some(("start-after", start));
        }
    }

    fn lacks_version(&self, (name, metadata): &Named) -> bool {
        let version = metadata.version.as_str();
        (version.is_empty() || version.contains(char::is_control)) && !self.is_common_prefix(name)
    }

    /// Reads the metadata of each key that the server has listed without an ETag.
    async fn with_versions(&self, names: Vec<Named>) -> Result<Vec<Named>> {
        let completed = stream::iter(names).map(|named| async move {
            let Some(key) = Key::new(&named.0).ok().filter(|_| self.lacks_version(&named)) else {
                return Ok(Some(named));
            };
            let metadata = read::head(&self.client, &key).await?;
            Ok::<_, Error>(metadata.map(|metadata| (named.0, metadata.attributes(Attributes::new()))))
        });
        let completed: Vec<_> = completed.buffered(LOOKUPS_IN_FLIGHT).try_collect().await?;
        Ok(completed.into_iter().flatten().collect())
    }
}
