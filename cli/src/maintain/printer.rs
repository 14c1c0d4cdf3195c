//! [`Printer`]: prints the result of each part, and counts those that have failed.

use serde_json::json;

use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
    pass_report::PassReport,
    table::escape_control,
};

pub(super) struct Printer {
    json: bool,
    is_dry_run: bool,
    parts: u64,
    failed: u64,
}

impl Printer {
    pub(super) fn new(json: bool, is_dry_run: bool) -> Self {
        Self { json, is_dry_run, parts: 0, failed: 0 }
    }

    /// Prints the result of a part of this `kind` for the store or the log `name`, if it needs one.
    pub(super) fn part(
        &mut self,
        kind: &str,
        name: Option<&str>,
        result: Result<PassReport, CliError>,
    ) -> Result<(), CliError> {
        let PassReport { lines, json, notes, warnings, problems } = result
            .unwrap_or_else(|error| PassReport { problems: vec![error.message], ..PassReport::default() });
        self.parts += 1;
        self.failed += u64::from(!problems.is_empty());
        let title = name.map_or_else(|| kind.to_owned(), |name| format!("{kind} {}", escape_control(name)));
        if self.json {
            output::print_json(&json!({
                "part": kind,
                "name": name,
                "complete": problems.is_empty(),
                "dry_run": self.is_dry_run,
                "result": json,
                "problems": problems,
            }))?;
        } else if !lines.is_empty() {
            output::print_line(&format!("{title}: {}", lines.join(", ")))?;
        }
        notes.iter().for_each(|note| output::print_note(&format!("{title}: {note}")));
        warnings.iter().chain(&problems).for_each(|text| output::print_error(&format!("{title}: {text}")));
        Ok(())
    }

    /// Returns the exit code, or the error that counts the failed parts.
    pub(super) fn finish(self) -> Result<u8, CliError> {
        if self.failed > 0 {
            let parts = output::count(self.parts, "part", "parts");
            return Err(CliError::new(EXIT_FAILED, format!("{} of {parts} failed", self.failed)));
        }
        if self.parts == 0 && !self.json {
            output::print_line("nothing to do: the store has no log, tier, replica or partition")?;
        }
        Ok(0)
    }
}
