//! Limits a wait for a replica by the time since its last progress.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::{
    future::{Either, select},
    stream::StreamExt,
};
use leasehold_core::{Body, Clock};
use parking_lot::Mutex;

/// The longest time for which a flush waits for a replica that makes no progress.
pub(super) const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The progress of the copying to one replica. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Activity(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The time on the monotonic clock from which the replica counts as silent.
    deadline: Duration,
    /// Whether a flush has timed out since the last write and the last progress.
    is_stalled: bool,
}

impl Activity {
    /// Records that the replica has received a key or a part of a value.
    pub(crate) fn advance(&self, now: Duration) {
        *self.0.lock() = State { deadline: now + FLUSH_TIMEOUT, is_stalled: false };
    }

    /// Records a write, for which the next flush waits even if the last one has timed out.
    pub(super) fn resume(&self) {
        self.0.lock().is_stalled = false;
    }

    /// Returns `true` if the last progress is less than [`FLUSH_TIMEOUT`] ago.
    pub(crate) fn is_recent(&self, now: Duration) -> bool {
        now < self.0.lock().deadline
    }

    /// Makes each chunk of `body` count as progress.
    pub(super) fn observe(&self, body: Body, clock: &Arc<dyn Clock>) -> Body {
        let size = body.size();
        body.try_into_bytes().map_or_else(
            |body| {
                let (activity, clock) = (self.clone(), clock.clone());
                let chunks = body.into_stream().inspect(move |_| activity.advance(clock.monotonic()));
                Body::from_stream(chunks.boxed(), size)
            },
            Body::from_bytes,
        )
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
    pub(super) async fn wait(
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
            pause = self.0.lock().deadline.saturating_sub(clock.monotonic());
            if pause.is_zero() {
                return false;
            }
        }
    }
}
