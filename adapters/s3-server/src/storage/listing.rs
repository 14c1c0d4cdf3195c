//! Lists the objects of a bucket in pages, with keys rolled up into common prefixes.
//!
//! [`RollUp`] decides how a key appears in the list. [`read_page`] reads the keys from the store.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use futures_util::{StreamExt, TryStreamExt};
use leasehold_core::{
    Key, ListItem, ListOptions, Metadata, Prefix, Store, list_level_with_sizes, list_with_sizes,
};
use s3s::{S3Result, s3_error};

use crate::errors::store_error;

/// The largest number of entries in one page, as on S3.
pub(crate) const MAX_ENTRIES: usize = 1_000;

/// The number of consecutive skipped keys after which a new list request is cheaper.
const MAX_SKIPPED_KEYS: usize = 256;

/// The character that sorts last. A prefix with this character sorts after almost all of its keys.
const LAST_CHAR: char = char::MAX;

/// The position at which a page starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// After this text, which need not be a valid key.
    After(String),
    /// After all keys with this prefix.
    AfterPrefix(String),
}

impl Position {
    /// Returns the position as a continuation token.
    pub(crate) fn to_token(&self) -> String {
        let (kind, text) = match self {
            Self::After(text) => ("k", text),
            Self::AfterPrefix(text) => ("p", text),
        };
        URL_SAFE_NO_PAD.encode(format!("{kind}{text}"))
    }

    /// Parses a continuation token.
    ///
    /// # Errors
    /// Returns `InvalidArgument` if the token is not from this server.
    pub(crate) fn from_token(token: &str) -> S3Result<Self> {
        let text = URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let position = text.and_then(|text| {
            let (kind, rest) = (text.get(..1)?, text.get(1..)?);
            match kind {
                "k" => Some(Self::After(rest.to_owned())),
                "p" => Some(Self::AfterPrefix(rest.to_owned())),
                _ => None,
            }
        });
        position.ok_or_else(|| s3_error!(InvalidArgument, "the continuation token is not from this server"))
    }

    /// Skips the whole common prefix if the position is one.
    ///
    /// Clients can pass a common prefix as `marker` or `start-after`. The page must not return it
    /// again.
    fn skip_common_prefix(self, prefix: &str, delimiter: &str) -> Self {
        match self {
            Self::After(text) if common_prefix(&text, prefix, delimiter) == Some(&text) => {
                Self::AfterPrefix(text)
            }
            position => position,
        }
    }

    /// Returns whether `key` is not after this position.
    fn excludes(&self, key: &str) -> bool {
        match self {
            Self::After(text) => key <= text.as_str(),
            Self::AfterPrefix(prefix) => key < prefix.as_str() || key.starts_with(prefix.as_str()),
        }
    }
}

/// The way in which a key appears in a list.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Appearance<'k> {
    /// As an object.
    Object,
    /// As this common prefix, of which it is the first key.
    CommonPrefix(&'k str),
    /// Not at all: it is before the page, or in the previous common prefix.
    Skipped,
}

/// Rolls keys up into common prefixes. The keys must be in ascending order.
#[derive(Debug)]
pub(crate) struct RollUp {
    prefix: String,
    delimiter: String,
    start: Option<Position>,
    /// The latest common prefix.
    current: Option<String>,
}

impl RollUp {
    /// Creates a roll-up for keys that start with `prefix`. An empty `delimiter` disables it.
    pub(crate) fn new(prefix: &str, delimiter: &str, start: Option<Position>) -> Self {
        Self { prefix: prefix.to_owned(), delimiter: delimiter.to_owned(), start, current: None }
    }

    /// Returns how the next key appears in the list.
    pub(crate) fn next<'k>(&mut self, key: &'k str) -> Appearance<'k> {
        if self.start.as_ref().is_some_and(|start| start.excludes(key))
            || self.current.as_ref().is_some_and(|prefix| key.starts_with(prefix.as_str()))
        {
            return Appearance::Skipped;
        }
        let Some(prefix) = common_prefix(key, &self.prefix, &self.delimiter) else {
            return Appearance::Object;
        };
        self.current = Some(prefix.to_owned());
        Appearance::CommonPrefix(prefix)
    }
}

/// Returns the part of `key` up to the first `delimiter` after `prefix`.
fn common_prefix<'k>(key: &'k str, prefix: &str, delimiter: &str) -> Option<&'k str> {
    if delimiter.is_empty() || !key.starts_with(prefix) {
        return None;
    }
    let index = key[prefix.len()..].find(delimiter)?;
    key.get(..prefix.len() + index + delimiter.len())
}

/// An entry of a page.
#[derive(Debug)]
pub(crate) enum PageEntry {
    Object(String, Metadata),
    CommonPrefix(String),
}

impl PageEntry {
    fn position(&self) -> Position {
        match self {
            Self::Object(key, _) => Position::After(key.clone()),
            Self::CommonPrefix(prefix) => Position::AfterPrefix(prefix.clone()),
        }
    }
}

/// The parameters of a list request.
#[derive(Debug)]
pub(crate) struct ListRequest<'r> {
    pub(crate) bucket: &'r str,
    pub(crate) prefix: &'r str,
    pub(crate) delimiter: &'r str,
    pub(crate) start: Option<Position>,
    pub(crate) max_entries: usize,
}

/// A page of a list.
#[derive(Debug, Default)]
pub(crate) struct Page {
    pub(crate) entries: Vec<PageEntry>,
    /// The start of the next page, if there is one.
    pub(crate) next: Option<Position>,
}

/// Reads one page from the store.
///
/// # Cost
/// Memory is proportional to the page. Of a common prefix with many keys, only the first 256 are
/// read. The rest is skipped with another list request. A bucket lists the level of `/` itself.
pub(crate) async fn read_page(store: &Store, request: &ListRequest<'_>) -> S3Result<Page> {
    let mut page = Page::default();
    let bucket = request.bucket;
    if request.max_entries == 0 {
        return Ok(page);
    }
    // No valid key starts with an invalid prefix.
    let Ok(prefix) = Prefix::new(format!("{bucket}/{}", request.prefix)) else { return Ok(page) };
    let start =
        request.start.clone().map(|start| start.skip_common_prefix(request.prefix, request.delimiter));
    let mut roll_up = RollUp::new(request.prefix, request.delimiter, start.clone());
    let list = |start: Option<&Position>| {
        let mut options = ListOptions::prefix(prefix.clone());
        options.start_after =
            start.and_then(|start| key_before(bucket, start)).filter(|key| key.as_str() > prefix.as_str());
        // A list that starts inside of a common prefix contains it only if it has further keys.
        let is_inside = start.is_some_and(|(Position::After(text) | Position::AfterPrefix(text))| {
            common_prefix(text, request.prefix, "/").is_some_and(|common| common != text)
        });
        let level = (request.delimiter == "/" && !is_inside).then(|| options.clone());
        let level = level.and_then(|options| list_level_with_sizes(store.adapter(), options));
        level.unwrap_or_else(|| list_with_sizes(store.adapter(), options).map_ok(ListItem::Entry).boxed())
    };
    let mut entries = list(start.as_ref());
    let mut skipped = 0;
    while let Some(entry) = entries.next().await {
        let item = entry.map_err(store_error)?;
        let key = &item.name()[bucket.len() + 1..];
        if key.is_empty() {
            // Another program wrote the key `BUCKET/`, which is no object.
            continue;
        }
        let entry = match (roll_up.next(key), &item) {
            (Appearance::Object, ListItem::Entry(it)) => {
                PageEntry::Object(key.to_owned(), it.metadata.clone())
            }
            (Appearance::CommonPrefix(prefix), _) => PageEntry::CommonPrefix(prefix.to_owned()),
            _ => {
                skipped += 1;
                if skipped == MAX_SKIPPED_KEYS
                    && let Some(prefix) = &roll_up.current
                {
                    entries = list(Some(&Position::AfterPrefix(prefix.clone())));
                }
                continue;
            }
        };
        skipped = 0;
        if page.entries.len() == request.max_entries {
            page.next = page.entries.last().map(PageEntry::position);
            return Ok(page);
        }
        page.entries.push(entry);
    }
    Ok(page)
}

/// Returns a valid key at or before `position`, so that a list after it misses nothing.
///
/// The list may contain some keys before the position.
fn key_before(bucket: &str, position: &Position) -> Option<Key> {
    let mut text = match position {
        Position::After(text) => format!("{bucket}/{text}"),
        Position::AfterPrefix(prefix) => format!("{bucket}/{prefix}{LAST_CHAR}"),
    };
    // The text can be too long or contain control characters. A shorter beginning sorts before it.
    while text.len() > bucket.len() + 1 {
        if let Ok(key) = Key::from_stored(&text) {
            return Some(key);
        }
        text.pop();
    }
    None
}

#[cfg(test)]
mod tests;
