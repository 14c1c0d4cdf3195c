//! How much a run has tested, and how much a verdict needs.

use std::fmt;

/// A kind of checked call that a run counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Measure {
    /// Puts that raced to create one key.
    RacingCreates,
    /// Puts that raced to replace one version.
    RacingUpdates,
    /// Deletes that raced to remove one version.
    RacingDeletes,
    /// Puts whose value was read and compared afterwards.
    CheckedWrites,
    /// Lists that were read to their end.
    Lists,
    /// Reads whose age was compared with the time since the write.
    CheckedAges,
    /// The longest time for which one key was overwritten while its age was checked, in seconds.
    RenewalSeconds,
    /// The longest time for which a key was not used before a race on it, in seconds.
    IdleSeconds,
}

impl Measure {
    /// All measures, in the order of reports.
    pub const ALL: &[Self] = &[
        Self::RacingCreates,
        Self::RacingUpdates,
        Self::RacingDeletes,
        Self::CheckedWrites,
        Self::Lists,
        Self::CheckedAges,
        Self::RenewalSeconds,
        Self::IdleSeconds,
    ];

    /// Returns the name for machine-readable output, such as `racing_creates`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::RacingCreates => "racing_creates",
            Self::RacingUpdates => "racing_updates",
            Self::RacingDeletes => "racing_deletes",
            Self::CheckedWrites => "checked_writes",
            Self::Lists => "lists",
            Self::CheckedAges => "checked_ages",
            Self::RenewalSeconds => "seconds_of_renewals",
            Self::IdleSeconds => "seconds_of_idle_time",
        }
    }

    /// Returns the number of calls that a safe verdict needs.
    ///
    /// A fault in one of 200 calls occurs in 1,000 calls with a probability of 99 %.
    pub const fn minimum(self) -> u64 {
        match self {
            Self::Lists => 100,
            Self::RenewalSeconds | Self::IdleSeconds => 0,
            _ => 1000,
        }
    }
}

/// A number of checked calls. Its `Display` form is like `1,120 racing creates`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Amount {
    /// The kind of the calls.
    pub measure: Measure,
    /// The number of the calls.
    pub count: u64,
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = self.count.to_string();
        for (position, digit) in digits.char_indices() {
            let starts_group = position > 0 && (digits.len() - position).is_multiple_of(3);
            write!(f, "{}{digit}", if starts_group { "," } else { "" })?;
        }
        write!(f, " {}", self.measure.name().replace('_', " "))
    }
}

/// The number of calls of each measure.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally([u64; Measure::ALL.len()]);

impl Tally {
    pub(crate) fn get(&self, measure: Measure) -> u64 {
        self.0[measure as usize]
    }

    pub(crate) fn add(&mut self, measure: Measure, count: u64) {
        let total = &mut self.0[measure as usize];
        // Two keys that were each renewed for a second show nothing about one that is older.
        let is_time = matches!(measure, Measure::RenewalSeconds | Measure::IdleSeconds);
        *total = if is_time { count.max(*total) } else { *total + count };
    }

    pub(crate) fn add_all(&mut self, other: &Self) {
        Measure::ALL.iter().for_each(|measure| self.add(*measure, other.get(*measure)));
    }
}
