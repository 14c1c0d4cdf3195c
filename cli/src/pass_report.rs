//! [`PassReport`]: the result of work that has a command of its own, and is a part of `maintain`.

use serde_json::Value;

use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
};

/// What a sync, a run or a scan has done and missed.
#[derive(Debug, Default)]
pub(crate) struct PassReport {
    /// The result as text.
    pub(crate) lines: Vec<String>,
    /// The result for `--json`.
    pub(crate) json: Value,
    /// The messages that are not errors.
    pub(crate) notes: Vec<String>,
    /// The messages that `--quiet` does not hide, although they are not errors.
    pub(crate) warnings: Vec<String>,
    /// The errors. A report without any is complete.
    pub(crate) problems: Vec<String>,
}

impl PassReport {
    pub(crate) fn new(line: String, json: Value) -> Self {
        Self { lines: vec![line], json, ..Self::default() }
    }

    /// Prints the report. Returns the exit code.
    pub(crate) fn print(&self, json: bool) -> Result<u8, CliError> {
        match json {
            true => output::print_json(&self.json)?,
            false => output::print_line(&self.lines.join("\n"))?,
        };
        self.notes.iter().for_each(|note| output::print_note(note));
        self.warnings.iter().for_each(|warning| output::print_error(warning));
        Ok(print_problems(&self.problems))
    }
}

/// Prints the problems of a sync, a run or a scan. Returns the exit code.
pub(crate) fn print_problems(problems: &[String]) -> u8 {
    problems.iter().for_each(|problem| output::print_error(problem));
    if problems.is_empty() { 0 } else { EXIT_FAILED }
}
