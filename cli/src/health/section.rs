//! [`Section`]: one part of the status page or of a check, with the problems that it has found.

use std::time::{Duration, SystemTime};

use leasehold::{Clock, SystemClock};

use crate::{exit::CliError, html::Html, output};

/// The largest expected difference between the clocks of hosts and stores.
pub(crate) const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(10 * 60);

/// The state of a row or of a section, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Good,
    Warning,
    Problem,
}

impl Health {
    /// Returns the name in reports, which is also the class in the style sheet.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Problem => "problem",
        }
    }
}

/// A problem or a warning.
pub(crate) struct Finding {
    pub(crate) health: Health,
    pub(crate) fact: String,
    /// The next step, or the cause. Can be empty.
    pub(crate) detail: String,
}

impl Finding {
    /// Returns the finding as the message of an error.
    #[cfg(feature = "raft")]
    pub(crate) fn message(&self) -> String {
        let mut letters = self.fact.chars();
        let fact: String =
            letters.next().map(|first| first.to_ascii_lowercase()).into_iter().chain(letters).collect();
        if self.detail.is_empty() { fact } else { format!("{fact}; {}", self.detail) }
    }
}

/// A table row. Its second cell is the state.
pub(crate) struct Row {
    pub(crate) health: Health,
    pub(crate) cells: Vec<Html>,
}

/// A table about one topic.
pub(crate) struct Section {
    pub(crate) title: &'static str,
    pub(crate) columns: &'static [&'static str],
    pub(crate) rows: Vec<Row>,
    pub(crate) findings: Vec<Finding>,
    /// The reason why the section could not be read.
    pub(crate) failure: Option<String>,
}

impl Section {
    pub(crate) fn new(title: &'static str, columns: &'static [&'static str]) -> Self {
        Self { title, columns, rows: Vec::new(), findings: Vec::new(), failure: None }
    }

    /// Returns a section that could not be read.
    pub(crate) fn failed(title: &'static str, error: CliError) -> Self {
        let mut section = Self::new(title, &[]);
        section.problem(format!("{title} cannot be read"), "");
        Self { failure: Some(error.message), ..section }
    }

    pub(crate) fn row<const N: usize>(&mut self, health: Health, cells: [impl Into<Html>; N]) {
        self.rows.push(Row { health, cells: cells.map(Into::into).into() });
    }

    /// Reports something that does not work. Returns the health for its row.
    pub(crate) fn problem(&mut self, fact: String, detail: impl Into<String>) -> Health {
        self.findings.push(Finding { health: Health::Problem, fact, detail: detail.into() });
        Health::Problem
    }

    /// Reports something that needs attention later. Returns the health for its row.
    pub(crate) fn warning(&mut self, fact: String, detail: impl Into<String>) -> Health {
        self.findings.push(Finding { health: Health::Warning, fact, detail: detail.into() });
        Health::Warning
    }

    /// Reports an `event` with a time in the future, which would otherwise never become overdue.
    pub(crate) fn unknown_age(&mut self, event: &str, next_step: &str) -> Health {
        let fact = format!("{event} has a time in the future, so its age is unknown");
        self.warning(fact, format!("check the clocks, and {next_step}"))
    }
}

/// Returns a text such as `2 problems, 1 warning`.
pub(crate) fn verdict(findings: &[&Finding]) -> String {
    let problems = findings.iter().filter(|finding| finding.health == Health::Problem).count() as u64;
    let warnings = findings.len() as u64 - problems;
    let texts =
        [output::count(problems, "problem", "problems"), output::count(warnings, "warning", "warnings")];
    match (problems, warnings, texts) {
        (0, 0, _) => "No problems found".to_owned(),
        (_, 0, [text, _]) | (0, _, [_, text]) => text,
        (.., texts) => texts.join(", "),
    }
}

/// Formats a duration with one unit, such as `3 min`.
pub(crate) fn rounded(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Formats the age of an event, such as `3 min ago`.
pub(crate) fn ago(age: Duration) -> String {
    format!("{} ago", rounded(age))
}

/// Returns the time since `time`, or zero if it is in the future.
pub(crate) fn since(time: SystemTime) -> Duration {
    SystemClock.wall().duration_since(time).unwrap_or_default()
}

/// Returns `true` if only a wrong clock can explain `time`.
pub(crate) fn is_in_future(time: SystemTime) -> bool {
    time > SystemClock.wall() + MAX_CLOCK_DIFFERENCE
}
