//! The fencing token.

use std::{
    fmt,
    time::{SystemTime, UNIX_EPOCH},
};

use serde::{Deserialize, Serialize};

/// The largest fencing token that the clock can lead to. JSON numbers are exact up to here.
const MAX_TIME_TOKEN: u64 = 1 << 53;

/// A fencing token: a number that increases with each new holder of a lease or lock.
///
/// Pass it to every system that the holder changes. A system that remembers the highest token can
/// reject a holder whose lease has ended. See [Kleppmann, "How to do distributed
/// locking"](https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html).
///
/// Tokens are at least the time in milliseconds since 1970. So they also increase after a store was
/// lost or restored from a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
#[doc(alias = "fencing token")]
pub struct Token(u64);

impl Token {
    /// Creates a fencing token from its number, for example one that was stored elsewhere.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the number.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the fencing token of the next holder, at the time `now`.
    ///
    /// It does not overflow, because records with the last possible token are rejected when they
    /// are read.
    pub(crate) fn next(self, now: SystemTime) -> Self {
        Self(self.0.saturating_add(1)).max(Self::at(now))
    }

    /// Returns the smallest fencing token that can be granted at the time `now`.
    fn at(now: SystemTime) -> Self {
        let millis = now.duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis());
        // A clock can be wrong. Tokens must remain for later holders.
        Self(u64::try_from(millis).unwrap_or(u64::MAX).min(MAX_TIME_TOKEN))
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn next_token_is_greater_and_at_least_the_time() {
        let at = |millis| UNIX_EPOCH + Duration::from_millis(millis);
        let next = |token, now| Token::new(token).next(now).get();
        assert_eq!([next(0, at(0)), next(7, at(5)), next(7, at(9))], [1, 8, 9]);
        assert_eq!(next(7, UNIX_EPOCH - Duration::from_secs(1)), 8);
        assert_eq!(next(7, at(u64::MAX)), MAX_TIME_TOKEN);
    }
}
