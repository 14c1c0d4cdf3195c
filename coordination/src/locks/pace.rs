//! Decides when a waiting request reads the record of its lock again, without input or output.

use std::time::Duration;

use super::state::ClaimStatus;
use crate::{Token, ttl::LONG_WAIT};

/// The shortest interval between two reads that no reported change causes.
const MIN_INTERVAL: Duration = Duration::from_millis(20);

/// The last fencing token of a lock, and the monotonic time at which this process first saw it.
pub(super) type LastGrant = (Token, Duration);

/// How long the lock has had its holder, as far as a waiting request knows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// The last fencing token that was granted.
    token: Token,
    /// The monotonic time at which this process first saw it.
    since: Duration,
    /// `true` if the last read found no place in the queue.
    is_outside: bool,
    /// The monotonic time at which the request first saw that the lock had a new holder, and the
    /// queue was full again.
    passed_over: Option<Duration>,
}

impl Pace {
    pub(super) fn new(now: Duration) -> Self {
        Self { token: Token::new(0), since: now, is_outside: false, passed_over: None }
    }

    /// Continues after an earlier request. Otherwise a caller with a short deadline would never
    /// reach the [first check of the sessions](Self::first_session_check).
    pub(super) fn resume((token, since): LastGrant) -> Self {
        Self { token, ..Self::new(since) }
    }

    pub(super) fn last_grant(&self) -> LastGrant {
        (self.token, self.since)
    }

    /// Updates the pace after a read that returned the last fencing token `token`.
    pub(super) fn update(&mut self, token: Token, status: ClaimStatus, now: Duration) {
        let was_outside = std::mem::replace(&mut self.is_outside, status == ClaimStatus::Out);
        if !self.is_outside {
            self.passed_over = None;
        } else if was_outside && self.token != token {
            self.passed_over.get_or_insert(now);
        }
        if self.token != token {
            (self.token, self.since) = (token, now);
        }
    }

    /// Returns whether another request has taken a free place in the queue first.
    pub(super) fn was_passed_over(&self) -> bool {
        self.passed_over.is_some()
    }

    /// Returns the interval at which the request polls although the store reports changes. Returns
    /// `None` unless the request [was passed over](Self::was_passed_over).
    ///
    /// Each release would otherwise wake all requests outside of the queue, for one place.
    pub(super) fn backoff(&self, now: Duration, poll: Duration) -> Option<Duration> {
        Some((now.saturating_sub(self.passed_over?) / 2).max(MIN_INTERVAL).min(poll))
    }

    /// Returns whether the request has been passed over for `poll`. It reads less often than newer
    /// requests, so it needs priority over them.
    pub(super) fn is_overdue(&self, now: Duration, poll: Duration) -> bool {
        self.passed_over.is_some_and(|since| now >= since + poll)
    }

    /// Returns the time from which on the sessions of the holders are checked.
    ///
    /// A holder that has just acquired the lock is running. If the lock changes hands often, the
    /// checks would cause most of the requests.
    pub(super) fn first_session_check(&self, poll: Duration) -> Duration {
        self.since + poll / 10
    }

    /// Returns whether the lock has had its holder for so long that a late handover costs little.
    pub(super) fn is_long_wait(&self, now: Duration) -> bool {
        now.saturating_sub(self.since) >= LONG_WAIT
    }

    /// Returns the interval of a long wait in which each round also reads this number of sessions.
    ///
    /// With the default time to live and up to two sessions, that makes 35 reads a minute.
    pub(super) fn long_interval(sessions: usize, poll: Duration) -> Duration {
        if sessions < 2 { poll * 9 / 2 } else { poll * 7 }
    }

    /// Returns the interval between two reads if the store does not report changes, at most `poll`.
    ///
    /// The first request in the queue reads often, because the next release grants it the lock. The
    /// interval grows with the time for which the lock has had its holder. So few reads are needed,
    /// and the lock is unused for at most a quarter of the time for which it was held.
    pub(super) fn interval(&self, status: ClaimStatus, now: Duration, poll: Duration) -> Duration {
        let ClaimStatus::Queued(ahead) = status else { return poll };
        let turns = u32::try_from(ahead).unwrap_or(u32::MAX).saturating_add(1);
        let unchanged = now.saturating_sub(self.since);
        (unchanged / 4).max(MIN_INTERVAL.saturating_mul(turns)).min(poll)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_grows_with_the_queue_and_the_age_of_the_holder() {
        let (second, ms) = (Duration::from_secs(1), Duration::from_millis);
        let mut pace = Pace::new(second);
        let interval = |pace: Pace, ahead, now| pace.interval(ClaimStatus::Queued(ahead), now, second);
        assert_eq!(interval(pace, 0, second), ms(20));
        assert_eq!(interval(pace, 3, second), ms(80));
        assert_eq!(interval(pace, 0, 3 * second), ms(500));
        assert_eq!(interval(pace, 0, 60 * second), second);
        assert_eq!(interval(pace, usize::MAX, second), second);
        assert_eq!(pace.interval(ClaimStatus::Out, second, second), second);
        pace.update(Token::new(7), ClaimStatus::Queued(0), 60 * second);
        pace.update(Token::new(7), ClaimStatus::Queued(0), 61 * second);
        assert_eq!(interval(pace, 0, 61 * second), ms(250));
    }

    #[test]
    fn backoff_lasts_from_a_missed_place_until_the_queue_is_entered() {
        let (second, ms) = (Duration::from_secs(1), Duration::from_millis);
        let mut pace = Pace::new(Duration::ZERO);
        let state = |pace: Pace, now| (pace.backoff(now, second), pace.is_overdue(now, second));
        pace.update(Token::new(7), ClaimStatus::Out, second);
        pace.update(Token::new(7), ClaimStatus::Out, 9 * second);
        assert_eq!(state(pace, 9 * second), (None, false));
        pace.update(Token::new(8), ClaimStatus::Out, 10 * second);
        assert_eq!(state(pace, 10 * second), (Some(ms(20)), false));
        pace.update(Token::new(9), ClaimStatus::Out, 11 * second);
        assert_eq!(state(pace, 11 * second), (Some(ms(500)), true));
        assert_eq!(state(pace, 60 * second), (Some(second), true));
        pace.update(Token::new(10), ClaimStatus::Queued(15), 60 * second);
        assert_eq!(state(pace, 60 * second), (None, false));
    }
}
