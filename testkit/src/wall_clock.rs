//! A clock whose wall-clock time a test decides.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use leasehold_core::{BoxFuture, Clock, Environment, SystemClock};

/// Returns an environment whose clock calls `wall` for the wall-clock time. Timers use real time.
pub fn with_wall_time(wall: impl Fn() -> SystemTime + Send + Sync + 'static) -> Environment {
    Environment { clock: Arc::new(WallClock(Box::new(wall))), ..Environment::default() }
}

struct WallClock(Box<dyn Fn() -> SystemTime + Send + Sync>);

impl fmt::Debug for WallClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WallClock")
    }
}

impl Clock for WallClock {
    fn monotonic(&self) -> Duration {
        SystemClock.monotonic()
    }

    fn boottime(&self) -> Duration {
        SystemClock.boottime()
    }

    fn wall(&self) -> SystemTime {
        self.0()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        SystemClock.sleep(duration)
    }
}
