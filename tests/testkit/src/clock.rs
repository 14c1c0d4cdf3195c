//! A clock whose time a test decides.

use std::{
    fmt, future,
    sync::Arc,
    time::{Duration, SystemTime},
};

use leasehold_core::{BoxFuture, Clock, Environment, SystemClock};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Returns an environment whose clock follows the time of the current runtime.
pub fn paused_environment() -> Environment {
    TestClock::paused().starting_at(SystemClock.wall()).environment()
}

/// Returns an environment whose clock calls `wall` for the wall-clock time. Timers use real time.
pub fn with_wall_time(wall: impl Fn() -> SystemTime + Send + Sync + 'static) -> Environment {
    TestClock::following(SystemClock).with_wall(move |_| wall()).environment()
}

/// A clock for tests. Clones share their time. By default, the wall clock stands still in 1970.
#[derive(Clone)]
pub struct TestClock {
    source: Source,
    wall: Arc<dyn Fn(Duration) -> SystemTime + Send + Sync>,
    sleep: Arc<dyn Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync>,
}

#[derive(Clone, Debug)]
enum Source {
    Manual(Arc<Mutex<Duration>>),
    Tokio(Instant),
    Other(Arc<dyn Clock>),
}

impl TestClock {
    /// Creates a clock that only [`advance`](Self::advance) moves. Its timers never end.
    pub fn manual() -> Self {
        Self {
            source: Source::Manual(Arc::default()),
            wall: Arc::new(|_| SystemTime::UNIX_EPOCH),
            sleep: Arc::new(|_| Box::pin(future::pending())),
        }
    }

    /// Creates a clock that follows the current runtime. Unlike `TokioClock`, it adopts no tasks.
    pub fn paused() -> Self {
        Self { source: Source::Tokio(Instant::now()), ..Self::manual() }
            .with_sleep(|time| Box::pin(tokio::time::sleep(time)))
    }

    /// Creates a clock that differs from `other` only in its wall-clock time.
    pub fn following(other: impl Clock) -> Self {
        let other = Arc::new(other);
        Self { source: Source::Other(other.clone()), ..Self::manual() }
            .with_sleep(move |time| other.sleep(time))
    }

    /// Makes the wall-clock time the sum of `start` and the monotonic time.
    pub fn starting_at(self, start: SystemTime) -> Self {
        self.with_wall(move |elapsed| start + elapsed)
    }

    /// Computes the wall-clock time from the monotonic time with `wall`.
    pub fn with_wall(self, wall: impl Fn(Duration) -> SystemTime + Send + Sync + 'static) -> Self {
        Self { wall: Arc::new(wall), ..self }
    }

    /// Replaces the timers.
    pub fn with_sleep(
        self,
        sleep: impl Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        Self { sleep: Arc::new(sleep), ..self }
    }

    /// Advances a [manual](Self::manual) clock.
    pub fn advance(&self, time: Duration) {
        let Source::Manual(now) = &self.source else { panic!("{self:?} is not a manual clock") };
        *now.lock() += time;
    }

    /// Returns an environment with this clock.
    pub fn environment(&self) -> Environment {
        Environment { clock: Arc::new(self.clone()), ..Environment::default() }
    }
}

impl fmt::Debug for TestClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TestClock").field(&self.source).finish()
    }
}

impl Clock for TestClock {
    fn monotonic(&self) -> Duration {
        match &self.source {
            Source::Manual(now) => *now.lock(),
            Source::Tokio(start) => start.elapsed(),
            Source::Other(other) => other.monotonic(),
        }
    }

    fn boottime(&self) -> Duration {
        if let Source::Other(other) = &self.source { other.boottime() } else { self.monotonic() }
    }

    fn wall(&self) -> SystemTime {
        (self.wall)(self.monotonic())
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        (self.sleep)(duration)
    }

    fn adopt_task(&self, task: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
        if let Source::Other(other) = &self.source { other.adopt_task(task) } else { Some(task) }
    }
}
