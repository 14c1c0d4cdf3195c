//! The sources of time and randomness. Tests and simulations replace them.

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime},
};

use futures_util::future::BoxFuture;

/// A source of time.
///
/// There are three clocks, because each purpose needs another one.
pub trait Clock: fmt::Debug + Send + Sync + 'static {
    /// Returns the time since a fixed, arbitrary moment. Never goes back.
    ///
    /// It may stop while the machine is suspended. Use it for timeouts and delays.
    fn monotonic(&self) -> Duration;

    /// Returns the time since a fixed, arbitrary moment, including the time during which the
    /// machine was suspended (`CLOCK_BOOTTIME` on Linux). Never goes back.
    ///
    /// A lease holder uses it to decide whether its lease is still valid.
    fn boottime(&self) -> Duration;

    /// Returns the wall-clock time. It can go back, and differs between machines.
    ///
    /// It is used for people and as a lower bound of version numbers. No expiry depends on it.
    fn wall(&self) -> SystemTime;

    /// Waits until `duration` has passed on the [`monotonic`](Clock::monotonic) clock.
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// Offers the clock a background task, such as the renewal of a lease.
    ///
    /// A simulated clock may only advance while all tasks wait, so it must run them itself. It then
    /// returns `None`. By default the task is returned, and the caller runs it on another thread.
    #[must_use = "a task that is returned has not been started"]
    fn adopt_task(&self, task: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
        Some(task)
    }
}

/// A source of random numbers, for identifiers and jitter.
pub trait Random: fmt::Debug + Send + Sync + 'static {
    /// Returns 64 random bits that cannot be predicted from earlier ones.
    fn next_u64(&self) -> u64;
}

/// The clocks of the operating system.
///
/// It needs no async runtime, because its timer has its own thread.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

static TIMER: OnceLock<fn(Duration) -> BoxFuture<'static, ()>> = OnceLock::new();

impl SystemClock {
    /// Replaces the timer of all system clocks of this process. Only the first call has an effect.
    ///
    /// The Python package needs this. The thread of the default timer does not exist after `fork`,
    /// and cannot be restarted.
    #[doc(hidden)]
    pub fn set_timer(sleep: fn(Duration) -> BoxFuture<'static, ()>) {
        TIMER.get_or_init(|| sleep);
    }
}

#[expect(clippy::disallowed_methods, reason = "the only place that reads the clocks of the system")]
impl Clock for SystemClock {
    fn monotonic(&self) -> Duration {
        static START: OnceLock<Instant> = OnceLock::new();
        START.get_or_init(Instant::now).elapsed()
    }

    #[cfg(unix)]
    fn boottime(&self) -> Duration {
        #[cfg(target_os = "linux")]
        let clock = rustix::time::ClockId::Boottime;
        // On Apple systems, CLOCK_MONOTONIC includes the time of suspension.
        #[cfg(not(target_os = "linux"))]
        let clock = rustix::time::ClockId::Monotonic;
        let now = rustix::time::clock_gettime(clock);
        Duration::new(now.tv_sec.unsigned_abs(), now.tv_nsec.unsigned_abs() as u32)
    }

    #[cfg(not(unix))]
    fn boottime(&self) -> Duration {
        // On Windows, `Instant` reads the performance counter, which includes the time of
        // suspension.
        self.monotonic()
    }

    fn wall(&self) -> SystemTime {
        SystemTime::now()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        match TIMER.get() {
            Some(sleep) => sleep(duration),
            None => Box::pin(futures_timer::Delay::new(duration)),
        }
    }
}

/// The random number generator of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemRandom;

impl Random for SystemRandom {
    fn next_u64(&self) -> u64 {
        // Identifiers must be unique across processes, so use the generator of the system. If it
        // fails, use the generator of this thread, which is seeded from an address and the time.
        getrandom::u64().unwrap_or_else(|_| fastrand::u64(..))
    }
}

/// The clock and the random number generator that a store uses. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The random number generator.
    pub random: Arc<dyn Random>,
}

impl Environment {
    /// Returns a random duration between half of `duration` and all of it, evenly distributed.
    ///
    /// It prevents clients that failed at the same moment from retrying at the same moment.
    pub fn jitter(&self, duration: Duration) -> Duration {
        let fraction = (self.random.next_u64() >> 11) as f64 / (1u64 << 53) as f64;
        duration.mul_f64(0.5 + fraction / 2.0)
    }

    /// Returns a unique identifier: 128 random bits as 32 hexadecimal digits.
    pub fn random_id(&self) -> String {
        format!("{:016x}{:016x}", self.random.next_u64(), self.random.next_u64())
    }
}

impl Default for Environment {
    /// Returns the clocks and the random number generator of the operating system.
    fn default() -> Self {
        Self { clock: Arc::new(SystemClock), random: Arc::new(SystemRandom) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_clock_never_goes_back() {
        let clock = SystemClock;
        let (monotonic, boottime) = (clock.monotonic(), clock.boottime());
        assert!(clock.monotonic() >= monotonic);
        assert!(clock.boottime() >= boottime);
    }

    #[test]
    fn jitter_returns_half_to_full_duration() {
        let environment = Environment::default();
        for _ in 0..100 {
            let delay = environment.jitter(Duration::from_millis(100));
            assert!((50..=100).contains(&delay.as_millis()), "{delay:?}");
        }
    }
}
