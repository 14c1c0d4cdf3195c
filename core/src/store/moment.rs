//! Read-only views that show a whole store as it was at one moment.

use std::{fmt, sync::Arc};

use async_trait::async_trait;

use crate::{
    Body, BoxFuture, DeleteOptions, Error, ErrorKind, Key, Middleware, PutOptions, Result, StorageAdapter,
    Store, Version,
};

/// Opens a new view. The box keeps each clone of a store small.
pub(super) type OpenMoment = Arc<Box<dyn Fn() -> BoxFuture<'static, Result<Store>> + Send + Sync>>;

impl Store {
    /// Returns a view that shows all keys as they are at its first read. Writers continue.
    ///
    /// Returns `None` unless the store [has moments](Self::has_moments). The view refuses writes
    /// with [`PermissionDenied`](ErrorKind::PermissionDenied). If the server gives the moment up,
    /// as etcd does in a compaction, all further reads fail.
    ///
    /// # Errors
    /// The error of the store.
    ///
    /// # Cost
    /// The store keeps all replaced values until the view is dropped.
    pub async fn at_one_moment(&self) -> Result<Option<Self>> {
        let Some(open) = &self.open_moment else { return Ok(None) };
        Ok(Some(open().await?.with_environment(self.environment.clone())))
    }

    /// Returns `true` if the store can be read [at one moment](Self::at_one_moment).
    ///
    /// That holds for SQLite, PostgreSQL and etcd if they are opened by URL or stack file, also in
    /// a namespace. [`layer`](Self::layer) ends it, and [`wrap`](Self::wrap) keeps it.
    pub fn has_moments(&self) -> bool {
        self.open_moment.is_some()
    }

    /// Sets the function that opens the view of [`at_one_moment`](Self::at_one_moment).
    ///
    /// The view receives only calls of `head`, `get` and `list`. It must fail rather than show
    /// another moment.
    #[must_use]
    pub fn with_moments<F>(self, open: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Self>> + Send + 'static,
    {
        self.map_moments(Arc::new(Box::new(move || Box::pin(open()))), |view| {
            view.layer(NoWrites.into_layer())
        })
    }

    /// Uses the views of `inner`, which has the same keys and values, as the store below a cache.
    #[must_use]
    pub fn with_moments_of(self, inner: &Self) -> Self {
        Self { open_moment: inner.open_moment.clone(), ..self }
    }

    /// Lets `add_layers` change this store, and each of its [views](Self::at_one_moment).
    #[must_use]
    pub fn wrap(mut self, add_layers: impl Fn(Self) -> Self + Clone + Send + Sync + 'static) -> Self {
        match self.open_moment.take() {
            Some(open) => add_layers(self).map_moments(open, add_layers),
            None => add_layers(self),
        }
    }

    fn map_moments(
        self,
        open: OpenMoment,
        map: impl Fn(Self) -> Self + Clone + Send + Sync + 'static,
    ) -> Self {
        let open = move || -> BoxFuture<'static, _> {
            let (view, map) = (open(), map.clone());
            Box::pin(async move { view.await.map(map) })
        };
        Self { open_moment: Some(Arc::new(Box::new(open))), ..self }
    }
}

/// Refuses writes. As a middleware, it also turns batches into single reads.
struct NoWrites;

#[async_trait]
impl Middleware for NoWrites {
    async fn put(&self, inner: &dyn StorageAdapter, _: &Key, _: Body, _: PutOptions) -> Result<Version> {
        Err(refuse(inner))
    }

    async fn delete(&self, inner: &dyn StorageAdapter, _: &Key, _: DeleteOptions) -> Result<()> {
        Err(refuse(inner))
    }
}

fn refuse(store: impl fmt::Display) -> Error {
    let message = "a view of one moment is read-only; write through the store itself";
    Error::new(ErrorKind::PermissionDenied, message).with_store(&store)
}
