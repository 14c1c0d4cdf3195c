//! [`Findings`]: the results of the command, in the words that all of its outputs share.

use std::{collections::BTreeSet, time::SystemTime};

use leasehold_conformance::{Amount, Call, CaseReport, Outcome, Report, Use, Verdict};

use super::probes::ProbeReport;
use crate::{
    exit::{EXIT_FAILED, EXIT_NEGATIVE},
    output,
};

/// The result of a promise whose cases were skipped.
pub(super) const NOT_TESTED: &str = "not tested";

/// The number of keys that a sentence names.
const MAX_NAMED_KEYS: usize = 5;

pub(super) struct Findings {
    pub(super) report: Report,
    pub(super) probes: Vec<ProbeReport>,
    pub(super) started: SystemTime,
    /// The command line with the store and with the options that change the cases.
    pub(super) command: String,
}

impl Findings {
    pub(super) fn verdicts(&self) -> impl Iterator<Item = (Use, Verdict<'_>)> {
        Use::ALL.iter().map(|purpose| (*purpose, self.report.verdict(*purpose)))
    }

    /// Returns the cases that explain a verdict, each of them once.
    pub(super) fn deciding_cases(&self) -> Vec<&CaseReport> {
        let decides = |case: &&CaseReport| {
            self.verdicts().any(|(_, verdict)| verdict.case().is_some_and(|other| other.name == case.name))
        };
        self.report.failures().filter(decides).collect()
    }

    /// Returns the probes whose parameter is not found safe because a case has failed.
    pub(super) fn failed_probes(&self) -> impl Iterator<Item = &ProbeReport> {
        self.probes.iter().filter(|probe| probe.worst_case().outcome.is_failure())
    }

    pub(super) fn refused_keys(&self) -> BTreeSet<&str> {
        self.report.cases.iter().flat_map(|case| &case.refused_keys).map(String::as_str).collect()
    }

    /// Returns a sentence about the keys that the store refuses, or `None` if there are none.
    pub(super) fn limits(&self) -> Option<String> {
        let mut keys = Vec::from_iter(self.refused_keys());
        keys.sort_by_key(|key| key.len());
        let count = output::count(keys.len() as u64, "unusual key or prefix", "unusual keys or prefixes");
        let sentence =
            format!("The store refuses {count}, such as {}. That breaks no promise.", some_keys(&keys));
        (!keys.is_empty()).then_some(sentence)
    }

    pub(super) fn remaining_keys(&self) -> Vec<&str> {
        self.reports().flat_map(|report| &report.remaining_keys).map(String::as_str).collect()
    }

    pub(super) fn cleanup_error(&self) -> Option<&str> {
        self.reports().find_map(|report| report.cleanup_error.as_deref())
    }

    pub(super) fn unsettled_writes(&self) -> u64 {
        self.reports().map(Report::unsettled_writes).sum()
    }

    /// Returns what the cleanup may have left behind, or `None` if nothing remains.
    pub(super) fn cleanup_problem(&self) -> Option<String> {
        let Some(error) = self.cleanup_error() else {
            let writes = output::count(self.unsettled_writes(), "write", "writes");
            return (self.unsettled_writes() > 0).then(|| {
                format!(
                    "the outcome of {writes} is unknown; check later whether keys remain below _conformance/"
                )
            });
        };
        let keys = self.remaining_keys();
        if keys.is_empty() {
            return Some(format!("some values may remain below _conformance/ in the store: {error}"));
        }
        let count = output::values(keys.len() as u64);
        Some(format!("{count} may remain in the store, such as {}: {error}", some_keys(&keys)))
    }

    /// Returns the exit code for the `required` uses, or for all cases if there are none.
    pub(super) fn exit_code(&self, required: &[Use]) -> u8 {
        let is_safe: Vec<_> =
            required.iter().map(|purpose| self.report.verdict(*purpose).is_safe()).collect();
        let counts = self.report.counts();
        let (is_negative, is_undecided) = match required {
            [] => (
                counts.failed > 0 || counts.passed + counts.undecided == 0,
                counts.undecided > 0 || self.cleanup_error().is_some(),
            ),
            _ => (is_safe.contains(&Some(false)), is_safe.contains(&None)),
        };
        match (is_negative, is_undecided) {
            (true, _) => EXIT_NEGATIVE,
            (false, true) => EXIT_FAILED,
            (false, false) => 0,
        }
    }

    fn reports(&self) -> impl Iterator<Item = &Report> {
        [&self.report].into_iter().chain(self.probes.iter().map(|probe| &probe.report))
    }
}

/// Returns the command that repeats `case`, which `command` has run.
pub(super) fn repeat_command(command: &str, case: &CaseReport) -> String {
    format!("{command} --filter {} --seed {}", case.name, case.seed)
}

/// Returns the sentence after an answer: the reason, or else how much was `tested`.
pub(super) fn explanation(reason: Option<&str>, tested: &[Amount]) -> String {
    let tested = || Vec::from_iter(tested.iter().map(Amount::to_string)).join(", ");
    reason.map_or_else(|| format!("Tested with {}.", tested()), sentence)
}

/// Returns the time, the full key and the request IDs of a call, to find it in a server's log.
pub(super) fn origin(call: &Call) -> String {
    let key = call.key.as_ref().map(|key| format!("key {key:?}"));
    let ids = (!call.request_ids.is_empty()).then(|| format!("request id {}", call.request_ids.join(", ")));
    Vec::from_iter([call.time.map(timestamp), key, ids].into_iter().flatten()).join("  ")
}

pub(super) fn timestamp(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

/// Returns the result of a promise with this outcome.
pub(super) fn result(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Passed => "holds",
        Outcome::Failed(_) => "broken",
        Outcome::Skipped(_) => NOT_TESTED,
        _ => "not decided",
    }
}

/// Returns the answer to the question whether a store is safe.
pub(super) fn answer(is_safe: Option<bool>) -> &'static str {
    match is_safe {
        Some(true) => "yes",
        Some(false) => "no",
        None => "not decided",
    }
}

/// Returns whether an outcome shows that something is safe, or `None` if it shows nothing.
pub(super) fn is_safe(outcome: &Outcome) -> Option<bool> {
    match outcome {
        Outcome::Passed => Some(true),
        Outcome::Failed(_) => Some(false),
        _ => None,
    }
}

/// Returns the start of a reason as a sentence.
fn sentence(reason: &str) -> String {
    // The limit leaves space for an expected and an actual value.
    let mut text = shorten(reason, 600);
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    if text.ends_with('…') { text } else { text + "." }
}

fn some_keys(keys: &[&str]) -> String {
    let named: Vec<String> =
        keys.iter().take(MAX_NAMED_KEYS).map(|key| format!("{:?}", shorten(key, 70))).collect();
    named.join(", ")
}

fn shorten(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
