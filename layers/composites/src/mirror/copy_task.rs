//! The task that copies due keys in the background.

use std::sync::Arc;

use futures_util::{
    future::join,
    stream::{self, StreamExt},
};
use leasehold_core::Key;
use parking_lot::Mutex;
use tokio::{runtime::Handle, task::AbortHandle};

use super::{copy::MirrorCopy, due_keys::PAUSES, options::MirrorOptions, own_write::OwnWrite};
use crate::pass::MAX_CONCURRENT_KEYS;

/// A replica, and the task that keeps it up to date. The task ends when this is dropped.
#[derive(Debug)]
pub(super) struct CopyTask {
    pub(super) copy: Arc<MirrorCopy>,
    task: Mutex<Option<AbortOnDrop>>,
}

#[derive(Debug)]
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl CopyTask {
    pub(super) fn new(copy: Arc<MirrorCopy>) -> Self {
        Self { copy, task: Mutex::default() }
    }

    /// Copies `key` soon. Without a runtime, the next sync copies it.
    pub(super) fn copy_soon(&self, key: &Key, own_write: Option<OwnWrite>) {
        self.copy.add_due(key, own_write);
        let mut task = self.task.lock();
        // The task also ends with its runtime.
        if task.as_ref().is_none_or(|task| task.0.is_finished())
            && let Ok(runtime) = Handle::try_current()
        {
            let copying = join(copy_due_keys(self.copy.clone()), copy_forgotten_keys(self.copy.clone()));
            *task = Some(AbortOnDrop(runtime.spawn(copying).abort_handle()));
        }
    }
}

async fn copy_due_keys(copy: Arc<MirrorCopy>) {
    let due = stream::unfold(&copy, async |copy| Some((copy.due.next(&*copy.environment.clock).await, copy)));
    due.for_each_concurrent(MAX_CONCURRENT_KEYS, |claim| copy.copy_due_key(claim)).await;
}

/// Runs a sync after more keys were due than are remembered. Until then, reads use the primary.
async fn copy_forgotten_keys(copy: Arc<MirrorCopy>) {
    loop {
        copy.due.wait_until_pass_is_needed().await;
        while copy.due.has_overflowed() {
            if let Err(error) =
                copy.clone().run_pass(MirrorOptions::default().keep_trash(), 0, &Mutex::default()).await
            {
                tracing::warn!(%error, "a sync of a mirror has failed");
            }
            if copy.due.has_overflowed() {
                copy.environment.clock.sleep(PAUSES.max_backoff).await;
            }
        }
    }
}
