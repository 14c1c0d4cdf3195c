//! Lists the keys and values of a fenced store.

use std::future::{IntoFuture, ready};

use futures_util::{
    future::BoxFuture,
    stream::{self, BoxStream, StreamExt, TryStreamExt},
};
use leasehold_core::{Bytes, Key, Result};

use super::store::FencedStore;
use crate::{call::listed, request_limit::Access, task::detached};

/// The number of values that are read concurrently.
const MAX_READS: usize = 16;

/// A fenced list, created by [`FencedStore::list`].
///
/// Awaiting it returns all keys and values. [`stream`](FencedList::stream) returns them one by one.
#[must_use = "nothing is sent before .await or .stream()"]
#[derive(Debug)]
pub struct FencedList {
    store: FencedStore,
    prefix: String,
}

impl FencedStore {
    /// Lists the keys that start with `prefix` and have a value, with their values, in ascending
    /// byte order of the keys. Deleted values are skipped.
    ///
    /// Each value is read as by [`get`](FencedStore::get), so an older holder cannot change it
    /// afterwards.
    ///
    /// **Keys that do not exist are not protected.** An older holder can still create one. If that
    /// matters, keep a list of the keys in one record.
    ///
    /// # Errors
    /// As for [`get`](FencedStore::get). One value that was not written through a `FencedStore`
    /// fails the whole list.
    ///
    /// # Cancel safety
    /// As for [`get`](FencedStore::get).
    ///
    /// # Cost
    /// One list, and one read for each key, including deleted ones. The first access to a key under
    /// this fencing token costs one conditional put more. Awaiting the list keeps all values in
    /// memory, [`stream`](FencedList::stream) at most 16.
    ///
    /// # Examples
    ///
    /// ```
    /// # use leasehold_coordination::{Leases, Node};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let leases = Leases::connect(store.clone(), Node::new("node-1")?).await?;
    /// let lease = leases.acquire("jobs").await?;
    /// let jobs = lease.fenced(store.namespace("jobs")?);
    /// jobs.put("done/1", "sweep").await?;
    /// jobs.put("done/2", "paint").await?;
    /// jobs.delete("done/1").await?;
    /// let done = jobs.list("done/").await?;
    /// assert_eq!((done[0].0.as_str(), &done[0].1[..]), ("done/2", &b"paint"[..]));
    /// assert_eq!(done.len(), 1);
    /// # Ok(()) }
    /// ```
    pub fn list(&self, prefix: impl AsRef<str>) -> FencedList {
        FencedList { store: self.clone(), prefix: prefix.as_ref().to_owned() }
    }
}

impl FencedList {
    /// Returns the keys and values one by one.
    pub fn stream(self) -> BoxStream<'static, Result<(Key, Bytes)>> {
        let Self { store, prefix } = self;
        let limited = store.clone();
        let start = detached(Box::pin(async move {
            let (mut rest, permit) =
                (listed(&limited.store, &prefix).fuse(), limited.permit(Access::Read).await);
            let first = permit.send(rest.try_next()).await?;
            Ok(stream::iter(first.map(Ok)).chain(rest))
        }));
        stream::once(start)
            .try_flatten()
            .map(move |entry| {
                let store = store.clone();
                async move {
                    let key = entry?.key;
                    Ok(store.get(&key).await?.map(|value| (key, value)))
                }
            })
            .buffered(MAX_READS)
            .try_filter_map(|found| ready(Ok(found)))
            .boxed()
    }
}

impl IntoFuture for FencedList {
    type Output = Result<Vec<(Key, Bytes)>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.stream().try_collect())
    }
}
