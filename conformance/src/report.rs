//! The results of a run.

use std::{collections::BTreeMap, fmt, time::Duration};

use leasehold_core::Capabilities;

use crate::{Amount, Call, Case, Measure, Promise, Violation, amount::Tally};

/// The result of one case.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The store kept the promise.
    Passed,
    /// The store broke the promise. The text says what was expected and what happened.
    Failed(String),
    /// The case did not run. The text says why.
    Skipped(String),
    /// The case has no evidence for or against the store. The text says why.
    ///
    /// The reason can be a timeout, an unknown outcome, a missing permission or an outage.
    Undecided(String),
}

impl Outcome {
    /// Returns `"passed"`, `"failed"`, `"skipped"` or `"undecided"`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed(_) => "failed",
            Self::Skipped(_) => "skipped",
            Self::Undecided(_) => "undecided",
        }
    }

    /// Returns `true` if the outcome fails a test: the promise is broken, or it is not decided.
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::Failed(_) | Self::Undecided(_))
    }

    /// Returns the reason for the outcome, or `None` if the case passed.
    pub fn why(&self) -> Option<&str> {
        match self {
            Self::Passed => None,
            Self::Failed(why) | Self::Skipped(why) | Self::Undecided(why) => Some(why),
        }
    }
}

/// The report of one case. Its `Display` form is one line.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CaseReport {
    /// The name of the case.
    pub name: &'static str,
    /// The promise that the case tests.
    pub promise: Promise,
    /// The result.
    pub outcome: Outcome,
    /// The duration of the case, including the creation and the cleanup of its store.
    pub elapsed: Duration,
    /// The seed that repeats the random choices of this outcome.
    pub seed: u64,
    /// The number of times that the case ran. See [`Options::duration`](crate::Options::duration).
    pub runs: u64,
    /// What the calls of a failure prove, or `None` if it is of no such kind.
    pub violation: Option<Violation>,
    /// The calls that prove the violation, in the order of their responses. Without one, the last
    /// calls before a failure.
    pub calls: Vec<Call>,
    /// The smallest part of a history that is not linearizable. It is empty for other results.
    pub history: Vec<Call>,
    /// The keys and prefixes that the store refused. See
    /// [`Options::allow_refused_keys`](crate::Options::allow_refused_keys).
    pub refused_keys: Vec<String>,
    /// The error of the cleanup after the case, or `None` if it succeeded.
    pub cleanup_error: Option<String>,
    /// `true` if the case was skipped although it applies to the store.
    pub(crate) is_left_out: bool,
    /// `true` if the case needs lost responses, and the fixture cannot lose any despite a network.
    pub(crate) lacks_lost_responses: bool,
    /// `true` if a list was wrong, with or without another failure.
    pub(crate) has_wrong_list: bool,
    /// The checked calls of all runs.
    pub(crate) tally: Tally,
    /// The number of writes with an unknown outcome, except for those that the case provoked.
    pub(crate) unsettled_writes: u64,
}

impl CaseReport {
    pub(crate) fn new(case: &Case, seed: u64, outcome: Outcome) -> Self {
        Self {
            name: case.name,
            promise: case.promise,
            outcome,
            elapsed: Duration::ZERO,
            seed,
            runs: 1,
            violation: None,
            calls: Vec::new(),
            history: Vec::new(),
            refused_keys: Vec::new(),
            cleanup_error: None,
            is_left_out: false,
            lacks_lost_responses: false,
            has_wrong_list: false,
            tally: Tally::default(),
            unsettled_writes: 0,
        }
    }

    /// Returns the [`history`](Self::history), or the [`calls`](Self::calls) if there is none.
    pub fn evidence(&self) -> &[Call] {
        if self.history.is_empty() { &self.calls } else { &self.history }
    }

    pub(crate) fn leave_out(&mut self, reason: &str) {
        (self.outcome, self.is_left_out) = (Outcome::Skipped(reason.to_owned()), true);
    }
}

/// The report of a run. Its `Display` form has one line for each case and a summary.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The name of the subject.
    pub subject: String,
    /// The capabilities that the store claims, or `None` if no store could be opened.
    pub capabilities: Option<Capabilities>,
    /// The seed of the run. [`Options::seed`](crate::Options::seed) repeats the run with it.
    pub seed: u64,
    /// The reports of the cases, in the order of [`cases`](crate::cases()).
    pub cases: Vec<CaseReport>,
    /// The error of the final cleanup, or `None` if it succeeded.
    ///
    /// After an error, values of the cases may remain in the store.
    pub cleanup_error: Option<String>,
    /// The keys that the cleanup of a [shared](crate::Subject::shared) store could not delete.
    pub remaining_keys: Vec<String>,
    /// The reason why the run ended early, or `None` if it is complete.
    pub stopped: Option<String>,
}

impl Report {
    pub(crate) fn new(subject: &str, capabilities: Option<Capabilities>, seed: u64) -> Self {
        Self {
            subject: subject.to_owned(),
            capabilities,
            seed,
            cases: Vec::new(),
            cleanup_error: None,
            remaining_keys: Vec::new(),
            stopped: None,
        }
    }

    /// Returns `true` if at least one case passed, all others were skipped, and the cleanup
    /// succeeded.
    pub fn passed(&self) -> bool {
        self.failures().next().is_none() && self.counts().passed > 0 && self.cleanup_error.is_none()
    }

    /// Returns the cases that failed or were not decided.
    pub fn failures(&self) -> impl Iterator<Item = &CaseReport> {
        self.cases.iter().filter(|case| case.outcome.is_failure())
    }

    /// Returns the number of checked calls of `measure` in all cases.
    pub fn amount(&self, measure: Measure) -> Amount {
        Amount { measure, count: self.cases.iter().map(|case| case.tally.get(measure)).sum() }
    }

    /// Returns the number of writes whose outcome stayed unknown, for example after a timeout.
    ///
    /// The store may apply them after the cleanup, so that their keys remain.
    pub fn unsettled_writes(&self) -> u64 {
        self.cases.iter().map(|case| case.unsettled_writes).sum()
    }

    /// Returns the worst outcome of each promise that the run has cases for.
    ///
    /// A promise is skipped only if all of its cases are.
    pub fn promises(&self) -> BTreeMap<Promise, &Outcome> {
        let mut cases: Vec<&CaseReport> = self.cases.iter().rev().collect();
        cases.sort_by_key(|case| match case.outcome {
            Outcome::Skipped(_) => 0,
            Outcome::Passed => 1,
            Outcome::Undecided(_) => 2,
            Outcome::Failed(_) => 3,
        });
        let mut promises = BTreeMap::new();
        promises.extend(cases.into_iter().map(|case| (case.promise, &case.outcome)));
        promises
    }

    /// Returns one line with the counts and the subject. After a failure it also has the seed.
    pub fn summary(&self) -> String {
        let Counts { passed, failed, skipped, undecided } = self.counts();
        let not_decided = if undecided > 0 { format!(", {undecided} not decided") } else { String::new() };
        let counts =
            format!("{passed} passed, {failed} failed, {skipped} skipped{not_decided}: {}", self.subject);
        match (passed, failed + undecided) {
            (0, 0) => format!("{counts}; no case ran, so the result says nothing about the store"),
            (_, 0) => counts,
            _ => format!("{counts}; repeat the run with seed {}", self.seed),
        }
    }

    /// Returns the number of cases for each result.
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for case in &self.cases {
            match case.outcome {
                Outcome::Passed => counts.passed += 1,
                Outcome::Failed(_) => counts.failed += 1,
                Outcome::Skipped(_) => counts.skipped += 1,
                Outcome::Undecided(_) => counts.undecided += 1,
            }
        }
        counts
    }
}

/// The number of cases for each result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// The number of cases that passed.
    pub passed: usize,
    /// The number of cases in which the store broke a promise.
    pub failed: usize,
    /// The number of cases that did not run.
    pub skipped: usize,
    /// The number of cases that were not decided.
    pub undecided: usize,
}

impl fmt::Display for CaseReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = match &self.outcome {
            Outcome::Passed => "ok",
            Outcome::Failed(_) => "FAILED",
            Outcome::Skipped(_) => "skipped",
            Outcome::Undecided(_) => "UNDECIDED",
        };
        let promise = self.promise.to_string();
        write!(f, "{outcome:9} {promise:3} {:5} ms  {}", self.elapsed.as_millis(), self.name)?;
        self.outcome.why().map_or(Ok(()), |why| write!(f, ": {why}"))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for case in &self.cases {
            writeln!(f, "{case}")?;
            case.history.iter().try_for_each(|call| writeln!(f, "    {call}"))?;
        }
        if let Some(reason) = &self.stopped {
            writeln!(f, "{reason}")?;
        }
        if let Some(error) = &self.cleanup_error {
            writeln!(f, "the cleanup failed: {error}")?;
        }
        f.write_str(&self.summary())
    }
}
