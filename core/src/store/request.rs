//! The requests that [`Store`](crate::Store) creates: methods set options, and `.await` sends the
//! request.

use std::{future::IntoFuture, sync::Arc};

use futures_util::{
    future::{BoxFuture, ready},
    stream::{self, BoxStream, StreamExt, TryStreamExt},
};

use super::DelimitedList;
use crate::{
    Attributes, Body, ByteRange, DeleteOptions, Entry, ErrorKind, GetOptions, GetResult, IntoKey, Key,
    ListOptions, Object, OmittedNames, Precondition, Prefix, PutOptions, Result, StorageAdapter, Version,
    WriteError, list_with_sizes, safety::InternalFolder,
};

type Adapter<'a> = &'a dyn StorageAdapter;

/// A read request, created by [`Store::get`](crate::Store::get).
///
/// `.await` returns the value, or `None` if the key does not exist.
///
/// # Errors
/// - [`Conflict`](crate::ErrorKind::Conflict) if [`if_match`](Get::if_match) was called, and the
///   value has another version or does not exist.
/// - [`InvalidInput`](crate::ErrorKind::InvalidInput) if the key or the range is not valid.
/// - The error of the adapter.
#[must_use = "a request is only sent by .await"]
#[derive(Debug)]
pub struct Get<'a> {
    adapter: Adapter<'a>,
    key: Result<Key>,
    options: GetOptions,
    if_match: Option<Version>,
}

impl<'a> Get<'a> {
    pub(super) fn new(adapter: Adapter<'a>, key: Result<Key>) -> Self {
        Self { adapter, key, options: GetOptions::default(), if_match: None }
    }

    /// Reads only the bytes in `range`, for example `0..100`.
    pub fn range(mut self, range: impl Into<ByteRange>) -> Self {
        self.options.range = range.into();
        self
    }

    /// Asks the store that decides the writes of the key, and no cache, replica or lagging member.
    ///
    /// Use it if a write depends on the result. The read fails while that store is unavailable.
    pub fn latest(mut self) -> Self {
        self.options.is_latest = true;
        self
    }

    /// Reads the value only if it still has `version`. Use it to read several ranges of one value.
    pub fn if_match(mut self, version: Version) -> Self {
        self.if_match = Some(version);
        self
    }

    /// Reads the value only if its version differs from `version`.
    ///
    /// `.await` then returns a [`GetResult`], which distinguishes a missing key from an unchanged
    /// value.
    pub fn if_none_match(mut self, version: Version) -> ConditionalGet<'a> {
        self.options.if_none_match = Some(version);
        ConditionalGet(self)
    }

    async fn send(self) -> Result<GetResult> {
        let Self { adapter, key, options, if_match } = self;
        let (key, known, is_latest) = (key?, options.if_none_match.clone(), options.is_latest);
        let result = adapter.get(&key, options).await;
        let Some(expected) = if_match else { return result };
        let is_current = async |version: &Version| -> Result<bool> {
            let options = GetOptions { is_latest, ..GetOptions::default() };
            let options = options.range(0..0).if_none_match(version.clone());
            Ok(matches!(adapter.get(&key, options).await?, GetResult::NotModified))
        };
        let found = match &result {
            Ok(GetResult::Found(object)) => Some(object.version().clone()),
            Ok(GetResult::NotModified) => known,
            Err(error) if error.kind() != ErrorKind::InvalidInput => return result,
            // The range can be past the end of a new value.
            Ok(GetResult::NotFound) | Err(_) => None,
        };
        let is_match = match found {
            // A value that a store has moved has two versions.
            Some(found) => found == expected || is_current(&expected).await? && is_current(&found).await?,
            None => result.is_err() && is_current(&expected).await?,
        };
        if is_match {
            return result;
        }
        Err(WriteError::Conflict.into_error(&Precondition::Matches(expected)).with_context("get", &key))
    }
}

impl<'a> IntoFuture for Get<'a> {
    type Output = Result<Option<Object>>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(self.send().await?.found()) })
    }
}

/// A conditional read request, created by [`Get::if_none_match`].
///
/// `.await` returns [`GetResult::NotModified`] if the value still has the given version.
///
/// # Errors
/// The errors of [`Get`].
#[must_use = "a request is only sent by .await"]
#[derive(Debug)]
pub struct ConditionalGet<'a>(Get<'a>);

impl<'a> IntoFuture for ConditionalGet<'a> {
    type Output = Result<GetResult>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.0.send())
    }
}

/// A write request, created by [`Store::put`](crate::Store::put).
///
/// `.await` returns the new version of the value.
///
/// # Errors
/// - [`Conflict`](crate::ErrorKind::Conflict) if the precondition does not hold.
/// - [`InvalidInput`](crate::ErrorKind::InvalidInput) if the key is not valid or
///   [reserved](IntoKey::into_written_key), or if the value exceeds a [limit](crate::Limits).
/// - [`Unsupported`](crate::ErrorKind::Unsupported) if the store does not support an option.
///   Nothing was written.
/// - The error of the adapter. If [`is_indeterminate`](crate::Error::is_indeterminate) returns
///   `true`, the value may have been written.
///
/// # Cancel safety
/// If the future is dropped, the value may or may not be written, but never in part.
///
/// # Examples
/// A request is not a future itself. To run several at the same time, convert them with
/// `into_future`:
///
/// ```
/// # use std::future::IntoFuture;
/// # use leasehold_core::Store;
/// # #[tokio::main(flavor = "current_thread")] async fn main() {
/// # let store = Store::new(leasehold_memory::Memory::new());
/// let puts = ["a", "b"].map(|key| store.put(key, "value").if_absent().into_future());
/// let versions = futures_util::future::join_all(puts).await;
/// assert!(versions.iter().all(Result::is_ok));
/// # }
/// ```
#[must_use = "a request is only sent by .await"]
#[derive(Debug)]
pub struct Put<'a> {
    adapter: Adapter<'a>,
    key: Result<Key>,
    body: Result<Body>,
    options: PutOptions,
}

impl<'a> Put<'a> {
    pub(super) fn new(adapter: Adapter<'a>, key: Result<Key>, body: Result<Body>) -> Self {
        Self { adapter, key, body, options: PutOptions::default() }
    }

    /// Writes the value only if the key does not exist.
    pub fn if_absent(self) -> Self {
        self.precondition(Precondition::Absent)
    }

    /// Writes the value only if the stored one still has `version`.
    pub fn if_match(self, version: Version) -> Self {
        self.precondition(Precondition::Matches(version))
    }

    /// Writes the value only if `precondition` holds.
    pub fn precondition(mut self, precondition: Precondition) -> Self {
        self.options.precondition = precondition;
        self
    }

    /// Stores `attributes` with the value, in place of the existing ones.
    ///
    /// Requires [`Capability::Attributes`](crate::Capability::Attributes).
    pub fn attributes(mut self, attributes: Attributes) -> Self {
        self.options.attributes = attributes;
        self
    }
}

impl<'a> IntoFuture for Put<'a> {
    type Output = Result<Version>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let key = self.key?;
            let body = self.body.map_err(|error| error.with_context("put", &key))?;
            self.adapter.put(&key, body, self.options).await
        })
    }
}

/// A delete request, created by [`Store::delete`](crate::Store::delete).
///
/// # Errors
/// - [`Conflict`](crate::ErrorKind::Conflict) if [`if_match`](Delete::if_match) was called, and the
///   value has another version or does not exist.
/// - [`InvalidInput`](crate::ErrorKind::InvalidInput) if the key is not valid.
/// - The error of the adapter. If [`is_indeterminate`](crate::Error::is_indeterminate) returns
///   `true`, the value may have been deleted.
#[must_use = "a request is only sent by .await"]
#[derive(Debug)]
pub struct Delete<'a> {
    adapter: Adapter<'a>,
    key: Result<Key>,
    options: DeleteOptions,
}

impl<'a> Delete<'a> {
    pub(super) fn new(adapter: Adapter<'a>, key: Result<Key>) -> Self {
        Self { adapter, key, options: DeleteOptions::default() }
    }

    /// Deletes the value only if it still has `version`.
    ///
    /// Requires [`ConditionalDelete`](crate::Capability::ConditionalDelete).
    pub fn if_match(mut self, version: Version) -> Self {
        self.options.if_match = Some(version);
        self
    }
}

impl<'a> IntoFuture for Delete<'a> {
    type Output = Result<()>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.adapter.delete(&self.key?, self.options).await })
    }
}

/// A list request, created by [`Store::list`](crate::Store::list).
///
/// `.await` returns all entries at once. Use [`stream`](List::stream) if there can be more than fit
/// into memory.
///
/// # Errors
/// - [`InvalidInput`](crate::ErrorKind::InvalidInput) if no valid key starts with the prefix.
/// - The error of the adapter.
#[must_use = "a request is only sent by .await or .stream()"]
#[derive(Debug)]
pub struct List<'a> {
    adapter: &'a Arc<dyn StorageAdapter>,
    options: Result<ListOptions>,
    exact_sizes: bool,
    hides_internal: bool,
    limit: usize,
}

impl<'a> List<'a> {
    pub(super) fn new(adapter: &'a Arc<dyn StorageAdapter>, prefix: Result<Prefix>) -> Self {
        let names_internal =
            |it: &Prefix| it.as_str().split('/').any(|it| InternalFolder::named(it).is_some());
        let hides_internal = !prefix.as_ref().is_ok_and(names_internal);
        let options = prefix.map(ListOptions::prefix);
        Self { adapter, options, exact_sizes: false, hides_internal, limit: usize::MAX }
    }

    /// Also lists the records of Leasehold, such as `_locks/`.
    ///
    /// If you delete these, two processes can hold one lock.
    pub fn all(mut self) -> Self {
        self.hides_internal = false;
        self
    }

    /// Leaves out the records of Leasehold even if the prefix names them.
    pub fn without_internal(mut self) -> Self {
        self.hides_internal = true;
        self
    }

    /// Asks only the stores that decide the writes of the keys, like [`Get::latest`].
    pub fn latest(mut self) -> Self {
        self.options = self.options.map(|options| ListOptions { is_latest: true, ..options });
        self
    }

    /// Returns the exact size of each value, on every store.
    ///
    /// # Cost
    /// No additional request if the store supports
    /// [`ExactListSizes`](crate::Capability::ExactListSizes). Otherwise one for each entry.
    pub fn with_sizes(mut self) -> Self {
        self.exact_sizes = true;
        self
    }

    /// Lists only keys that are greater than `key`. The key does not have to exist.
    pub fn start_after(mut self, key: impl IntoKey) -> Self {
        self.options = self.options.and_then(|options| Ok(options.start_after(key.into_key()?)));
        self
    }

    /// Returns at most `limit` entries.
    ///
    /// For the next page, pass the last key to [`start_after`](List::start_after). A page with
    /// fewer entries is the last one.
    ///
    /// # Cost
    /// The adapter still reads whole pages of its backend, but no further ones.
    pub fn limit(mut self, limit: usize) -> Self {
        self.limit = limit;
        self
    }

    /// Lists one level, like a directory: all keys that contain `delimiter` after the prefix are
    /// replaced by their common prefixes.
    ///
    /// See [`DelimitedList`] for an example.
    pub fn delimiter(self, delimiter: char) -> DelimitedList<'a> {
        let Self { adapter, options, exact_sizes, hides_internal, limit } = self;
        DelimitedList { adapter, options, exact_sizes, hides_internal, limit, delimiter, allows_empty: false }
    }

    /// Counts the names that the list leaves out because they are not valid keys.
    pub fn count_omitted(mut self, omitted: &OmittedNames) -> Self {
        if let Ok(options) = &mut self.options {
            options.omitted = Some(omitted.clone());
        }
        self
    }

    /// Returns the entries one by one.
    ///
    /// Adapters read long lists in pages if the backend allows it, so that the use of memory is
    /// bounded.
    pub fn stream(self) -> BoxStream<'static, Result<Entry>> {
        let mut entries = match self.options {
            Ok(options) if self.exact_sizes => list_with_sizes(self.adapter, options),
            Ok(options) => self.adapter.list(options),
            Err(error) => return stream::once(async { Err(error.with_operation("list")) }).boxed(),
        };
        if self.hides_internal {
            entries = entries.try_filter(|entry| ready(InternalFolder::of(&entry.key).is_none())).boxed();
        }
        if self.limit == usize::MAX { entries } else { entries.take(self.limit).boxed() }
    }
}

impl<'a> IntoFuture for List<'a> {
    type Output = Result<Vec<Entry>>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.stream().try_collect())
    }
}
