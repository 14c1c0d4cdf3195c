//! Lets a process wait for the aborts of its dropped uploads before it exits.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use crate::{Clock, SystemClock};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

static PENDING: AtomicUsize = AtomicUsize::new(0);

/// A guard that a task holds while it aborts an upload.
#[derive(Debug)]
pub struct PendingAbort(());

impl PendingAbort {
    /// Makes [`aborts_sent`] wait until the guard is dropped.
    pub fn start() -> Self {
        PENDING.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for PendingAbort {
    fn drop(&mut self) {
        PENDING.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Waits until no task of this process aborts an upload.
pub async fn aborts_sent() {
    while PENDING.load(Ordering::Relaxed) > 0 {
        SystemClock.sleep(POLL_INTERVAL).await;
    }
}
