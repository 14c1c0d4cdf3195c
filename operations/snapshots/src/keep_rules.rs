//! The rules by which a prune keeps snapshots. They have the meaning of those of `restic forget`.

use std::{
    collections::HashSet,
    fmt,
    time::{SystemTime, UNIX_EPOCH},
};

use chrono::{DateTime, Datelike, Timelike};

/// A rule for [`Prune::keep_by`](crate::Prune::keep_by): one snapshot for each period of a length.
///
/// The periods are those of the calendar in UTC, and a snapshot belongs to the one in which it was
/// [started](crate::Snapshot::started). As text, a rule is a word such as `daily`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum KeepRule {
    /// Each snapshot.
    Last,
    /// The newest snapshot of an hour.
    Hourly,
    /// The newest snapshot of a day.
    Daily,
    /// The newest snapshot of a week, from Monday to Sunday.
    Weekly,
    /// The newest snapshot of a month.
    Monthly,
    /// The newest snapshot of a year.
    Yearly,
}

/// A reason why a prune has kept a snapshot. As text, it is a phrase such as `oldest daily`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum KeepReason {
    /// The rule has chosen it.
    Rule(KeepRule),
    /// It is the oldest good snapshot, and the rule has found fewer periods than it may keep.
    Oldest(KeepRule),
    /// It is the newest good snapshot with values, and the newer ones are empty.
    LastWithValues,
    /// It would have been chosen, but it is incomplete or damaged. It counts for no rule.
    Incomplete,
    /// An unfinished snapshot builds on it.
    Base,
    /// It is of a series that the prune [does not cover](crate::Prune::only_of).
    OtherSeries,
}

/// The rules with the periods for which each has kept a snapshot of one store.
pub(crate) struct Quotas(Vec<Quota>);

struct Quota {
    rule: KeepRule,
    remaining: usize,
    /// All periods so far, because the times of snapshots are out of order if a clock was wrong.
    filled: HashSet<Period>,
}

/// A year, and a number that is unique in it.
type Period = (i32, u32);

impl Quotas {
    pub(crate) fn new(rules: &[(KeepRule, usize)]) -> Self {
        let quota =
            |&(rule, remaining): &(KeepRule, usize)| Quota { rule, remaining, filled: HashSet::new() };
        Self(rules.iter().map(quota).collect())
    }

    /// Returns whether a rule would keep a good snapshot of this time.
    pub(crate) fn wants(&self, time: SystemTime) -> bool {
        self.0.iter().any(|quota| quota.wants(time))
    }

    /// Counts a good snapshot for each rule that keeps it. Newer snapshots must be counted first.
    pub(crate) fn count(&mut self, time: SystemTime) -> Vec<KeepReason> {
        let count = |quota: &mut Quota| {
            quota.remaining -= 1;
            quota.filled.extend(quota.rule.period(time));
            KeepReason::Rule(quota.rule)
        };
        self.0.iter_mut().filter(|quota| quota.wants(time)).map(count).collect()
    }

    /// Returns the rules that have found fewer periods than they may keep.
    pub(crate) fn unused(&self) -> Vec<KeepRule> {
        self.0.iter().filter(|quota| quota.remaining > 0).map(|quota| quota.rule).collect()
    }
}

impl Quota {
    fn wants(&self, time: SystemTime) -> bool {
        self.remaining > 0 && self.rule.period(time).is_none_or(|period| !self.filled.contains(&period))
    }
}

impl KeepRule {
    /// Returns `None` if a snapshot of this time shares its period with no other.
    fn period(self, time: SystemTime) -> Option<Period> {
        let seconds = time.duration_since(UNIX_EPOCH).ok()?.as_secs();
        let time = DateTime::from_timestamp(seconds.try_into().ok()?, 0)?;
        match self {
            Self::Last => None,
            Self::Hourly => Some((time.year(), time.ordinal() * 24 + time.hour())),
            Self::Daily => Some((time.year(), time.ordinal())),
            Self::Weekly => Some((time.iso_week().year(), time.iso_week().week())),
            Self::Monthly => Some((time.year(), time.month())),
            Self::Yearly => Some((time.year(), 0)),
        }
    }
}

impl fmt::Display for KeepRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Last => "last",
            Self::Hourly => "hourly",
            Self::Daily => "daily",
            Self::Weekly => "weekly",
            Self::Monthly => "monthly",
            Self::Yearly => "yearly",
        })
    }
}

impl fmt::Display for KeepReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule(rule) => write!(f, "{rule}"),
            Self::Oldest(rule) => write!(f, "oldest {rule}"),
            Self::LastWithValues => f.write_str("last with values"),
            Self::Incomplete => f.write_str("incomplete"),
            Self::Base => f.write_str("base of an unfinished one"),
            Self::OtherSeries => f.write_str("of another series"),
        }
    }
}
