//! Changes that depend on the current value, and values stored as JSON.

use leasehold_core::{Bytes, Change, Error, IntoKey, Json, Key, Result, apply_delta, versioned::change_json};
use serde::{Serialize, de::DeserializeOwned};

use super::store::{FencedStore, MAX_ATTEMPTS};

impl FencedStore {
    /// Reads a value, passes it to `change`, and writes the result. Starts over if the value has
    /// changed meanwhile.
    ///
    /// `change` receives `None` if the key has no value. It may be called many times, so it should
    /// have no side effects. Returns the value that is stored afterwards, or `None` if there is
    /// none.
    ///
    /// # Errors
    /// As for [`put`](FencedStore::put).
    ///
    /// # Cancel safety
    /// As for [`put`](FencedStore::put).
    ///
    /// # Cost
    /// One read and one conditional put. [`Change::Keep`] costs no put if the key carries this
    /// fencing token already.
    pub async fn update(
        &self,
        key: impl IntoKey + Send,
        mut change: impl FnMut(Option<Bytes>) -> Change + Send,
    ) -> Result<Option<Bytes>> {
        self.change(self.checked(key)?, &mut change).await
    }

    /// Works like [`update`](FencedStore::update), but `change` can fail.
    ///
    /// # Errors
    /// The error of `change`. The value is unchanged then. Otherwise as for
    /// [`put`](FencedStore::put).
    ///
    /// # Cancel safety
    /// As for [`put`](FencedStore::put).
    ///
    /// # Cost
    /// As for [`update`](FencedStore::update).
    pub async fn try_update<E: From<Error> + Send>(
        &self,
        key: impl IntoKey + Send,
        mut change: impl FnMut(Option<Bytes>) -> Result<Change, E> + Send,
    ) -> Result<Option<Bytes>, E> {
        let mut failure = None;
        let decide = &mut |value| {
            let decided = change(value);
            failure = None;
            // The value is kept, which also seals the key. The error depends on the value, so no
            // older holder may change it afterwards.
            decided.unwrap_or_else(|error| {
                failure = Some(error);
                Change::Keep
            })
        };
        let stored = self.change(self.checked(key)?, decide).await?;
        failure.map_or(Ok(stored), Err)
    }

    /// Works like [`try_update`](FencedStore::try_update), but `change` can wait.
    ///
    /// The other writers of the key wait for it for up to two seconds.
    ///
    /// # Errors
    /// As for [`try_update`](FencedStore::try_update).
    pub async fn try_update_async<E: From<Error>, F: Future<Output = Result<Change, E>>>(
        &self,
        key: impl IntoKey,
        mut change: impl FnMut(Option<Bytes>) -> F,
    ) -> Result<Option<Bytes>, E> {
        let key = self.checked(key)?;
        let mut place = self.queues.enter(Key::from_stored(self.path(&key))?);
        place.take_turn(self.clock()).await;
        for _ in 0..MAX_ATTEMPTS {
            let current = place.run(self.read_current(&key)).await?;
            let (change, failure) = match change(current.value.clone()).await {
                Ok(change) => (change, None),
                Err(error) => (Change::Keep, Some(error)),
            };
            match place.run(self.commit_change(&key, current, change)).await {
                Err(error) if error.is_lost_race() => {}
                stored => return failure.map_or(Ok(stored?), Err),
            }
        }
        Err(self.too_many_conflicts(&key).into())
    }

    /// Works like [`update`](FencedStore::update) for a value that is stored as JSON.
    ///
    /// It keeps the fields that `T` does not know, as
    /// [`Store::update_json`](leasehold_core::Store::update_json) does.
    ///
    /// # Errors
    /// Those of [`update`](FencedStore::update), and of `Store::update_json`.
    ///
    /// # Cancel safety
    /// As for [`put`](FencedStore::put).
    ///
    /// # Cost
    /// As for [`update`](FencedStore::update).
    ///
    /// # Examples
    ///
    /// ```
    /// # use leasehold_coordination::{Leases, Node};
    /// # use leasehold_core::Change;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let leases = Leases::connect(store.clone(), Node::new("node-1")?).await?;
    /// let lease = leases.acquire("jobs").await?;
    /// let jobs = lease.fenced(store.namespace("jobs")?);
    /// let next = |last: Option<u32>| Change::Put(last.unwrap_or(0) + 1);
    /// assert_eq!(jobs.update_json("last", next).await?, Some(1));
    /// # Ok(()) }
    /// ```
    pub async fn update_json<T: Serialize + DeserializeOwned>(
        &self,
        key: impl IntoKey + Send,
        mut change: impl FnMut(Option<T>) -> Change<T> + Send,
    ) -> Result<Option<T>> {
        self.try_update_json(key, |value| Ok::<_, Error>(change(value))).await
    }

    /// Works like [`try_update`](FencedStore::try_update) for a value that is stored as JSON.
    ///
    /// # Errors
    /// As for [`try_update`](FencedStore::try_update) and
    /// [`update_json`](FencedStore::update_json).
    ///
    /// # Cancel safety
    /// As for [`put`](FencedStore::put).
    ///
    /// # Cost
    /// As for [`update`](FencedStore::update).
    pub async fn try_update_json<T: Serialize + DeserializeOwned, E: From<Error> + Send>(
        &self,
        key: impl IntoKey + Send,
        mut change: impl FnMut(Option<T>) -> Result<Change<T>, E> + Send,
    ) -> Result<Option<T>, E> {
        let key = key.into_written_key()?;
        let context = |error| self.with_context(error, &key);
        let stored = self.try_update(&key, |value| change_json(value, &mut change, context)).await?;
        Ok(stored.as_deref().map(Json::from_bytes).transpose().map_err(context)?)
    }

    /// Adds `delta` to a counter and returns the sum. A key without a value counts as 0.
    ///
    /// The counter is a decimal integer in text, which [`get_json`](FencedStore::get_json) reads.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the value is not an integer, or
    /// if the sum does not fit into 64 bits. The value is unchanged then. Otherwise as for
    /// [`put`](FencedStore::put).
    ///
    /// # Cancel safety
    /// As for [`put`](FencedStore::put).
    ///
    /// # Cost
    /// As for [`update`](FencedStore::update).
    pub async fn increment(&self, key: impl IntoKey + Send, delta: i64) -> Result<i64> {
        let key = key.into_written_key()?;
        let mut sum = 0;
        let add = |value: Option<Bytes>| -> Result<Change> {
            sum = apply_delta(value.as_deref(), delta).map_err(|error| self.with_context(error, &key))?;
            Ok(Change::Put(sum.to_string().into()))
        };
        self.try_update(&key, add).await?;
        Ok(sum)
    }

    /// Reads a value that is stored as JSON. Returns `None` if the key has no value.
    ///
    /// Write such a value with `put(key, `[`Json`]`(value))`.
    ///
    /// # Errors
    /// As for [`get`](FencedStore::get). [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the
    /// value cannot be parsed as `T`.
    ///
    /// # Cancel safety
    /// As for [`get`](FencedStore::get).
    ///
    /// # Cost
    /// As for [`get`](FencedStore::get).
    pub async fn get_json<T: DeserializeOwned>(&self, key: impl IntoKey + Send) -> Result<Option<T>> {
        let key = key.into_key()?;
        let value = self.get(&key).await?;
        value
            .map(|value| Json::from_bytes(&value))
            .transpose()
            .map_err(|error| self.with_context(error, &key))
    }
}
