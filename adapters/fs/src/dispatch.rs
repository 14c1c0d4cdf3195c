//! Runs the calls of a store with their permits on the blocking thread pool, or on the caller's
//! thread if they cannot block.

use std::sync::Arc;

use leasehold_core::{Key, Result};
use tokio::sync::oneshot;

use crate::{
    blocking::{runtime, task_error},
    error::WriteError,
    io_limits::IoPermit,
    locks::LockWait,
    store::{Fs, Inner},
};

impl Fs {
    /// Runs a read on the blocking thread pool.
    pub(crate) async fn run_read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Inner) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let permit = self.0.io_permits.read().await?;
        self.run(permit, work).await
    }

    /// Runs a write of `key` on the blocking thread pool. `needs_lock` says whether it locks the
    /// key.
    pub(crate) async fn run_write<T: Send + 'static>(
        &self,
        key: &Key,
        needs_lock: bool,
        work: impl FnOnce(&Inner, &LockWait) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let Inner { io_permits, locks, environment, .. } = &*self.0;
        let permit = if needs_lock {
            io_permits.locked_write(locks, key, &*environment.clock).await?
        } else {
            io_permits.write(key).await?
        };
        // Dropped together with this future.
        let caller = Arc::new(());
        let wait = LockWait::WhileAwaited(Arc::downgrade(&caller));
        self.run(permit, move |inner| work(inner, &wait)).await
    }

    /// Runs a write of a small value of `key`. `needs_lock` says whether it locks the key.
    ///
    /// On an in-memory filesystem the write runs on the caller's thread, because it cannot wait for
    /// a device. If another writer holds the lock, it runs again on the blocking thread pool and
    /// waits there.
    pub(crate) async fn run_small_write<T: Send + 'static>(
        &self,
        key: &Key,
        needs_lock: bool,
        work: impl Fn(&Inner, &LockWait) -> Result<T, WriteError> + Send + 'static,
    ) -> Result<T> {
        if self.0.root.in_memory {
            match work(&self.0, &LockWait::NoWait) {
                Err(WriteError::WouldBlock) => {}
                result => return Ok(result?),
            }
        }
        self.run_write(key, needs_lock, move |inner, wait| Ok(work(inner, wait)?)).await
    }

    /// Runs a write of many values on the blocking thread pool.
    pub(crate) async fn run_bulk_write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Inner) -> T + Send + 'static,
    ) -> Result<T> {
        let permit = self.0.io_permits.bulk_write().await?;
        self.run(permit, |inner| Ok(work(inner))).await
    }

    async fn run<T: Send + 'static>(
        &self,
        permit: IoPermit,
        work: impl FnOnce(&Inner) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let inner = self.0.clone();
        let (reply, response) = oneshot::channel();
        let task = runtime()?.spawn_blocking(move || {
            // The work continues if the caller drops its future, so the permit must stay with the
            // work.
            let _permit = permit;
            let result = work(&inner);
            let obsolete_files = inner.obsolete_files.take();
            // The store must be closed as soon as the caller drops its last handle.
            drop(inner);
            // Fails if the caller has dropped its future.
            let _ = reply.send(result);
            drop(obsolete_files);
        });
        match response.await {
            Ok(result) => result,
            Err(_) => Err(task_error(&task.await.expect_err("a task that completes has replied"))),
        }
    }
}
