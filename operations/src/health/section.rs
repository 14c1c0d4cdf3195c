//! [`Section`]: one part of the status page or of a check, with the problems that it has found.

use std::fmt;

use crate::text::count;

/// The state of a part of a store, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Nothing needs attention.
    Good,
    /// Something needs attention later, such as an old snapshot.
    Warning,
    /// Something is missing, or could not be checked.
    Problem,
}

impl Health {
    /// Returns `good`, `warning` or `problem`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Problem => "problem",
        }
    }
}

/// A problem, a warning or a note. Its wording can change in any release.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Finding {
    /// The importance. A note is [`Health::Good`].
    pub health: Health,
    /// The observation, as a sentence without a final dot.
    pub fact: String,
    /// The next step, or the cause. It can be empty.
    pub detail: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.detail.is_empty() { "" } else { "; " };
        write!(f, "{}{separator}{}", self.fact, self.detail)
    }
}

/// A table about one topic.
pub struct Section {
    /// The topic, such as `Logs`.
    pub title: &'static str,
    /// The names of the columns.
    pub columns: &'static [&'static str],
    /// The rows.
    pub rows: Vec<Row>,
    /// The problems and warnings.
    pub findings: Vec<Finding>,
    /// The reason why the section could not be read.
    pub failure: Option<String>,
}

/// A row of a [`Section`].
pub struct Row {
    /// The state of the thing that the row describes.
    pub health: Health,
    /// The cells. The second one names the state.
    pub cells: Vec<Cell>,
}

/// A cell of a [`Row`].
pub enum Cell {
    /// Plain text.
    Text(String),
    /// A square for each of many things, such as shards.
    Map(Vec<Square>),
}

/// One thing in a [`Cell::Map`].
pub struct Square {
    /// The name of its state.
    pub state: &'static str,
    /// Its description.
    pub title: String,
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::Text(text.into())
    }
}

impl Section {
    /// Returns a section without rows.
    pub fn new(title: &'static str, columns: &'static [&'static str]) -> Self {
        Self { title, columns, rows: Vec::new(), findings: Vec::new(), failure: None }
    }

    /// Returns a section that could not be read.
    pub fn failed(title: &'static str, reason: String) -> Self {
        let mut section = Self::new(title, &[]);
        section.problem(format!("{title} cannot be read"), &reason);
        Self { failure: Some(reason), ..section }
    }

    /// Returns `true` if the section has neither rows nor findings.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.findings.is_empty()
    }

    /// Adds a row.
    pub fn row<const N: usize>(&mut self, health: Health, cells: [impl Into<Cell>; N]) {
        self.rows.push(Row { health, cells: cells.map(Into::into).into() });
    }

    /// Reports something that does not work. Returns the health for its row.
    pub fn problem(&mut self, fact: String, detail: impl Into<String>) -> Health {
        self.findings.push(Finding { health: Health::Problem, fact, detail: detail.into() });
        Health::Problem
    }

    /// Reports something that needs attention later. Returns the health for its row.
    pub fn warning(&mut self, fact: String, detail: impl Into<String>) -> Health {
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
pub fn verdict(findings: &[&Finding]) -> String {
    let problems = findings.iter().filter(|finding| finding.health == Health::Problem).count() as u64;
    let warnings = findings.len() as u64 - problems;
    let texts = [count(problems, "problem", "problems"), count(warnings, "warning", "warnings")];
    match (problems, warnings, texts) {
        (0, 0, _) => "No problems found".to_owned(),
        (_, 0, [text, _]) | (0, _, [_, text]) => text,
        (.., texts) => texts.join(", "),
    }
}
