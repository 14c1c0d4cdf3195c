//! The time to live of a lease, and the intervals that follow from it.

use std::{fmt, str::FromStr, time::Duration};

use leasehold_core::{Error, Result};

/// The time to live: how long a lease lasts without a renewal.
///
/// It is between 100 ms and 24 h, in whole milliseconds. As text it is written `500ms`, `10s`, `1m`
/// or `2h`. The default is 10 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ttl(Duration);

impl Ttl {
    /// The minimum: 100 ms.
    pub const MIN: Self = Self(Duration::from_millis(100));
    /// The maximum: 24 h.
    pub const MAX: Self = Self(Duration::from_secs(24 * 60 * 60));

    /// Creates a time to live. Fractions of a millisecond are cut off.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `duration` is shorter than
    /// 100 ms or longer than 24 h.
    pub fn new(duration: Duration) -> Result<Self> {
        let whole = Duration::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
        if (Self::MIN.0..=Self::MAX.0).contains(&whole) && duration <= Self::MAX.0 {
            Ok(Self(whole))
        } else {
            Err(Error::invalid_input(format!("a time to live is between 100ms and 24h, not {duration:?}")))
        }
    }

    /// Returns the duration.
    pub const fn get(self) -> Duration {
        self.0
    }

    /// Returns how long the holder may act after it has sent a renewal. This is 1 % less than the
    /// time to live, because its clock may be slow.
    pub(crate) fn validity(self) -> Duration {
        self.0.saturating_sub(self.0 / RATE_DIVISOR)
    }

    /// Returns how long a waiting node must see the same version of the record before it takes the
    /// lease over.
    ///
    /// This is 1 % more than the time to live, because its clock may be fast. The margin on top
    /// covers a late timer of the holder.
    pub fn takeover_delay(self) -> Duration {
        let margin = (self.0 / 20).clamp(Duration::from_millis(10), Duration::from_secs(1));
        self.0 + self.0 / RATE_DIVISOR + margin
    }

    /// Returns the interval between renewals.
    pub(crate) fn renewal(self) -> Duration {
        self.0 / 3
    }

    /// Returns the interval at which a waiting node reads the record.
    pub(crate) fn poll(self) -> Duration {
        (self.0 / 10).clamp(Duration::from_millis(10), Duration::from_secs(1))
    }
}

/// The time after which a waiting node reads less often, if the store does not report changes. Each
/// read of a bucket costs money.
pub(crate) const LONG_WAIT: Duration = Duration::from_secs(60);

/// The assumed maximum error of a clock's rate, as a divisor: 1 %. Working quartz clocks are far
/// better.
pub(crate) const RATE_DIVISOR: u32 = 100;

impl Default for Ttl {
    /// Returns 10 s. A lease then costs about 26,000 renewals a day, and a crashed holder is
    /// replaced after about 11 s.
    fn default() -> Self {
        Self(Duration::from_secs(10))
    }
}

impl fmt::Display for Ttl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.0.as_millis();
        for (unit, name) in [(3_600_000, "h"), (60_000, "m"), (1_000, "s")] {
            if millis.is_multiple_of(unit) {
                return write!(f, "{}{name}", millis / unit);
            }
        }
        write!(f, "{millis}ms")
    }
}

impl FromStr for Ttl {
    type Err = Error;

    /// Parses a whole number with the unit `ms`, `s`, `m` or `h`.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the text has another form, or
    /// the time is out of range.
    fn from_str(text: &str) -> Result<Self> {
        let invalid = || {
            Error::invalid_input(format!(
                "{text:?} is not a time to live: write a whole number and ms, s, m or h, such as 10s"
            ))
        };
        let digits = text.find(|c: char| !c.is_ascii_digit()).ok_or_else(invalid)?;
        let (number, unit) = text.split_at(digits);
        let millis: u64 = match unit {
            "ms" => 1,
            "s" => 1_000,
            "m" => 60_000,
            "h" => 3_600_000,
            _ => return Err(invalid()),
        };
        let number: u64 = number.parse().map_err(|_| invalid())?;
        Self::new(Duration::from_millis(number.saturating_mul(millis)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttl_displayed_parses_to_the_same() {
        for text in ["100ms", "1500ms", "1s", "10s", "90s", "1m", "24h"] {
            assert_eq!(text.parse::<Ttl>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn ttl_out_of_range_is_rejected() {
        for millis in [0, 99, 24 * 3_600_000 + 1, u64::MAX] {
            let error = Ttl::new(Duration::from_millis(millis)).unwrap_err();
            assert!(error.message().contains("between 100ms and 24h"), "{error}");
        }
        assert!(Ttl::new(Duration::MAX).is_err());
        for text in ["", "10", "s", "-1s", "1.5s", "10 s", "10S", "99999999999999999999s", "99999999999h"] {
            assert!(text.parse::<Ttl>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn takeover_delay_exceeds_validity_with_clock_error() {
        for ttl in [Ttl::MIN, Ttl::default(), Ttl::MAX] {
            let max_holder_time = ttl.validity().as_secs_f64() / 0.99;
            let min_waiter_time = ttl.takeover_delay().as_secs_f64() / 1.01;
            assert!(max_holder_time < min_waiter_time, "{ttl}");
        }
    }
}
