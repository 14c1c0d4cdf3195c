//! [`Transaction`]: the reads and writes of one attempt of a transaction.

mod access_set;

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

pub(crate) use access_set::{AccessSet, Conditions, ReadValue};
use access_set::{Index, MAX_BYTES, too_large};

use crate::{Error, IntoBody, IntoKey, Json, Object, Result, Store};

/// The reads and writes of one attempt of [`Store::transaction`]. Clones share the attempt.
///
/// A key is read from the store only once. Later reads return the same value, or the one that the
/// transaction has written. Writes stay in memory until the commit.
///
/// # Errors
/// Each method returns [`InvalidInput`](crate::ErrorKind::InvalidInput) in these cases:
///
/// - The key is not valid, or Leasehold keeps its own state in it.
/// - The transaction would exceed 100 keys or 4 MiB.
/// - The closure that received the transaction has returned.
///
/// If a read or a write fails, the transaction does not commit, even if the closure ignores the
/// error.
#[derive(Clone)]
pub struct Transaction {
    shared: Arc<Shared>,
}

struct Shared {
    store: Store,
    /// `None` after the attempt has ended.
    attempt: Mutex<Option<Attempt>>,
}

#[derive(Default)]
pub(crate) struct Attempt {
    pub(crate) accesses: AccessSet,
    /// The first error of a read or a write.
    pub(crate) failure: Option<Error>,
}

impl Transaction {
    /// Reads a value. Returns `None` if the key does not exist.
    ///
    /// # Errors
    /// The errors of [`Transaction`] and of [`Store::get`].
    pub async fn get(&self, key: impl IntoKey + Send) -> Result<Option<Bytes>> {
        Ok(self.get_many([key]).await?.pop().flatten())
    }

    /// Reads several values at once, and returns them in the given order.
    ///
    /// # Errors
    /// As for [`get`](Self::get).
    pub async fn get_many<K: IntoKey>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>> {
        let indexes = keys.into_iter().map(|key| self.add(key)).collect::<Result<Vec<_>>>()?;
        let (unknown, keys) = self.access(|accesses| Ok(accesses.unknown(&indexes)))?;
        let objects = match &keys[..] {
            [] => Vec::new(),
            // In a database, a batch costs more than a single read.
            [key] => vec![self.shared.store.get(key).await],
            _ => self.shared.store.get_many(keys).await,
        };
        for (index, object) in unknown.into_iter().zip(objects) {
            let value = receive(object).await;
            self.access(|accesses| accesses.record_read(index, value))?;
        }
        self.access(|accesses| Ok(indexes.iter().map(|index| accesses.value(*index)).collect()))
    }

    /// Reads a value that is stored as JSON. Returns `None` if the key does not exist.
    ///
    /// # Errors
    /// Returns [`Corrupt`](crate::ErrorKind::Corrupt) if the value is not JSON that fits `T`. The
    /// transaction can still commit then. Otherwise as for [`get`](Self::get).
    pub async fn get_json<T: DeserializeOwned>(&self, key: impl IntoKey + Send) -> Result<Option<T>> {
        let key = key.into_key();
        let key = self.access(|_| key)?;
        let value = self.get(&key).await?.map(|bytes| Json::from_bytes(&bytes)).transpose();
        value.map_err(|error| error.with_context("transaction", &key))
    }

    /// Writes a value at the commit.
    ///
    /// If the transaction has read the value before, it keeps its attributes, except for
    /// [those of the old content](crate::Attributes::for_new_content). A fenced value can only be
    /// changed by the transaction of its fenced store.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if `value` is a stream or cannot be
    /// serialized, and the errors of [`Transaction`].
    pub fn put(&self, key: impl IntoKey, value: impl IntoBody) -> Result<()> {
        let is_stream = |_| Error::invalid_input("a transaction cannot write a stream; pass its bytes");
        let bytes = value.into_body().and_then(|body| body.try_into_bytes().map_err(is_stream));
        self.write(key, bytes.map(Some))
    }

    /// Writes a value as JSON at the commit.
    ///
    /// # Errors
    /// As for [`put`](Self::put).
    pub fn put_json<T: Serialize + ?Sized>(&self, key: impl IntoKey, value: &T) -> Result<()> {
        self.put(key, Json(value))
    }

    /// Deletes a value at the commit. The key does not have to exist.
    ///
    /// # Errors
    /// The errors of [`Transaction`].
    pub fn delete(&self, key: impl IntoKey) -> Result<()> {
        self.write(key, Ok(None))
    }

    pub(crate) fn begin(store: &Store) -> Self {
        Self {
            shared: Arc::new(Shared { store: store.clone(), attempt: Mutex::new(Some(Attempt::default())) }),
        }
    }

    /// Ends the attempt, also for all clones.
    pub(crate) fn end(self) -> Attempt {
        self.attempt().take().expect("only the creator ends an attempt")
    }

    fn add(&self, key: impl IntoKey) -> Result<Index> {
        let key = key.into_key();
        self.access(|accesses| accesses.add(key?))
    }

    fn write(&self, key: impl IntoKey, value: Result<Option<Bytes>>) -> Result<()> {
        let key = key.into_key();
        self.access(|accesses| accesses.add(key?).and_then(|index| accesses.record_write(index, value)))
    }

    /// Calls `step`, and remembers its error.
    fn access<T>(&self, step: impl FnOnce(&mut AccessSet) -> Result<T>) -> Result<T> {
        let mut attempt = self.attempt();
        let Some(Attempt { accesses, failure }) = &mut *attempt else {
            return Err(Error::invalid_input("the transaction has ended; use it only inside its closure"));
        };
        step(accesses).inspect_err(|error| {
            failure.get_or_insert_with(|| error.clone());
        })
    }

    fn attempt(&self) -> MutexGuard<'_, Option<Attempt>> {
        self.shared.attempt.lock().expect("no code of the caller runs under the lock")
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transaction({})", self.shared.store)
    }
}

/// Reads the content of a value, unless it is too large for a transaction.
async fn receive(object: Result<Option<Object>>) -> Result<Option<ReadValue>> {
    let Some(Object { metadata, body, .. }) = object? else { return Ok(None) };
    if metadata.size > MAX_BYTES as u64 {
        return Err(too_large());
    }
    Ok(Some(ReadValue { metadata, bytes: crate::trim_counter(body.receive(MAX_BYTES as u64).await?) }))
}
