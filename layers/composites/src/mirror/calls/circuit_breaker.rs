//! A circuit breaker: stops asking a store that has failed several times.

use std::{
    sync::atomic::{AtomicU32, AtomicU64, Ordering},
    time::Duration,
};

use leasehold_core::Backoff;

/// The number of failures in a row after which the breaker opens.
const MAX_FAILURES: u32 = 5;
/// The pauses, which double after each trial that was not successful.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(60));

/// Decides whether a call to a store is worth trying.
///
/// The breaker is closed at first, and allows all calls. After 5 failures in a row, it opens for
/// 5 s. Then it allows one call as a trial, and opens for twice as long, up to 60 s. Any success
/// closes it.
///
/// It has no clock: all times are arguments.
#[derive(Debug, Default)]
pub(crate) struct CircuitBreaker {
    /// The number of failures in a row, plus the number of trials.
    failures: AtomicU32,
    /// The time of the next trial in nanoseconds, while the breaker is open.
    next_trial: AtomicU64,
}

impl CircuitBreaker {
    /// Returns `true` if the call is allowed. The caller then reports its result.
    pub(crate) fn allows_call(&self, now: impl FnOnce() -> Duration) -> bool {
        let failures = self.failures.load(Ordering::Acquire);
        if failures < MAX_FAILURES {
            return true;
        }
        let (now, next) = (now(), self.next_trial.load(Ordering::Acquire));
        // If the trial never ends, another one starts after the pause.
        let pause = PAUSES.delay(failures - MAX_FAILURES + 1);
        let is_trial = nanos(now) >= next
            && self
                .next_trial
                .compare_exchange(next, nanos(now + pause), Ordering::AcqRel, Ordering::Relaxed)
                .is_ok();
        if is_trial {
            self.failures.fetch_add(1, Ordering::AcqRel);
        }
        is_trial
    }

    /// Reports that the store has responded.
    pub(crate) fn succeeded(&self) {
        if self.failures.load(Ordering::Relaxed) > 0 {
            self.failures.store(0, Ordering::Release);
        }
    }

    /// Reports that the store has failed.
    pub(crate) fn failed(&self, now: Duration) {
        // Calls that started before the breaker opened do not count.
        if self.failures.load(Ordering::Acquire) < MAX_FAILURES {
            self.next_trial.store(nanos(now + PAUSES.delay(0)), Ordering::Release);
            self.failures.fetch_add(1, Ordering::AcqRel);
        }
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns how long the breaker allows no call from `now` on.
    fn pause(breaker: &CircuitBreaker, now: Duration) -> u32 {
        (0..100).find(|seconds| breaker.allows_call(|| now + SECOND * *seconds)).unwrap()
    }

    #[test]
    fn breaker_opens_after_five_failures_in_a_row() {
        let breaker = CircuitBreaker::default();
        for _ in 0..3 {
            (0..4).for_each(|_| breaker.failed(SECOND));
            assert!(breaker.allows_call(|| SECOND));
            breaker.succeeded();
        }
        (0..5).for_each(|_| breaker.failed(SECOND));
        assert_eq!(pause(&breaker, SECOND), 5);
    }

    #[test]
    fn pause_doubles_after_each_trial_until_a_success() {
        let breaker = CircuitBreaker::default();
        for _ in 0..2 {
            let mut now = SECOND;
            (0..100).for_each(|_| breaker.failed(now));
            for seconds in [5, 10, 20, 40, 60, 60] {
                // Each trial fails, or never ends.
                assert_eq!(pause(&breaker, now), seconds);
                now += SECOND * seconds;
                if seconds % 20 == 0 {
                    breaker.failed(now);
                }
            }
            breaker.succeeded();
            assert_eq!(pause(&breaker, now), 0);
        }
    }
}
