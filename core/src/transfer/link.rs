//! [`Link`]: the state that all large transfers of one adapter share.

use std::{
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
    time::Duration,
};

use crate::Environment;

/// The number of ranges that all downloads of an adapter read at the same time.
const MAX_PARALLEL_RANGES: usize = 10;

/// The number of bytes that a link must carry within one timeout, for all uploads together.
const MIN_BYTES_PER_TIMEOUT: u64 = 512 << 10;

/// The network path between an adapter and its server.
#[derive(Debug)]
pub struct Link {
    retry_time: Duration,
    pub(super) environment: Environment,
    /// The number of further ranges that downloads may read in parallel.
    pub(super) spare_ranges: AtomicUsize,
    /// The bytes of all uploads that may be in buffers on their way to the server.
    buffered_bytes: AtomicU64,
}

/// The failures of one transfer since its last progress.
#[derive(Debug, Default)]
pub struct Outage {
    start: Option<Duration>,
}

/// A request whose body shares a [`Link`] with others.
#[derive(Debug)]
pub struct Upload<'a> {
    link: &'a Link,
    buffered_bytes: u64,
    /// The largest total of the link that this upload has seen.
    peak_bytes: u64,
}

impl Link {
    /// The default time for which a transfer is retried without progress.
    pub const DEFAULT_RETRY_TIME: Duration = Duration::from_secs(60);

    /// The size in bytes above which a request is a large transfer, and outlasts an outage.
    pub const MAX_SMALL_BYTES: usize = 256 << 10;

    /// Creates a link whose transfers are retried for `retry_time` after their last progress.
    pub fn new(retry_time: Duration, environment: Environment) -> Self {
        Self { retry_time, environment, spare_ranges: 0.into(), buffered_bytes: 0.into() }
    }

    /// Makes large downloads read several ranges at a time. Each needs a connection of its own.
    #[must_use]
    pub fn parallel(self) -> Self {
        Self { spare_ranges: MAX_PARALLEL_RANGES.into(), ..self }
    }

    /// Records a failure in `outage`. Returns `true` if the transfer may be retried.
    pub fn outlasts(&self, outage: &mut Outage) -> bool {
        let now = self.environment.clock.monotonic();
        now.saturating_sub(*outage.start.get_or_insert(now)) < self.retry_time
    }

    /// Starts a request of which the caller cannot observe the last `buffered_bytes` on their way.
    pub fn upload(&self, buffered_bytes: u64) -> Upload<'_> {
        let others = self.buffered_bytes.fetch_add(buffered_bytes, Ordering::Relaxed);
        Upload { link: self, buffered_bytes, peak_bytes: others + buffered_bytes }
    }
}

impl Upload<'_> {
    /// Returns the number of timeouts without visible progress after which the upload has stalled.
    ///
    /// A working link first delivers the buffers of all uploads, so the number grows with these.
    pub fn max_silent_timeouts(&mut self) -> u64 {
        self.peak_bytes = self.peak_bytes.max(self.link.buffered_bytes.load(Ordering::Relaxed));
        self.peak_bytes.div_ceil(MIN_BYTES_PER_TIMEOUT)
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        self.link.buffered_bytes.fetch_sub(self.buffered_bytes, Ordering::Relaxed);
    }
}
