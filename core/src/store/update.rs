//! Compare-and-swap, and updates that read, change and conditionally write a value.

use std::{fmt, pin::pin};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use super::hot_key::Caller;
use crate::{
    Backoff, Body, DeleteOptions, Error, GetOptions, IntoKey, Json, Key, Metadata, Precondition, PutOptions,
    Result, Store, trim_counter, versioned::change_json,
};

/// An expected or a new value for [`Store::compare_and_swap`]: bytes, or [`ABSENT`](Value::ABSENT).
///
/// Text, bytes and an `Option` of either convert into it. `None` is the same as `ABSENT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value(Option<Bytes>);

impl Value {
    /// No value. As the expected value: the key must not exist. As the new value: the key is
    /// deleted.
    pub const ABSENT: Self = Self(None);
}

macro_rules! value_from {
    ($($text:ty),*) => {$(
        impl From<$text> for Value {
            fn from(bytes: $text) -> Self {
                Self(Some(Bytes::copy_from_slice(bytes.as_ref())))
            }
        }

        impl From<Option<$text>> for Value {
            fn from(bytes: Option<$text>) -> Self {
                bytes.map_or(Self::ABSENT, Into::into)
            }
        }
    )*};
    (owned: $($bytes:ty),*) => {$(
        impl From<$bytes> for Value {
            fn from(bytes: $bytes) -> Self {
                Self(Some(bytes.into()))
            }
        }

        impl From<Option<$bytes>> for Value {
            fn from(bytes: Option<$bytes>) -> Self {
                bytes.map_or(Self::ABSENT, Into::into)
            }
        }
    )*};
}

value_from!(&str, &String, &[u8], &Vec<u8>, &Bytes);
value_from!(owned: Bytes, String, Vec<u8>);

/// The decision of an update: what to do with the value that it read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<T = Bytes> {
    /// Leaves the value as it is. Nothing is written.
    Keep,
    /// Writes this value.
    Put(T),
    /// Deletes the value. Has no effect if the key does not exist.
    Delete,
}

impl<T> Change<T> {
    /// Converts the value of [`Put`](Change::Put).
    ///
    /// # Errors
    /// Returns the error of `convert`.
    pub fn try_map<U, E>(self, convert: impl FnOnce(T) -> Result<U, E>) -> Result<Change<U>, E> {
        Ok(match self {
            Self::Keep => Change::Keep,
            Self::Put(value) => Change::Put(convert(value)?),
            Self::Delete => Change::Delete,
        })
    }
}

impl Store {
    /// Replaces the value of a key with `new` if it is equal to `expected`.
    ///
    /// Returns `true` if the value was replaced, and `false` if the stored value differs from
    /// `expected`. [`Value::ABSENT`] stands for a missing key. The attributes of the value remain.
    /// It compares the [latest](crate::Get::latest) value, even where other reads can be old.
    ///
    /// ```
    /// # use leasehold_core::{Store, Value};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = Store::new(leasehold_memory::Memory::new());
    /// assert!(store.compare_and_swap("mode", Value::ABSENT, "fast").await?);
    /// assert!(store.compare_and_swap("mode", "fast", "safe").await?);
    /// assert!(!store.compare_and_swap("mode", "fast", Value::ABSENT).await?);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// - [`Conflict`](crate::ErrorKind::Conflict) if the key changed during each of the 100
    ///   attempts of the default [`Backoff`], although its value was equal to `expected` each time.
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) if `new` is `ABSENT` and the store has no
    ///   [`ConditionalDelete`](crate::Capability::ConditionalDelete), as R2 and most S3 servers.
    /// - The errors of [`get`](Store::get) and [`put`](Store::put). If
    ///   [`is_indeterminate`](Error::is_indeterminate) returns `true`, the value may have been
    ///   replaced.
    ///
    /// # Cost
    /// One read and one conditional write for each attempt.
    pub async fn compare_and_swap(
        &self,
        key: impl IntoKey + Send,
        expected: impl Into<Value> + Send,
        new: impl Into<Value> + Send,
    ) -> Result<bool> {
        let (Value(expected), Value(new)) = (expected.into(), new.into());
        let expected = expected.map(trim_counter);
        let mut is_expected = false;
        let mut replace = |current| {
            is_expected = current == expected;
            is_expected.then(|| new.clone().map_or(Change::Delete, Change::Put))
        };
        // A swap that fails then waits for no other call.
        self.run_update(key.into_written_key()?, true, &mut replace).await?;
        Ok(is_expected)
    }

    /// Reads the [latest](crate::Get::latest) value, passes it to `change`, and writes the result.
    ///
    /// If another writer changes the value in the meantime, the update starts again with the new
    /// value. So no write is lost. `change` may therefore run many times and should have no side
    /// effects. It receives `None` if the key does not exist.
    ///
    /// Returns the value that is stored after the update, or `None` if the key does not exist. The
    /// attributes of the value remain.
    ///
    /// ```
    /// # use leasehold_core::{Change, Store};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = Store::new(leasehold_memory::Memory::new());
    /// store.update("log", |current| {
    ///     let mut text = current.map(Vec::from).unwrap_or_default();
    ///     text.extend_from_slice(b"one more line\n");
    ///     Change::Put(text.into())
    /// }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// - [`Conflict`](crate::ErrorKind::Conflict) if the value changed during each of the 100
    ///   attempts of the default [`Backoff`].
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) after [`Change::Delete`] if the store has
    ///   no [`ConditionalDelete`](crate::Capability::ConditionalDelete), as R2 and most S3 servers.
    /// - The errors of [`get`](Store::get) and [`put`](Store::put). If
    ///   [`is_indeterminate`](Error::is_indeterminate) returns `true`, the change may have been
    ///   applied, and the update does not retry it.
    ///
    /// # Panics
    /// A panic in `change` reaches the caller. Nothing was written, and the store remains usable.
    ///
    /// # Cancel safety
    /// An update that was dropped is applied once or not at all. Another call applies `change`
    /// again.
    ///
    /// # Cost
    /// One read and one conditional write for each attempt. The updates of a key through this
    /// store, its clones and its namespaces take turns, so that they need one attempt. One that is
    /// not polled, or whose `change` still runs, delays the others by at most two seconds.
    pub async fn update(
        &self,
        key: impl IntoKey + Send,
        mut change: impl FnMut(Option<Bytes>) -> Change + Send,
    ) -> Result<Option<Bytes>> {
        self.run_update(key.into_written_key()?, false, &mut |current| Some(change(current))).await
    }

    /// Works like [`update`](Store::update), with a `change` that can fail with the caller's own
    /// error type.
    ///
    /// ```
    /// # use leasehold_core::{Change, Store};
    /// # #[derive(Debug)] enum BookingError { SoldOut, Storage(leasehold_core::Error) }
    /// # impl From<leasehold_core::Error> for BookingError {
    /// #     fn from(error: leasehold_core::Error) -> Self { Self::Storage(error) }
    /// # }
    /// # async fn book(store: Store) -> Result<(), BookingError> {
    /// store.try_update_json("seats", |seats: Option<u32>| match seats.unwrap_or(0) {
    ///     0 => Err(BookingError::SoldOut), // nothing is written
    ///     left => Ok(Change::Put(left - 1)),
    /// }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns the error of `change` without writing anything, or an error of
    /// [`update`](Store::update).
    pub async fn try_update<E: From<Error> + Send>(
        &self,
        key: impl IntoKey + Send,
        mut change: impl FnMut(Option<Bytes>) -> Result<Change, E> + Send,
    ) -> Result<Option<Bytes>, E> {
        let mut failure = None;
        let mut decide = |current| change(current).map_err(|error| failure = Some(error)).ok();
        let stored = self.run_update(key.into_written_key()?, false, &mut decide).await;
        failure.map_or(Ok(stored?), Err)
    }

    /// Works like [`update`](Store::update) for a value that is stored as JSON.
    ///
    /// Fields that `T` does not know stay in the objects that remain, so a rollback loses no data
    /// of a newer release. To drop a field, declare it with `#[serde(default, skip_serializing)]`.
    ///
    /// # Errors
    /// - [`Corrupt`](crate::ErrorKind::Corrupt) if the stored value is not JSON that fits `T`.
    /// - [`InvalidInput`](crate::ErrorKind::InvalidInput) if the place of an unknown field is
    ///   uncertain, as in a changed element of a list. Nothing is written then.
    /// - The errors of [`update`](Store::update).
    pub async fn update_json<T: Serialize + DeserializeOwned>(
        &self,
        key: impl IntoKey + Send,
        mut change: impl FnMut(Option<T>) -> Change<T> + Send,
    ) -> Result<Option<T>> {
        self.try_update_json(key, |current| Ok::<_, Error>(change(current))).await
    }

    /// Works like [`try_update`](Store::try_update) for a value that is stored as JSON.
    ///
    /// # Errors
    /// Returns the error of `change`, or one of [`update_json`](Store::update_json).
    pub async fn try_update_json<T: Serialize + DeserializeOwned, E: From<Error> + Send>(
        &self,
        key: impl IntoKey + Send,
        mut change: impl FnMut(Option<T>) -> Result<Change<T>, E> + Send,
    ) -> Result<Option<T>, E> {
        let key = key.into_written_key()?;
        let context = |error: Error| error.with_context("update", &key);
        let stored = self.try_update(&key, |current| change_json(current, &mut change, context)).await?;
        Ok(stored.as_deref().map(Json::from_bytes).transpose().map_err(context)?)
    }

    /// Starts an update whose steps the caller performs, for a `change` that must wait.
    #[doc(hidden)]
    pub fn start_update(&self, key: Key) -> Update<'_> {
        Update { caller: self.caller(&key), store: self, key, metadata: None, attempt: 0, reads_first: false }
    }

    /// Runs an update. `change` returns `None` to stop without a write.
    async fn run_update(
        &self,
        key: Key,
        reads_first: bool,
        change: &mut (dyn FnMut(Option<Bytes>) -> Option<Change> + Send),
    ) -> Result<Option<Bytes>> {
        let mut update = Update { reads_first, ..self.start_update(key) };
        loop {
            let current = update.read().await?;
            let new = match change(current.clone()) {
                None | Some(Change::Keep) => return Ok(current),
                Some(Change::Put(value)) => Some(value),
                Some(Change::Delete) => None,
            };
            if update.write(new.clone()).await? {
                return Ok(new);
            }
        }
    }

    async fn read(&self, key: &Key) -> Result<Stored> {
        match self.adapter().get(key, GetOptions::default().latest()).await?.found() {
            None => Ok((None, None)),
            Some(object) => {
                let metadata = object.metadata.clone();
                Ok((Some(trim_counter(object.bytes().await?)), Some(metadata)))
            }
        }
    }

    /// Replaces a value, and keeps the attributes that do not describe the old content.
    async fn replace(&self, key: &Key, current: Option<Metadata>, new: Option<Bytes>) -> Result<()> {
        let Some(bytes) = new else {
            let Some(Metadata { version, .. }) = current else { return Ok(()) };
            return self.adapter().delete(key, DeleteOptions::matching(version)).await;
        };
        let options = match current {
            None => Precondition::Absent.into(),
            Some(Metadata { version, attributes, .. }) => {
                PutOptions::from(Precondition::Matches(version)).attributes(attributes.for_new_content())
            }
        };
        self.adapter().put(key, Body::from(bytes), options).await.map(drop)
    }
}

/// A value with its metadata. Both are `None` if the key does not exist.
pub(super) type Stored = (Option<Bytes>, Option<Metadata>);

/// The attempts of one update. Each is a [`read`](Self::read) and a [`write`](Self::write).
#[must_use]
pub struct Update<'a> {
    store: &'a Store,
    key: Key,
    caller: Option<Caller>,
    /// That of the last read.
    metadata: Option<Metadata>,
    attempt: u32,
    /// Whether the call takes its turn only when it is about to write.
    reads_first: bool,
}

impl Update<'_> {
    /// Waits for the turn of this update, and returns the latest value.
    ///
    /// # Errors
    /// Those of [`Store::get`].
    pub async fn read(&mut self) -> Result<Option<Bytes>> {
        let (store, key) = (self.store, &self.key);
        // Each function that receives a future by value would hold a copy of it.
        let read = pin!(store.read(key));
        let stored = match self.caller.as_mut().filter(|_| !self.reads_first) {
            None => read.await,
            Some(caller) => {
                caller.place.take_turn(&*store.environment().clock).await;
                match caller.shared_result().filter(|_| self.attempt == 0) {
                    Some(result) => result.map_err(|error| error.with_context("update", key)),
                    None => caller.send(read, |result| Some(result.clone())).await,
                }
            }
        };
        let (value, metadata) = stored?;
        self.metadata = metadata;
        Ok(value)
    }

    /// Replaces the value of the last read, or deletes it. Returns `false` if it has changed since.
    ///
    /// # Errors
    /// Those of [`Store::update`].
    pub async fn write(&mut self, new: Option<Bytes>) -> Result<bool> {
        let (environment, backoff) = (self.store.environment(), Backoff::default());
        let write = pin!(self.store.replace(&self.key, self.metadata.take(), new));
        let reads_first = std::mem::take(&mut self.reads_first);
        let result = match &mut self.caller {
            None => write.await,
            Some(caller) => {
                if reads_first && caller.place.take_turn(&*environment.clock).await {
                    return Ok(false);
                }
                caller.check_earlier_write().map_err(|error| error.with_context("update", &self.key))?;
                caller.write(write).await
            }
        };
        match result {
            Err(error) if error.is_lost_race() => {}
            result => return result.map(|()| true),
        }
        let pause = pin!(backoff.wait(self.attempt, environment));
        match &self.caller {
            Some(caller) => caller.place.run(pause).await,
            None => pause.await,
        }
        self.attempt += 1;
        match self.attempt < backoff.max_attempts {
            true => Ok(false),
            false => Err(backoff.exhausted().with_context("update", &self.key)),
        }
    }
}

impl fmt::Debug for Update<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update").field("key", &self.key).finish_non_exhaustive()
    }
}
