//! Stores in simulated time, whose clients count their requests.

mod connection;
mod server;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use leasehold::{Environment, Layer, Store, coordination::TokioClock, layers::Metrics};
use leasehold_testkit::{SeededRandom, TestClock};
use tokio::time::sleep;

use self::connection::Connection;
pub(crate) use self::server::{Kind, Server};
use crate::table::Cost;

/// The clock and the random numbers of one workload, which are the same in each run.
pub(crate) fn environment() -> Environment {
    let start = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
    let clock = TestClock::following(TokioClock::new()).starting_at(start);
    Environment { clock: Arc::new(clock), random: SeededRandom::new(1) }
}

/// The counters of some connections, also to several servers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meter {
    metrics: Metrics,
    counts: Arc<Counts>,
}

/// The figures that [`Metrics`] does not have.
#[derive(Debug, Default)]
struct Counts {
    in_flight: AtomicU64,
    most_in_flight: AtomicU64,
    commits: AtomicU64,
}

impl Meter {
    /// Returns a store whose requests to `server` are counted.
    pub(crate) fn connect(&self, server: &Server) -> Store {
        let counted = self.metrics.clone().layer(Arc::new(server.clone()));
        let connection = Connection::new(server, counted, self.counts.clone());
        Store::new(connection).with_environment(server.environment.clone())
    }

    /// Returns the cost of the requests during `work`.
    pub(crate) async fn measure(&self, work: impl Future<Output = ()>) -> Cost {
        let Counts { in_flight, most_in_flight, commits } = &*self.counts;
        let (before, commits_before) = (self.metrics.snapshot(), commits.load(Relaxed));
        most_in_flight.store(in_flight.load(Relaxed), Relaxed);
        work.await;
        let calls = self.metrics.snapshot().since(&before);
        Cost {
            requests: calls.total(),
            in_flight: Some(most_in_flight.load(Relaxed)),
            bytes: calls.bytes_in + calls.bytes_out,
            commits: Some(commits.load(Relaxed) - commits_before).filter(|commits| *commits > 0),
        }
    }

    /// Returns the cost of one minute, after the intervals of all polls have stopped growing.
    pub(crate) async fn measure_idle_minute(&self) -> Cost {
        sleep(Duration::from_secs(4 * 60)).await;
        self.measure(sleep(Duration::from_secs(60))).await
    }
}
