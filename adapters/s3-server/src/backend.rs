//! The state that all S3 operations share.

use std::{sync::Arc, time::Duration};

use leasehold_core::{Capability, Store};
use parking_lot::Mutex;
use s3s::{S3Error, S3Result, s3_error};
use tokio::{sync::oneshot, task::JoinSet};

use crate::storage::{buckets::Buckets, uploads::Uploads};

/// The shortest time between two searches for expired uploads.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(3_600);

/// The store, its buckets and multipart uploads, and tasks that run without a client.
pub(crate) struct Backend {
    pub(crate) store: Store,
    pub(crate) buckets: Arc<Buckets>,
    pub(crate) uploads: Arc<Uploads>,
    /// Tasks that continue if their client disconnects. They are aborted when the backend is
    /// dropped.
    background_tasks: Mutex<JoinSet<()>>,
    pub(crate) max_value_bytes: u64,
    /// The size of the largest set of attributes, or `None` if the store does not support them.
    pub(crate) max_attributes_bytes: Option<usize>,
    pub(crate) supports_conditional_put: bool,
    pub(crate) region: Option<String>,
    /// The age at which uploads that were not completed are aborted.
    max_upload_age: Duration,
    /// The time of the last search for such uploads, on the monotonic clock.
    last_expiry: Mutex<Option<Duration>>,
}

impl Backend {
    pub(crate) fn new(
        store: Store,
        min_part_bytes: u64,
        region: Option<String>,
        max_upload_age: Duration,
    ) -> Self {
        let capabilities = store.capabilities();
        let supports_attributes = capabilities.supports(Capability::Attributes);
        let max_attributes_bytes = supports_attributes.then(|| capabilities.limits().max_attributes_bytes);
        Self {
            buckets: Arc::new(Buckets::new(store.clone())),
            uploads: Arc::new(Uploads::new(store.clone(), min_part_bytes, max_attributes_bytes)),
            background_tasks: Mutex::default(),
            max_value_bytes: capabilities.limits().max_value_bytes,
            max_attributes_bytes,
            supports_conditional_put: capabilities.supports(Capability::ConditionalPut),
            store,
            region,
            max_upload_age,
            last_expiry: Mutex::default(),
        }
    }

    /// Aborts old uploads in the background, unless this was done within [`EXPIRY_INTERVAL`].
    pub(crate) fn expire_uploads(&self) {
        let now = self.store.environment().clock.monotonic();
        let mut last_expiry = self.last_expiry.lock();
        if last_expiry.is_none_or(|last| now.saturating_sub(last) >= EXPIRY_INTERVAL) {
            *last_expiry = Some(now);
            let (uploads, max_age) = (Arc::clone(&self.uploads), self.max_upload_age);
            // An error is not reported. The next attempt follows after the interval.
            drop(self.spawn(async move { uploads.abort_expired(max_age).await }));
        }
    }

    /// Takes all background tasks, so that the caller can wait for them.
    pub(crate) fn take_background_tasks(&self) -> JoinSet<()> {
        std::mem::take(&mut *self.background_tasks.lock())
    }

    /// Runs `task` to completion, even if the client disconnects, and returns its result.
    ///
    /// `task` must not own the backend. Otherwise the two keep each other alive.
    pub(crate) async fn run_to_completion<T: Send + 'static>(
        &self,
        task: impl Future<Output = S3Result<T>> + Send + 'static,
    ) -> S3Result<T> {
        self.spawn(task).await.unwrap_or_else(|_| Err(aborted_by_shutdown()))
    }

    /// Starts `task` in the background. The receiver returns its result, or an error if it was
    /// aborted.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        let mut tasks = self.background_tasks.lock();
        // Removes finished tasks, which would otherwise accumulate.
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            // Sending fails if the client has disconnected.
            let _ = sender.send(task.await);
        });
        receiver
    }
}

/// Returns the error for a background task that was aborted because the server stopped.
pub(crate) fn aborted_by_shutdown() -> S3Error {
    s3_error!(InternalError, "the server is shutting down; the outcome of the request is unknown")
}
