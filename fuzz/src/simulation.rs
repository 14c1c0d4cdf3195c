//! Stores in memory with a paused clock and fixed random numbers, so that each failure repeats.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use leasehold::{Environment, Random as _, Store, coordination::TokioClock, memory::Memory};
use leasehold_testkit::{SeededRandom, TestClock};

/// The time at the start of each run, in seconds since 1970: 2027-01-01, after all samples.
const START: u64 = 1_798_761_600;
/// The simulated time after which a run counts as hanging.
const TIMEOUT: Duration = Duration::from_secs(3_600);

/// Runs `work` on a new runtime whose clock advances only while all tasks wait.
pub(crate) fn run<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let limited = async { tokio::time::timeout(TIMEOUT, Box::pin(work)).await };
    runtime.expect("a runtime starts").block_on(limited).expect("no input causes an endless wait")
}

/// Returns an empty store. It needs the runtime of [`run`].
pub(crate) fn store() -> Store {
    let start = SystemTime::UNIX_EPOCH + Duration::from_secs(START);
    let clock = Arc::new(TestClock::following(TokioClock::new()).starting_at(start));
    Store::new(Memory::new()).with_environment(Environment { clock, random: SeededRandom::new(0) })
}

/// Returns the first random number of each [`store`].
pub(crate) fn first_random_number() -> u64 {
    SeededRandom::new(0).next_u64()
}
