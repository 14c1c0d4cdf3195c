//! A clock that follows paused time, for the crates that cannot use `TokioClock`.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use leasehold_core::{BoxFuture, Clock, Environment, SystemClock};
use tokio::time::Instant;

/// Returns an environment whose clock follows the time of the current runtime.
pub fn paused_environment() -> Environment {
    let clock = PausedClock { start: Instant::now(), wall_at_start: SystemClock.wall() };
    Environment { clock: Arc::new(clock), ..Environment::default() }
}

#[derive(Debug)]
struct PausedClock {
    start: Instant,
    wall_at_start: SystemTime,
}

impl Clock for PausedClock {
    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }

    fn boottime(&self) -> Duration {
        self.monotonic()
    }

    fn wall(&self) -> SystemTime {
        self.wall_at_start + self.monotonic()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }
}
