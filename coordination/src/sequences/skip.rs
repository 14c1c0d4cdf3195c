//! The rule by which every recovery skips the numbers that its backup does not know.

use std::time::{Duration, SystemTime};

/// The time from 1970 to the start of 2025. Microseconds since then fit into JSON until 2310.
const EPOCH: Duration = Duration::from_secs(20_089 * 24 * 60 * 60);

/// The numbers that [`SequenceRecord::skip`](crate::SequenceRecord::skip) leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdSkip {
    floor: u64,
    margin: u64,
}

impl IdSkip {
    /// The margin of a recovery whose clock is not set.
    pub const MIN_MARGIN: u64 = 1_000_000_000;

    /// Continues at the number of microseconds from the start of 2025 to `now`.
    ///
    /// A backup does not know the recoveries after it, but the clock has advanced since them. So no
    /// number repeats, unless a sequence has used more than a million for each second since then.
    ///
    /// A sequence that has passed this number skips as many, and
    /// [`MIN_MARGIN`](Self::MIN_MARGIN) more.
    pub fn at(now: SystemTime) -> Self {
        let time = now.duration_since(SystemTime::UNIX_EPOCH + EPOCH).unwrap_or_default();
        let floor = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        Self { floor, margin: floor.saturating_add(Self::MIN_MARGIN) }
    }

    /// Skips exactly `margin` numbers. It must exceed those of all later writes and recoveries.
    pub const fn by(margin: u64) -> Self {
        Self { floor: 0, margin }
    }

    /// Returns the number at which a sequence continues that has used those below `next`.
    pub const fn after(self, next: u64) -> u64 {
        // With a margin on top, two recoveries of one backup would both start at its end.
        if next < self.floor { self.floor } else { next.saturating_add(self.margin) }
    }

    /// Works like [`after`](Self::after) for the value of a counter.
    pub(super) fn after_signed(self, value: i64) -> i64 {
        match u64::try_from(value) {
            Err(_) if self.floor == 0 => value.saturating_add_unsigned(self.margin),
            next => self.after(next.unwrap_or(0)).try_into().unwrap_or(i64::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_recovery_starts_after_an_earlier_one() {
        let at = |seconds| IdSkip::at(SystemTime::UNIX_EPOCH + EPOCH + Duration::from_secs(seconds));
        let first = at(1000).after(70);
        assert_eq!(
            [first, at(1001).after(0), at(1002).after(first)],
            [1000, 1001, 1002].map(|s| s * 1_000_000)
        );
        let ahead = 1 << 50;
        assert_eq!(at(1001).after(ahead), at(1000).after(ahead) + 1_000_000);
        assert_eq!(IdSkip::at(SystemTime::UNIX_EPOCH).after(70), IdSkip::MIN_MARGIN + 70);
        assert_eq!([at(1).after_signed(-5), IdSkip::by(7).after_signed(-5)], [1_000_000, 2]);
    }
}
