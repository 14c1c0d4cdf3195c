//! The task that copies due keys in the background.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::{
    future::{Either, join, select},
    stream::{self, StreamExt},
};
use leasehold_core::{BoxFuture, Key, Result};
use parking_lot::Mutex;
use tokio::{
    runtime::{Handle, Id},
    task::{AbortHandle, JoinSet},
};

use super::due_keys::PAUSES;
use crate::{
    mirror::{calls::own_write::OwnWrite, replica::Replica, sync::options::MirrorOptions},
    scan::MAX_CONCURRENT_KEYS,
};

/// The time for which a flush leaves the due keys to the task of another runtime, which may be
/// idle.
const HEAD_START: Duration = Duration::from_secs(1);
/// The limit of the calls to one replica that continue after their write has returned.
const MAX_CONTINUED_CALLS: usize = 64;

/// A replica, and the task that keeps it up to date. The task ends when this is dropped.
#[derive(Debug)]
pub(crate) struct ReplicationTask {
    pub(crate) replica: Arc<Replica>,
    task: Mutex<Option<AbortOnDrop>>,
    continued: Mutex<JoinSet<()>>,
}

#[derive(Debug)]
struct AbortOnDrop(AbortHandle, Id);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl ReplicationTask {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        Self { replica, task: Mutex::default(), continued: Mutex::default() }
    }

    /// Waits until the task has tried the keys that are due. Returns `false` if the caller must
    /// copy them, because the task has ended or may not be running.
    ///
    /// A caller that copied them beside the task would send each value twice.
    pub(crate) async fn catch_up(&self) -> bool {
        let Replica { due, environment, .. } = &*self.replica;
        let runtime = self.task.lock().as_ref().filter(|task| !task.0.is_finished()).map(|task| task.1);
        let Some(runtime) = runtime else { return false };
        due.end_pauses(environment.clock.monotonic());
        let tried = async {
            for (key, _) in due.untried() {
                due.wait_until_tried(&key).await;
            }
        };
        if Handle::try_current().is_ok_and(|current| current.id() == runtime) {
            tried.await;
            return true;
        }
        matches!(select(pin!(tried), environment.clock.sleep(HEAD_START)).await, Either::Left(_))
    }

    /// Copies `key` soon. Without a runtime, the next sync copies it.
    pub(crate) fn copy_soon(&self, key: &Key, own_write: Option<OwnWrite>) {
        self.replica.add_due(key, own_write);
        self.start();
    }

    /// Lets a `call` that copies `key` continue in the background. The key is due until it ends.
    ///
    /// Dropping the call would close its connection, and the value would be sent twice.
    pub(crate) fn continue_copy(
        &self,
        key: &Key,
        own_write: Option<OwnWrite>,
        call: BoxFuture<'static, Result<()>>,
    ) {
        let mut continued = self.continued.lock();
        while continued.try_join_next().is_some() {}
        if continued.len() >= MAX_CONTINUED_CALLS || Handle::try_current().is_err() {
            return self.copy_soon(key, own_write);
        }
        let replica = self.replica.clone();
        let claim = replica.due.insert_claimed(key, own_write, replica.environment.clock.monotonic());
        continued.spawn(async move {
            let is_copied = call.await.is_ok();
            if let Some(claim) = claim {
                replica.due.finish(claim, is_copied, replica.environment.clock.monotonic());
            }
        });
        self.start();
    }

    /// Starts the task unless it is running.
    fn start(&self) {
        let mut task = self.task.lock();
        // The task also ends with its runtime.
        if task.as_ref().is_none_or(|task| task.0.is_finished())
            && let Ok(runtime) = Handle::try_current()
        {
            let copying =
                join(copy_due_keys(self.replica.clone()), copy_forgotten_keys(self.replica.clone()));
            *task = Some(AbortOnDrop(runtime.spawn(copying).abort_handle(), runtime.id()));
        }
    }
}

async fn copy_due_keys(replica: Arc<Replica>) {
    let due = stream::unfold(&replica, async |replica| {
        Some((replica.due.next(&*replica.environment.clock).await, replica))
    });
    due.for_each_concurrent(MAX_CONCURRENT_KEYS, |claim| replica.copy_due_key(claim)).await;
}

/// Runs a sync after more keys were due than are remembered. Until then, reads use the primary.
async fn copy_forgotten_keys(replica: Arc<Replica>) {
    loop {
        replica.due.wait_until_sync_is_needed().await;
        while replica.due.has_overflowed() {
            if let Err(error) =
                replica.clone().run_sync(MirrorOptions::default().keep_trash(), 0, 1, &Mutex::default()).await
            {
                tracing::warn!(%error, "a sync of a mirror has failed");
            }
            if replica.due.has_overflowed() {
                replica.environment.clock.sleep(PAUSES.max_backoff).await;
            }
        }
    }
}
