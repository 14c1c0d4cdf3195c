//! The findings as text for a terminal.

use std::ops::Range;

use leasehold_conformance::{Call, CaseReport, Outcome, Promise};

use super::findings::{Findings, answer, explanation, is_safe, origin, repeat_command, result};
use crate::table::escape_control;

/// The number of calls that are printed for a case. The other formats have all of them.
const MAX_CALLS: usize = 8;

/// Up to this number of failures, each one is printed with its evidence.
const FEW_FAILURES: usize = 3;

pub(super) fn case_line(case: &CaseReport, has_colors: bool) -> String {
    let text = escape_control(&case.to_string());
    let color = match case.outcome {
        Outcome::Failed(_) => "31",    // red
        Outcome::Undecided(_) => "33", // yellow
        Outcome::Skipped(_) => "2",    // dim
        _ => return text,
    };
    if has_colors { format!("\x1b[{color}m{text}\x1b[0m") } else { text }
}

/// Returns the lines that follow those of the cases. The verdicts are the last ones.
pub(super) fn conclusion(findings: &Findings) -> String {
    let report = &findings.report;
    let mut cases: Vec<&CaseReport> = report.failures().filter(|case| !case.evidence().is_empty()).collect();
    if cases.len() > FEW_FAILURES {
        cases = findings.deciding_cases();
    }
    let mut paragraphs: Vec<Vec<String>> =
        cases.iter().map(|case| evidence(&findings.command, case)).collect();
    paragraphs.extend(findings.failed_probes().map(|probe| evidence(&probe.command, probe.worst_case())));
    let promise_line = |(promise, outcome): (Promise, _)| {
        format!("{:4}{:13}{}", promise.to_string(), result(outcome), promise.explanation())
    };
    paragraphs.push(report.promises().into_iter().map(promise_line).collect());
    paragraphs.push([report.summary()].into_iter().chain(findings.limits()).collect());
    let parameters = findings.probes.iter().map(|probe| {
        let (question, outcome) =
            (format!("Safe with {}", probe.probe.parameter()), &probe.worst_case().outcome);
        answer_line(&question, is_safe(outcome), &explanation(outcome.why(), &probe.tested()))
    });
    paragraphs.push(parameters.collect());
    let verdicts = findings.verdicts().map(|(purpose, verdict)| {
        let explanation = explanation(verdict.why().as_deref(), &report.tested(purpose));
        answer_line(&format!("Safe for {purpose}"), verdict.is_safe(), &explanation)
    });
    paragraphs.push(verdicts.collect());
    let lines = paragraphs
        .iter()
        .filter(|lines| !lines.is_empty())
        .flat_map(|lines| [String::new()].into_iter().chain(lines.iter().map(|line| escape_control(line))));
    lines.collect::<Vec<_>>().join("\n")
}

fn answer_line(question: &str, is_safe: Option<bool>, explanation: &str) -> String {
    format!("{question}: {}. {explanation}", answer(is_safe))
}

fn evidence(command: &str, case: &CaseReport) -> Vec<String> {
    let mut lines = vec![format!("{} is {} in {}", case.promise, result(&case.outcome), case.name)];
    if case.history.is_empty() {
        let omitted = case.calls.len().saturating_sub(MAX_CALLS);
        lines.extend((omitted > 0).then(|| format!("  … {omitted} earlier calls")));
        lines.extend(case.calls[omitted..].iter().flat_map(|call| with_origin("", call)));
    } else {
        lines.extend(timeline(&case.history));
    }
    lines.push(format!("  repeat it with: {}", repeat_command(command, case)));
    lines
}

/// Returns the lines of each call, with a bar from its request to its response.
fn timeline(calls: &[Call]) -> Vec<String> {
    let (spans, columns) = super::timeline::spans(calls);
    let line = |(call, span): (&Call, Range<usize>)| {
        let end = if call.end.is_some() { '┤' } else { '…' };
        let bar = format!("{}├{}{end}", " ".repeat(span.start), "─".repeat(span.len().saturating_sub(2)));
        with_origin(&format!("{bar:columns$}  "), call)
    };
    calls.iter().zip(spans).flat_map(line).collect()
}

/// Returns the line of a call after `bar`, and one with its origin if that is known.
fn with_origin(bar: &str, call: &Call) -> Vec<String> {
    let (indent, origin) = (" ".repeat(bar.chars().count()), origin(call));
    let origin = (!origin.is_empty()).then(|| format!("    {indent}{origin}"));
    [format!("  {bar}{call}")].into_iter().chain(origin).collect()
}
