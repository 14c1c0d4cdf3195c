//! Limits a wait for a replica by the time since its last progress.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::{
    future::{Either, select},
    stream::{StreamExt, TryStreamExt},
};
use leasehold_core::{Body, Clock, UploadProgress};
use parking_lot::Mutex;

/// The longest time for which a flush waits for a replica that makes no progress.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// The bytes in a second of the slowest link for which a flush waits.
const SLOW_RATE: u64 = 128 << 10;
/// The most that an adapter reads ahead of what it has sent, in bytes.
const MAX_UNSENT_BYTES: u64 = 64 << 20;
/// The same for an adapter that reports what its connection has taken. It adds ten seconds.
const MAX_BUFFERED_BYTES: u64 = 10 * SLOW_RATE;

/// The progress of the copying to one replica. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Activity(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The time on the monotonic clock from which the replica counts as silent.
    deadline: Duration,
    /// Whether a flush has timed out since the last write and the last progress.
    is_stalled: bool,
    /// The bytes that the puts in flight have read, and may not have sent.
    in_flight: u64,
}

impl State {
    /// Returns the deadline, with the time that the puts in flight can still need.
    fn deadline(&self) -> Duration {
        self.deadline + Duration::from_secs(self.in_flight.min(MAX_UNSENT_BYTES) / SLOW_RATE)
    }
}

/// A put in flight. Dropping it ends the time that its bytes have added.
pub(crate) struct Upload(Arc<UploadState>);

struct UploadState {
    activity: Activity,
    clock: Arc<dyn Clock>,
    /// The bytes that count as in flight, and their limit. The body can outlive the put.
    bytes: Mutex<(u64, u64)>,
}

impl UploadState {
    /// Adds bytes that were read, and lowers the limit. Any of that is progress until the put ends.
    fn update(&self, read: usize, limit: u64) {
        let mut bytes = self.bytes.lock();
        let limit = limit.min(bytes.1);
        let (before, after) = (bytes.0, limit.min(bytes.0 + read as u64));
        *bytes = (after, limit);
        let mut state = self.activity.0.lock();
        state.in_flight = state.in_flight - before + after;
        drop(state);
        if limit > 0 {
            self.activity.advance(self.clock.monotonic());
        }
    }
}

impl Upload {
    /// Returns the receiver for the reports of the adapter.
    pub(crate) fn progress(&self) -> UploadProgress {
        let state = self.0.clone();
        UploadProgress::new(move || state.update(0, MAX_BUFFERED_BYTES))
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.0.update(0, 0);
    }
}

impl Activity {
    /// Records that the replica has received a key or a part of a value.
    pub(crate) fn advance(&self, now: Duration) {
        let mut state = self.0.lock();
        (state.deadline, state.is_stalled) = (now + FLUSH_TIMEOUT, false);
    }

    /// Records a write, for which the next flush waits even if the last one has timed out.
    pub(crate) fn resume(&self) {
        self.0.lock().is_stalled = false;
    }

    /// Returns `true` if the replica can still be making progress.
    pub(crate) fn is_recent(&self, now: Duration) -> bool {
        now < self.0.lock().deadline()
    }

    /// Makes each chunk of `body` count as progress, and allows time to send it.
    pub(crate) fn observe(&self, body: Body, clock: &Arc<dyn Clock>) -> (Body, Upload) {
        let bytes = Mutex::new((0, MAX_UNSENT_BYTES));
        let state = Arc::new(UploadState { activity: self.clone(), clock: clock.clone(), bytes });
        let (upload, size) = (Upload(state.clone()), body.size());
        let add = move |bytes: usize| state.update(bytes, MAX_UNSENT_BYTES);
        let body = match body.try_into_bytes() {
            Ok(bytes) if (bytes.len() as u64) < SLOW_RATE => bytes.into(),
            Ok(bytes) => {
                add(bytes.len());
                bytes.into()
            }
            Err(body) => {
                Body::from_stream(body.into_stream().inspect_ok(move |it| add(it.len())).boxed(), size)
            }
        };
        (body, upload)
    }

    /// Runs the `work` of a flush. Returns `false` if it was dropped for a lack of progress.
    ///
    /// After that, further flushes do nothing until the next write or progress.
    pub(crate) async fn flush(&self, clock: &dyn Clock, work: impl Future<Output = ()>) -> bool {
        if self.0.lock().is_stalled {
            return true;
        }
        let has_ended = self.wait(clock, FLUSH_TIMEOUT, work).await;
        self.0.lock().is_stalled = !has_ended;
        has_ended
    }

    /// Runs `work` for `pause`, and then while there is progress. Returns `true` if it has ended.
    pub(crate) async fn wait(
        &self,
        clock: &dyn Clock,
        mut pause: Duration,
        work: impl Future<Output = ()>,
    ) -> bool {
        let mut work = pin!(work);
        loop {
            if let Either::Left(_) = select(&mut work, clock.sleep(pause)).await {
                return true;
            }
            // The first report of an adapter can move the deadline closer.
            pause = self.0.lock().deadline().saturating_sub(clock.monotonic()).min(FLUSH_TIMEOUT);
            if pause.is_zero() {
                return false;
            }
        }
    }
}
