//! Lists cells without an ownership.

use std::{fmt, future::ready, marker::PhantomData};

use futures_util::{
    future::BoxFuture,
    stream::{self, BoxStream, StreamExt, TryStreamExt},
};
use leasehold_core::{IntoKey, Key, Result, Store};
use serde::de::DeserializeOwned;

use super::draft::parse;
use crate::FencedStore;

/// The number of cells that are read concurrently.
const MAX_READS: usize = 64;

/// A list of cells, created by [`Cell::list`](super::Cell::list).
///
/// Awaiting it returns all names and values. [`stream`](Self::stream) returns them one by one.
#[must_use = "nothing is sent before .await or .stream()"]
pub struct CellList<T> {
    store: Store,
    prefix: String,
    start_after: Option<Result<Key>>,
    limit: usize,
    value: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned + Default + Send + 'static> CellList<T> {
    pub(super) fn new(store: Store, prefix: String) -> Self {
        Self { store, prefix, start_after: None, limit: usize::MAX, value: PhantomData }
    }

    /// Lists only the names that are greater than `name`, which does not have to exist.
    pub fn start_after(self, name: impl IntoKey) -> Self {
        Self { start_after: Some(name.into_key()), ..self }
    }

    /// Returns at most `limit` cells.
    ///
    /// For the next page, pass the last name to [`start_after`](Self::start_after). A page with
    /// fewer cells is the last one.
    pub fn limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// Returns the names and values one by one. It continues after the error of a damaged cell.
    pub fn stream(self) -> BoxStream<'static, Result<(Key, T)>> {
        let Self { store, prefix, start_after, limit, .. } = self;
        let entries = match start_after {
            None => store.list(prefix).stream(),
            Some(Ok(name)) => store.list(prefix).start_after(name).stream(),
            Some(Err(error)) => stream::once(ready(Err(error))).boxed(),
        };
        let reads = entries.map(move |entry| {
            let store = store.clone();
            async move {
                let name = entry?.key;
                let json = FencedStore::read_unfenced(&store, &name).await?.and_then(|record| record.value);
                let value = json.map(|json| parse(Some(&json))).transpose();
                let value = value.map_err(|error| error.with_context("list", &name).with_store(&store))?;
                Ok(value.map(|value| (name, value)))
            }
        });
        reads.buffered(limit.clamp(1, MAX_READS)).try_filter_map(|cell| ready(Ok(cell))).take(limit).boxed()
    }
}

impl<T: DeserializeOwned + Default + Send + 'static> IntoFuture for CellList<T> {
    type Output = Result<Vec<(Key, T)>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.stream().try_collect())
    }
}

impl<T> fmt::Debug for CellList<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CellList({:?} in {})", self.prefix, self.store)
    }
}
