//! The uses of a store, and the verdict for each of them.

use std::fmt;

use leasehold_core::Capability;

use crate::{Amount, Case, CaseReport, Measure, Outcome, Promise, Report, Violation, cases};

/// The cases that locks must pass. The first one that is broken explains the verdict.
///
/// Locks never delete their records, and need no lists.
const LOCK_CASES: &[&str] = &[
    "concurrent_put_if_absent_has_one_winner",
    "concurrent_put_if_match_has_one_winner",
    "put_if_absent_existing_key_conflicts",
    "put_if_match_old_version_conflicts",
    "put_precondition_applies_through_another_handle",
    "concurrent_put_if_absent_on_many_keys_has_one_winner_each",
    "concurrent_history_of_a_lock_record_is_linearizable",
    "get_after_alternating_puts_returns_the_latest_value",
    "concurrent_puts_to_many_keys_store_separate_values",
    "get_during_puts_never_returns_an_older_value",
    "get_during_overwrites_returns_complete_values",
    "version_of_a_different_value_differs",
    "writes_with_lost_responses_report_their_true_outcome",
    "age_is_at_most_the_time_since_the_write",
    "registered_process_is_running_until_dropped",
];

/// The cases that counters must pass, in the same form.
const COUNTER_CASES: &[&str] = &[
    "concurrent_increments_are_all_applied",
    "concurrent_increments_return_distinct_sums",
    "concurrent_updates_are_all_applied",
    "concurrent_json_updates_are_all_applied",
    "concurrent_compare_and_swap_has_one_winner",
    "increment_during_conditional_puts_loses_no_update",
    "increment_missing_key_starts_at_zero",
    "increment_after_put_adds_to_the_stored_number",
    "increment_of_non_integer_value_is_rejected",
    "increment_overflow_is_rejected",
    "increment_keeps_attributes",
    "increment_dropped_midway_is_applied_at_most_once",
    "concurrent_put_if_absent_has_one_winner",
    "concurrent_put_if_match_has_one_winner",
    "concurrent_puts_to_many_keys_store_separate_values",
    "writes_with_lost_responses_report_their_true_outcome",
];

/// A purpose for which a store can be safe or unsafe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Use {
    /// Writing, reading and deleting values without preconditions.
    Values,
    /// Increments and updates by concurrent clients.
    Counters,
    /// Locks, leases and elections.
    Locks,
    /// Listing keys.
    Lists,
    /// Being an underlying store of a mirror, a migration or another combined store.
    Combined,
}

impl Use {
    /// All uses, in the order of reports.
    pub const ALL: &[Self] = &[Self::Values, Self::Counters, Self::Locks, Self::Lists, Self::Combined];

    /// Returns the name for options and machine-readable output, such as `locks`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Values => "values",
            Self::Counters => "counters",
            Self::Locks => "locks",
            Self::Lists => "lists",
            Self::Combined => "combined",
        }
    }

    /// Returns `true` if a safe verdict for this use needs `case`.
    ///
    /// A [`Violation`] in any other case can also make the store unsafe.
    pub fn depends_on(self, case: &Case) -> bool {
        let is_about_lists = is_about_lists(case);
        match self {
            Self::Locks | Self::Counters => self.named_cases().contains(&case.name),
            Self::Lists => is_about_lists || case.promise == Promise::C8,
            Self::Values => {
                let is_condition = |capability| {
                    matches!(capability, &Capability::ConditionalPut | &Capability::ConditionalDelete)
                };
                // The random calls include lists and preconditions.
                !is_about_lists
                    && case.name != "random_calls_match_a_sorted_map"
                    && !case.name.starts_with("increment_")
                    && !case.requires.iter().any(is_condition)
                    && !matches!(case.promise, Promise::C3 | Promise::C14 | Promise::C15)
            }
            // Combined stores pass on every call. Notifications only save polling.
            Self::Combined => case.promise != Promise::C14,
        }
    }

    fn named_cases(self) -> &'static [&'static str] {
        match self {
            Self::Locks | Self::Combined => LOCK_CASES,
            Self::Counters => COUNTER_CASES,
            Self::Values | Self::Lists => &[],
        }
    }

    fn required_capabilities(self) -> &'static [Capability] {
        match self {
            Self::Locks => &[Capability::Linearizable, Capability::ConditionalPut],
            Self::Combined => &[Capability::Linearizable, Capability::ConditionalPut, Capability::Attributes],
            Self::Values | Self::Counters | Self::Lists => &[],
        }
    }

    fn measures(self) -> &'static [Measure] {
        use Measure::{
            CheckedAges, CheckedWrites, IdleSeconds, Lists, RacingCreates, RacingUpdates, RenewalSeconds,
        };
        match self {
            Self::Values => &[CheckedWrites],
            Self::Counters => &[RacingCreates, RacingUpdates, CheckedWrites, IdleSeconds],
            Self::Locks => {
                &[RacingCreates, RacingUpdates, CheckedWrites, CheckedAges, RenewalSeconds, IdleSeconds]
            }
            Self::Lists => &[Lists],
            Self::Combined => &[
                RacingCreates,
                RacingUpdates,
                CheckedWrites,
                Lists,
                CheckedAges,
                RenewalSeconds,
                IdleSeconds,
            ],
        }
    }

    /// Returns `true` if the `failure` of `case` is evidence against this use.
    fn is_broken_by(self, case: &Case, failure: &CaseReport) -> bool {
        match (self, failure.violation) {
            (Self::Lists, _) => failure.has_wrong_list || is_about_lists(case),
            (Self::Combined, Some(_)) => true,
            (_, Some(Violation::WrongList)) => false,
            (Self::Values, Some(Violation::SecondWinner | Violation::LostUpdate)) | (_, None) => {
                self.depends_on(case)
            }
            (_, Some(_)) => true,
        }
    }
}

fn is_about_lists(case: &Case) -> bool {
    case.promise == Promise::C9 || case.name.starts_with("list_")
}

impl fmt::Display for Use {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Locks => "locks and leaders",
            Self::Combined => "combined stores",
            other => other.name(),
        })
    }
}

/// The answer to the question whether a store is safe for a [`Use`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Verdict<'a> {
    /// The store has passed all cases that apply to it, with the [amounts](Report::tested) that
    /// the use needs. A test cannot show that it always will.
    Safe,
    /// The store has broken a promise in this case.
    Unsafe(&'a CaseReport),
    /// The store does not claim this capability, which the use requires.
    Unsupported(Capability),
    /// No promise is broken, but this case was not decided.
    Undecided(&'a CaseReport),
    /// No promise is broken, but the case with this name was left out.
    Incomplete(&'static str),
    /// No promise is broken, but no response was lost. So an adapter that retries blindly passes.
    ///
    /// Use [`Fixture::over_tcp`](crate::Fixture::over_tcp), or declare that the store
    /// [has no network](crate::Fixture::without_network).
    NoLostResponses,
    /// No promise is broken, but this amount is below its [minimum](Measure::minimum).
    TooLittle(Amount),
}

impl<'a> Verdict<'a> {
    /// Returns `"safe"`, `"unsafe"`, `"unsupported"` or `"undecided"`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Safe => "safe",
            Self::Unsafe(_) => "unsafe",
            Self::Unsupported(_) => "unsupported",
            Self::Undecided(_) | Self::Incomplete(_) | Self::NoLostResponses | Self::TooLittle(_) => {
                "undecided"
            }
        }
    }

    /// Returns `true` if the store is safe, `false` if it is not, and `None` if that is not
    /// decided.
    pub const fn is_safe(self) -> Option<bool> {
        match self {
            Self::Safe => Some(true),
            Self::Unsafe(_) | Self::Unsupported(_) => Some(false),
            Self::Undecided(_) | Self::Incomplete(_) | Self::NoLostResponses | Self::TooLittle(_) => None,
        }
    }

    /// Returns the case that has the evidence, or `None` if no single case is the reason.
    pub const fn case(self) -> Option<&'a CaseReport> {
        match self {
            Self::Unsafe(case) | Self::Undecided(case) => Some(case),
            _ => None,
        }
    }

    /// Returns the reason, or `None` if the store is safe.
    pub fn why(self) -> Option<String> {
        match self {
            Self::Safe => None,
            Self::Unsafe(case) | Self::Undecided(case) => case.outcome.why().map(str::to_owned),
            Self::Unsupported(capability) => Some(format!("the store does not claim {capability}")),
            Self::Incomplete(name) => Some(format!("the case {name} did not run")),
            Self::NoLostResponses => Some(
                "lost responses were not tested; use Fixture::over_tcp or Fixture::lossy, or declare \
                 Fixture::without_network"
                    .to_owned(),
            ),
            Self::TooLittle(amount) => {
                let needed = Amount { count: amount.measure.minimum(), ..amount };
                Some(format!("only {amount} were tested, and a yes needs {needed}; let the run last longer"))
            }
        }
    }
}

impl Report {
    /// Returns whether the store is safe for `purpose`.
    ///
    /// One broken case of the use makes it unsafe, and so does a [`Violation`] in any case, if the
    /// use needs that operation. It is safe only if no case of the use was left out or not decided,
    /// and if enough was tested.
    pub fn verdict(&self, purpose: Use) -> Verdict<'_> {
        let is_missing =
            |required: &&Capability| self.capabilities.is_some_and(|all| !all.supports(**required));
        if let Some(missing) = purpose.required_capabilities().iter().find(is_missing) {
            return Verdict::Unsupported(*missing);
        }
        let mut cases = cases();
        let rank = |case: &Case| purpose.named_cases().iter().position(|name| *name == case.name);
        cases.sort_by_key(|case| (!purpose.depends_on(case), rank(case).unwrap_or(usize::MAX)));
        let mut undecided = None;
        for case in cases {
            let report = self.cases.iter().find(|report| report.name == case.name && !report.is_left_out);
            match report.map(|report| (report, &report.outcome)) {
                Some((report, Outcome::Failed(_))) if purpose.is_broken_by(&case, report) => {
                    return Verdict::Unsafe(report);
                }
                _ if undecided.is_some() || !purpose.depends_on(&case) => {}
                Some((report, Outcome::Undecided(_))) => undecided = Some(Verdict::Undecided(report)),
                None => undecided = Some(Verdict::Incomplete(case.name)),
                Some((report, _)) if report.lacks_lost_responses && !purpose.named_cases().is_empty() => {
                    undecided = Some(Verdict::NoLostResponses);
                }
                Some(_) => {}
            }
        }
        let too_little =
            self.tested(purpose).into_iter().find(|amount| amount.count < amount.measure.minimum());
        undecided.or(too_little.map(Verdict::TooLittle)).unwrap_or(Verdict::Safe)
    }

    /// Returns the amounts on which the verdict for `purpose` rests.
    pub fn tested(&self, purpose: Use) -> Vec<Amount> {
        let has_races = self.capabilities.is_none_or(|all| all.supports(Capability::ConditionalPut));
        let applies = |measure: &Measure| match measure {
            Measure::CheckedWrites | Measure::Lists => true,
            // A store need not report ages.
            Measure::CheckedAges | Measure::RenewalSeconds => self.amount(Measure::CheckedAges).count > 0,
            _ => has_races,
        };
        purpose.measures().iter().copied().filter(applies).map(|measure| self.amount(measure)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_cases_exist() {
        for name in [LOCK_CASES, COUNTER_CASES].concat() {
            assert!(cases().iter().any(|case| case.name == name), "{name}");
        }
    }
}
