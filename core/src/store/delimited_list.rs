//! Lists of one level, in which a common prefix stands for all keys below it.

use std::{future::IntoFuture, sync::Arc};

use futures_util::{
    future::BoxFuture,
    stream::{self, BoxStream, StreamExt, TryStreamExt},
};

use crate::{
    Entry, IntoKey, Key, ListOptions, Prefix, Result, StorageAdapter, list_level_with_sizes, list_with_sizes,
    safety::InternalFolder,
};

/// The number of skipped keys after which a new list request is cheaper than reading on.
const MAX_SKIPPED_KEYS: usize = 256;

/// A request to list one level of keys, created by [`List::delimiter`](crate::List::delimiter).
///
/// `.await` returns keys and common prefixes together, in the byte order of their
/// [names](ListItem::name).
///
/// # Errors
/// The errors of [`List`](crate::List).
///
/// # Cost
/// The list reads up to 256 keys of each common prefix. Then a new request skips the others. On a
/// bucket, [`allow_empty_prefixes`](Self::allow_empty_prefixes) is much cheaper.
/// The cost of [`with_sizes`](crate::List::with_sizes) applies to each key that is read.
///
/// # Examples
/// ```
/// # use leasehold_core::{ListItem, Result, Store};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
/// # let store = Store::new(leasehold_memory::Memory::new());
/// for key in ["logs/2026/a", "logs/2026/b", "logs/latest"] {
///     store.put(key, "text").await?;
/// }
/// let items = store.list("logs/").delimiter('/').await?;
/// assert_eq!(items.iter().map(ListItem::name).collect::<Vec<_>>(), ["logs/2026/", "logs/latest"]);
/// # Ok(()) }
/// ```
#[must_use = "a request is only sent by .await or .stream()"]
#[derive(Debug)]
pub struct DelimitedList<'a> {
    pub(super) adapter: &'a Arc<dyn StorageAdapter>,
    pub(super) options: Result<ListOptions>,
    pub(super) exact_sizes: bool,
    pub(super) hides_internal: bool,
    pub(super) limit: usize,
    pub(super) delimiter: char,
    pub(super) allows_empty: bool,
}

/// A key or a common prefix in a [`DelimitedList`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListItem {
    /// A key without the delimiter after the prefix of the list.
    Entry(Entry),
    /// The start of one or more keys, up to and including the delimiter.
    Prefix(Prefix),
}

impl ListItem {
    /// Returns the key or the common prefix as text.
    pub fn name(&self) -> &str {
        match self {
            Self::Entry(entry) => &entry.key,
            Self::Prefix(prefix) => prefix.as_str(),
        }
    }
}

impl DelimitedList<'_> {
    /// Returns at most `limit` items. Keys and common prefixes both count.
    pub fn limit(mut self, limit: usize) -> Self {
        self.limit = limit;
        self
    }

    /// Lists only items whose name is greater than `name`.
    ///
    /// For the next page, pass the [name](ListItem::name) of the last item.
    pub fn start_after(mut self, name: impl IntoKey) -> Self {
        self.options = self.options.and_then(|options| Ok(options.start_after(name.into_key()?)));
        self
    }

    /// Lets the server list the level, although it may return common prefixes without a key.
    ///
    /// Some servers keep empty folders, and a folder can have only names that are no valid keys.
    /// All other items are the same. This only has an effect for the delimiter `/`, on a store that
    /// [has such a list](StorageAdapter::list_level): S3, R2, Google Cloud Storage and Azure.
    ///
    /// # Cost
    /// About one request for 1,000 items, however many keys the common prefixes have.
    pub fn allow_empty_prefixes(mut self) -> Self {
        self.allows_empty = true;
        self
    }

    /// Returns the items one by one. The stream ends after an error.
    pub fn stream(self) -> BoxStream<'static, Result<ListItem>> {
        let Self { adapter, options, exact_sizes, hides_internal, limit, delimiter, allows_empty } = self;
        let options = match options {
            Ok(options) => options,
            Err(error) => return stream::once(async { Err(error.with_operation("list")) }).boxed(),
        };
        let of_server = match (allows_empty && delimiter == '/', exact_sizes) {
            (false, _) => None,
            (true, false) => adapter.list_level(options.clone()),
            (true, true) => list_level_with_sizes(adapter, options.clone()),
        };
        let after = options.start_after.as_deref();
        let previous = after.and_then(|key| common_prefix(key, &options.prefix, delimiter)).map(Into::into);
        let level =
            Level { adapter: adapter.clone(), options, exact_sizes, delimiter, previous, entries: None };
        let next = async |mut level: Level| Ok(level.next().await?.map(|item| (item, level)));
        let items = of_server.unwrap_or_else(|| stream::try_unfold(level, next).boxed());
        let is_listed = move |item: &ListItem| !hides_internal || InternalFolder::of(item.name()).is_none();
        items.try_filter(move |item| std::future::ready(is_listed(item))).take(limit).boxed()
    }
}

impl<'a> IntoFuture for DelimitedList<'a> {
    type Output = Result<Vec<ListItem>>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.stream().try_collect())
    }
}

/// A running list of one level.
struct Level {
    adapter: Arc<dyn StorageAdapter>,
    options: ListOptions,
    exact_sizes: bool,
    delimiter: char,
    /// The last common prefix. Its other keys are skipped.
    previous: Option<String>,
    /// `None` if a request must be sent with `options`.
    entries: Option<BoxStream<'static, Result<Entry>>>,
}

impl Level {
    async fn next(&mut self) -> Result<Option<ListItem>> {
        let mut skipped = 0;
        loop {
            let entries = self.entries.get_or_insert_with(|| match self.exact_sizes {
                true => list_with_sizes(&self.adapter, self.options.clone()),
                false => self.adapter.list(self.options.clone()),
            });
            let Some(entry) = entries.try_next().await? else { return Ok(None) };
            let Some(common) = common_prefix(&entry.key, &self.options.prefix, self.delimiter) else {
                return Ok(Some(ListItem::Entry(entry)));
            };
            if self.previous.as_deref() != Some(common) {
                self.previous = Some(common.to_owned());
                return Ok(Some(ListItem::Prefix(Prefix::new(common)?)));
            }
            skipped += 1;
            if skipped == MAX_SKIPPED_KEYS
                && let Some(end) = self.end_of(common)
            {
                self.options.start_after = Some(end.max(entry.key));
                self.entries = None;
            }
        }
    }

    /// Returns a key that sorts after almost all keys with the prefix `common`, and before all keys
    /// that follow them. Returns `None` if that key is too long for the store.
    fn end_of(&self, common: &str) -> Option<Key> {
        let end = Key::new(format!("{common}{}", char::MAX)).ok()?;
        (end.len() <= self.adapter.capabilities().limits().max_key_bytes).then_some(end)
    }
}

/// Returns `key` up to and including the first delimiter after `prefix`.
fn common_prefix<'a>(key: &'a str, prefix: &Prefix, delimiter: char) -> Option<&'a str> {
    let (_, below) = key.strip_prefix(prefix.as_str())?.split_once(delimiter)?;
    key.strip_suffix(below)
}
