//! Fenced writes of a value.

use std::future::IntoFuture;

use futures_util::future::BoxFuture;
use leasehold_core::{Body, Change, Error, IntoBody, IntoKey, Json, Key, Result};
use serde::Serialize;

use super::store::FencedStore;

/// A fenced write, created by [`FencedStore::put`].
///
/// # Errors
/// - As for [`FencedStore::get`].
/// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if the key has a value and the write is
///   [`if_absent`](FencedPut::if_absent). Also if too many separate handles of this holder write
///   the key at the same time.
/// - An error with [`is_indeterminate`](Error::is_indeterminate) if the lease ended before the
///   outcome was known.
///
/// # Cancel safety
/// If the future is dropped, the write may have been applied. After that, or after an indeterminate
/// error, it may still be applied until the key is written again, or used under a newer fencing
/// token.
///
/// # Cost
/// One conditional put. The first access to a key under this fencing token costs one read more.
#[must_use = "nothing is sent before .await"]
#[derive(Debug)]
pub struct FencedPut<'a> {
    store: &'a FencedStore,
    key: Result<Key>,
    body: Result<Body>,
    if_absent: bool,
}

impl FencedStore {
    /// Writes a value; see [`FencedPut`].
    ///
    /// If several tasks write the same key, they take turns, and the last write wins.
    ///
    /// # Examples
    ///
    /// ```
    /// # use leasehold_coordination::{Leases, Node};
    /// # use leasehold_core::Json;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let leases = Leases::connect(store.clone(), Node::new("node-1")?).await?;
    /// let lease = leases.acquire("users").await?;
    /// let users = lease.fenced(store.namespace("users")?);
    /// users.put_json("42", "ada").await?;
    /// assert!(users.put("42", Json("grace")).if_absent().await.is_err_and(|error| error.is_conflict()));
    /// assert_eq!(users.get_json::<String>("42").await?.as_deref(), Some("ada"));
    /// # Ok(()) }
    /// ```
    pub fn put(&self, key: impl IntoKey, value: impl IntoBody) -> FencedPut<'_> {
        let key = key.into_written_key().and_then(|key| self.checked(key));
        FencedPut { store: self, key, body: value.into_body(), if_absent: false }
    }

    /// Writes a value as JSON. It is short for `put(key, `[`Json`]`(value))`.
    pub fn put_json<T: Serialize + ?Sized>(&self, key: impl IntoKey, value: &T) -> FencedPut<'_> {
        self.put(key, Json(value))
    }
}

impl FencedPut<'_> {
    /// Writes only if the key has no value. A deleted value counts as none.
    ///
    /// This costs one read more.
    pub fn if_absent(mut self) -> Self {
        self.if_absent = true;
        self
    }
}

impl<'a> IntoFuture for FencedPut<'a> {
    type Output = Result<()>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { store, key, body, if_absent } = self;
            let key = key?;
            let value = async { body?.bytes().await };
            let value = value.await.map_err(|error| store.with_context(error, &key))?;
            if !if_absent {
                return store.write(&key, Some(&value)).await;
            }
            let mut exists = false;
            let create = &mut |current: Option<_>| {
                exists = current.is_some();
                if exists { Change::Keep } else { Change::Put(value.clone()) }
            };
            store.change(key.clone(), create).await?;
            if exists {
                let error = Error::conflict("the key already has a value; nothing was written");
                return Err(store.with_context(error, &key));
            }
            Ok(())
        })
    }
}
