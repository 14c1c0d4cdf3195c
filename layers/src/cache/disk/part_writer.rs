//! Writes parts in the background, so that no read waits for a write to the disk.

use std::{sync::Arc, time::Duration};

use futures_util::future::{AbortHandle, FutureExt, abortable, join};
use leasehold_core::{Bytes, Clock};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    task::unconstrained,
};

use super::{part::PartId, part_index::disk_usage, part_store::PartStore};
use crate::shared_tasks::SharedTasks;

/// The smallest amount of memory that is counted for a part that waits to be written.
const PENDING_UNIT_BYTES: usize = 64 << 10;
/// Limits the memory of all waiting parts to 16 MiB.
const MAX_PENDING_UNITS: usize = (16 << 20) / PENDING_UNIT_BYTES;
/// How long nothing is written after parts could not be listed or deleted.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(60);
/// The time after which a cache that has shrunk on a full disk grows again. It doubles while the
/// disk stays too small.
const MIN_GROWTH_DELAY: Duration = Duration::from_secs(1);
const MAX_GROWTH_DELAY: Duration = Duration::from_secs(3600);

/// The parts of all stores of a cache that wait to be written, and the tasks that write them.
#[derive(Clone, Debug)]
pub(super) struct PendingParts {
    permits: Arc<Semaphore>,
    tasks: Arc<SharedTasks>,
}

impl PendingParts {
    pub(super) fn new() -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_PENDING_UNITS)), tasks: Arc::default() }
    }

    /// Waits until no part is pending.
    pub(super) async fn written(&self) {
        let adopt = async {
            if let Ok(runtime) = Handle::try_current() {
                self.tasks.adopt(&runtime);
            }
        };
        // The first poll takes all free permits. So each part for which it waits has a task
        // already.
        drop(join(unconstrained(self.permits.acquire_many(MAX_PENDING_UNITS as u32)), adopt).await);
    }
}

/// Sends parts to a task that writes them one after another. Dropping it stops the task.
pub(super) struct PartWriter {
    settings: WriterSettings,
    pending: PendingParts,
    task: Mutex<Option<WriterTask>>,
}

#[derive(Clone)]
struct WriterSettings {
    parts: Arc<PartStore>,
    capacity: u64,
    clock: Arc<dyn Clock>,
}

struct WriterTask {
    jobs: mpsc::UnboundedSender<Job>,
    abort: AbortHandle,
}

impl Drop for WriterTask {
    fn drop(&mut self) {
        self.abort.abort();
    }
}

struct Job {
    part: PartId,
    /// The content to write, or `None` to delete the part.
    bytes: Option<Bytes>,
    _permit: OwnedSemaphorePermit,
}

impl PartWriter {
    pub(super) fn new(
        parts: Arc<PartStore>,
        capacity: u64,
        pending: PendingParts,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let settings = WriterSettings { parts, capacity, clock };
        Self { settings, pending, task: Mutex::default() }
    }

    /// Writes a part soon. Does nothing if the disk is so slow that too many parts are waiting.
    pub(super) fn write(&self, part: PartId, bytes: Bytes) {
        self.submit(part, Some(bytes));
    }

    /// Deletes a part soon. Does nothing if too many parts are waiting.
    pub(super) fn delete(&self, part: PartId) {
        self.submit(part, None);
    }

    fn submit(&self, part: PartId, bytes: Option<Bytes>) {
        let units = bytes.as_ref().map_or(0, Bytes::len).div_ceil(PENDING_UNIT_BYTES).max(1);
        let Ok(runtime) = Handle::try_current() else { return };
        self.pending.tasks.adopt(&runtime);
        let mut task = self.task.lock();
        // The task also ends with its runtimes.
        if task.as_ref().is_none_or(|task| task.jobs.is_closed()) {
            *task = Some(self.start(&runtime));
        }
        if let Some(task) = &*task
            && let Ok(permit) = self.pending.permits.clone().try_acquire_many_owned(units as u32)
        {
            let _ = task.jobs.send(Job { part, bytes, _permit: permit });
        }
    }

    fn start(&self, runtime: &Handle) -> WriterTask {
        let (jobs, received) = mpsc::unbounded_channel();
        let (task, abort) = abortable(run(self.settings.clone(), received));
        self.pending.tasks.spawn(runtime, task.map(drop));
        WriterTask { jobs, abort }
    }
}

/// Performs the jobs.
///
/// The disk is scanned before the first write, and again after each sixteenth of the capacity. So
/// the parts of all processes together exceed the limit by at most this amount for each process.
async fn run(writer: WriterSettings, mut jobs: mpsc::UnboundedReceiver<Job>) {
    let WriterSettings { parts, capacity, clock } = writer;
    let mut bytes_until_scan = 0;
    let mut paused_until = Duration::ZERO;
    let (mut grows_at, mut grew_at, mut growth_delay) = (None, Duration::ZERO, Duration::ZERO);
    while let Some(job) = jobs.recv().await {
        if clock.boottime() < paused_until {
            continue;
        }
        if grows_at.take_if(|time| clock.boottime() >= *time).is_some() {
            parts.index.set_capacity(capacity);
            grew_at = clock.boottime();
        }
        let is_successful = match job.bytes {
            None => parts.delete(job.part).await,
            Some(_) if bytes_until_scan == 0 && !parts.scan().await => false,
            Some(bytes) => {
                if bytes_until_scan == 0 {
                    bytes_until_scan = capacity / 16;
                }
                bytes_until_scan = bytes_until_scan.saturating_sub(disk_usage(bytes.len() as u64));
                parts.write(job.part, bytes).await
            }
        };
        if grows_at.is_none() && parts.index.capacity() < capacity {
            let factor = if clock.boottime() < grew_at + MAX_GROWTH_DELAY { 2 } else { 0 };
            growth_delay = (growth_delay * factor).clamp(MIN_GROWTH_DELAY, MAX_GROWTH_DELAY);
            grows_at = Some(clock.boottime() + growth_delay);
        }
        if !is_successful {
            // Parts that cannot be deleted must not add up, so the next write needs a new scan.
            bytes_until_scan = 0;
            paused_until = clock.boottime() + PAUSE_AFTER_FAILURE;
        }
    }
}
