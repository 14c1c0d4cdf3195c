//! [`Syncs`]: measures how long the disk needs to store the log, also while it is stalled.

use std::{
    collections::BTreeSet,
    convert::Infallible,
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use leasehold_core::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The largest number of unfinished syncs.
///
/// The queue of `raft-log` has 1,024 places. A caller that finds it full blocks its thread with the
/// lock of the log, and the member could not report its status any more.
pub(super) const MAX_SYNCS: usize = 512;
/// The time between two checks for a stalled disk.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The unfinished syncs of a log. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct Syncs(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The start and the number of each.
    running: Mutex<BTreeSet<(Duration, u64)>>,
    next_number: AtomicU64,
    permits: Arc<Semaphore>,
    /// The time after which a sync causes a warning, and the sender whose end stops the thread.
    warnings: OnceLock<(Duration, mpsc::Sender<Infallible>)>,
}

/// An unfinished sync.
pub(super) struct SyncTimer {
    syncs: Syncs,
    key: (Duration, u64),
    _permit: OwnedSemaphorePermit,
}

impl Syncs {
    pub(super) fn new() -> Self {
        Self(Arc::new(Inner {
            running: Mutex::default(),
            next_number: AtomicU64::new(0),
            permits: Arc::new(Semaphore::new(MAX_SYNCS)),
            warnings: OnceLock::new(),
        }))
    }

    /// Logs a warning for each sync that takes at least `time`, and each second while it lasts.
    ///
    /// This has a thread of its own, because a stalled disk can block those of the runtime.
    pub(super) fn warn_after(&self, time: Duration) -> io::Result<()> {
        let (sender, stopped) = mpsc::channel();
        // After an earlier call, the new thread ends at once.
        _ = self.0.warnings.set((time, sender));
        let (syncs, subscriber) = (Arc::downgrade(&self.0), tracing::dispatcher::get_default(Clone::clone));
        let check = move || {
            while stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let stalled = syncs.upgrade().map_or(Duration::ZERO, |syncs| Self(syncs).stalled());
                if stalled >= time.max(CHECK_INTERVAL) {
                    let seconds = stalled.as_secs();
                    tracing::warn!(
                        seconds,
                        "the disk is stalled and stores no writes; check it, or stop this member"
                    );
                }
            }
        };
        let builder = thread::Builder::new().name("leasehold-syncs".to_owned());
        builder.spawn(move || tracing::dispatcher::with_default(&subscriber, check)).map(drop)
    }

    /// Starts the timer of a sync. Waits while too many are unfinished.
    pub(super) async fn start(&self) -> SyncTimer {
        let permit = self.0.permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        let key = (SystemClock.monotonic(), self.0.next_number.fetch_add(1, Ordering::Relaxed));
        self.0.running.lock().insert(key);
        SyncTimer { syncs: self.clone(), key, _permit: permit }
    }

    /// Returns the age of the oldest unfinished sync, or zero if there is none.
    pub(super) fn stalled(&self) -> Duration {
        let oldest = self.0.running.lock().first().copied();
        oldest.map_or(Duration::ZERO, |(started, _)| SystemClock.monotonic().saturating_sub(started))
    }
}

impl SyncTimer {
    /// Reports that appended entries are on disk.
    pub(super) fn finish(self) {
        let time = SystemClock.monotonic().saturating_sub(self.key.0);
        leasehold_core::metric!(Histogram, "leasehold_group_sync_duration_seconds").record(time);
        if self.syncs.0.warnings.get().is_some_and(|(slow_sync, _)| time >= *slow_sync) {
            let milliseconds = time.as_millis() as u64;
            tracing::warn!(milliseconds, "the disk is slow and delays writes; check its load");
        }
    }
}

impl Drop for SyncTimer {
    fn drop(&mut self) {
        self.syncs.0.running.lock().remove(&self.key);
    }
}
