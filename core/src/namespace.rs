//! [`Namespace`]: a layer that puts all keys under a common prefix.

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use futures_util::stream::{BoxStream, StreamExt};

use crate::{
    BatchOptions, Body, Capabilities, ChangeStream, DeleteOptions, Entry, Error, GetOptions, GetResult,
    IntoKey, Key, Layer, Limits, ListItem, ListOptions, Metadata, OmittedNames, Operation, Outcome, Prefix,
    PutOptions, Result, StorageAdapter, Version, WatchScope, forward_calls, store_url::StoreUrl,
};

/// A layer that stores the key `k` as `name/k`, so that several users can share a store.
///
/// No key of the resulting store can refer to a value outside the namespace. The layer keeps all
/// promises of the store below it. [`Store::namespace`](crate::Store::namespace) is the short way
/// to add it.
///
/// A key together with its namespaces has at most 1,280 bytes, or less if the store below has a
/// smaller limit, such as 1,024 bytes on S3. Longer ones fail with
/// [`InvalidInput`](crate::ErrorKind::InvalidInput). [`Limits::max_key_bytes`] is the remaining
/// length.
///
/// # Cost
/// One allocation for each call, and a second one if the combined key is longer than 38 bytes.
#[derive(Clone, Debug)]
pub struct Namespace(Key);

impl Namespace {
    /// Creates a namespace. `name` can have several segments, such as `tenants/7`.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if `name` is not a
    /// [valid name](Key::from_name).
    pub fn new(name: impl IntoKey) -> Result<Self> {
        Key::from_name(name.into_key()?).map(Self)
    }
}

impl Layer for Namespace {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        Arc::new(Namespaced { name: self.0, inner })
    }

    fn describe(&self) -> &'static str {
        "namespace"
    }
}

#[derive(Debug)]
struct Namespaced {
    name: Key,
    inner: Arc<dyn StorageAdapter>,
}

impl fmt::Display for Namespaced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = self.inner.to_string();
        // The parameters of a URL follow its path. The text can also describe several stores.
        match StoreUrl(&inner).split_query() {
            (path, parameters) if !parameters.is_empty() && inner.contains("://") && !inner.contains(' ') => {
                write!(f, "{path}/{}?{parameters}", self.name)
            }
            _ => write!(f, "{inner}/{}", self.name),
        }
    }
}

impl Namespaced {
    fn stored_key(&self, key: &Key) -> Result<Key> {
        let mut stored = String::with_capacity(self.name.len() + 1 + key.len());
        stored.push_str(&self.name);
        stored.push('/');
        stored.push_str(key);
        Key::from_stored(stored).map_err(|_| {
            Error::invalid_input(format!("the key is too long for the namespace {}", self.name))
                .with_context("use", key)
        })
    }

    /// Returns the options of a list in the store below, or `None` if the prefix is too long for
    /// any key. Leaves out a start that is too long, so the caller must skip the entries up to it.
    fn stored_options(&self, options: &ListOptions) -> Option<ListOptions> {
        let prefix = Prefix::new(format!("{}/{}", self.name, options.prefix)).ok()?;
        let max_key_bytes = self.inner.capabilities().limits().max_key_bytes;
        let start_after = options.start_after.as_ref().and_then(|key| self.stored_key(key).ok());
        let start_after = start_after.filter(|key| key.len() <= max_key_bytes);
        Some(ListOptions {
            prefix,
            start_after,
            omitted: options.omitted.clone(),
            is_latest: options.is_latest,
        })
    }

    fn map_error(&self, error: Error) -> Error {
        remove_namespace(&self.name, error)
    }
}

/// Removes the namespace from a listed key. Returns `None` for the marker of its folder, which
/// other programs write.
fn own_entry(name: &Key, entry: Entry, omitted: Option<&OmittedNames>) -> Result<Option<Entry>> {
    let key = &entry.key[name.len() + 1..];
    if key.is_empty() {
        omitted.inspect(|omitted| omitted.add(1));
        return Ok(None);
    }
    Ok(Some(Entry::new(Key::from_stored(key)?, entry.metadata)))
}

/// Replaces the stored key in an error with the caller's key.
fn remove_namespace(name: &Key, error: Error) -> Error {
    error.map_key(|key| {
        key.strip_prefix(name.as_str()).and_then(|rest| rest.strip_prefix('/')).unwrap_or(key).to_owned()
    })
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for Namespaced {
    forward_calls!([accepts_conditions, process_registry] to self.inner);

    fn capabilities(&self) -> Capabilities {
        let inner = self.inner.capabilities();
        let max_key_bytes = inner.limits().max_key_bytes.saturating_sub(self.name.len() + 1);
        inner.with_limits(Limits { max_key_bytes, ..inner.limits() })
    }

    fn backend_of(&self, key: &Key) -> crate::Backend {
        self.inner.backend_of(self.stored_key(key).as_ref().unwrap_or(key))
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.inner.head(&self.stored_key(key)?).await.map_err(|error| self.map_error(error))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.inner.get(&self.stored_key(key)?, options).await.map_err(|error| self.map_error(error))
    }

    async fn put(&self, key: &Key, body: Body, mut options: PutOptions) -> Result<Version> {
        options.encoded.add_namespace(self.name.len());
        self.inner.put(&self.stored_key(key)?, body, options).await.map_err(|error| self.map_error(error))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.inner.delete(&self.stored_key(key)?, options).await.map_err(|error| self.map_error(error))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let Some(inner) = self.stored_options(&options) else { return futures_util::stream::empty().boxed() };
        let skip_up_to = options.start_after.filter(|_| inner.start_after.is_none());
        let (name, omitted) = (self.name.clone(), options.omitted);
        let entries = self.inner.list(inner).filter_map(move |entry| {
            let entry = entry.map_err(|error| remove_namespace(&name, error));
            std::future::ready(entry.and_then(|entry| own_entry(&name, entry, omitted.as_ref())).transpose())
        });
        match skip_up_to {
            None => entries.boxed(),
            Some(last) => entries
                .filter(move |entry| std::future::ready(!matches!(entry, Ok(entry) if entry.key <= last)))
                .boxed(),
        }
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        let inner = self.stored_options(&options);
        let inner = inner.filter(|inner| inner.start_after.is_some() == options.start_after.is_some())?;
        let (name, omitted) = (self.name.clone(), options.omitted);
        let own = move |item: Result<ListItem>| match item.map_err(|error| remove_namespace(&name, error))? {
            ListItem::Entry(entry) => Ok(own_entry(&name, entry, omitted.as_ref())?.map(ListItem::Entry)),
            ListItem::Prefix(it) => Ok(Some(ListItem::Prefix(Prefix::new(&it.as_str()[name.len() + 1..])?))),
        };
        Some(
            self.inner
                .list_level(inner)?
                .filter_map(move |item| std::future::ready(own(item).transpose()))
                .boxed(),
        )
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.inner.increment(&self.stored_key(key)?, delta).await.map_err(|error| self.map_error(error))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let mut results: Vec<Option<Result<Outcome>>> = Vec::with_capacity(operations.len());
        let mut valid = Vec::with_capacity(operations.len());
        for operation in operations {
            match self.stored_key(operation.key()) {
                Ok(key) => {
                    valid.push(match operation {
                        Operation::Get(_, options) => Operation::Get(key, options),
                        Operation::Put(_, body, mut options) => {
                            options.encoded.add_namespace(self.name.len());
                            Operation::Put(key, body, options)
                        }
                        Operation::Delete(_, options) => Operation::Delete(key, options),
                    });
                    results.push(None);
                }
                Err(error) => results.push(Some(Err(error))),
            }
        }
        if options.atomic && results.iter().any(Option::is_some) {
            let aborted =
                || Err(Error::conflict("another operation of this atomic batch failed; nothing was changed"));
            return results.into_iter().map(|result| result.unwrap_or_else(aborted)).collect();
        }
        let mut inner_results = self.inner.batch(valid, options).await.into_iter();
        let missing =
            || Err(Error::new(crate::ErrorKind::Unexpected, "the store below returned too few results"));
        results
            .into_iter()
            .map(|result| {
                result.unwrap_or_else(|| {
                    inner_results.next().unwrap_or_else(missing).map_err(|error| self.map_error(error))
                })
            })
            .collect()
    }

    async fn flush(&self) -> Result<()> {
        self.inner.flush().await.map_err(|error| self.map_error(error))
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        let stored_scope = match scope {
            WatchScope::Key(key) => WatchScope::Key(self.stored_key(key)?),
            WatchScope::Prefix(prefix) => match Prefix::new(format!("{}/{prefix}", self.name)) {
                Ok(prefix) => WatchScope::Prefix(prefix),
                // The prefix is too long for any key of this namespace, so nothing will ever
                // change.
                Err(_) => return Ok(None),
            },
        };
        self.inner.watch(&stored_scope).await.map_err(|error| self.map_error(error))
    }
}
