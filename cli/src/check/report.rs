//! [`Report`]: what `check` has checked, found and left out.

use serde_json::{Value, json};

use crate::{
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    health::{Finding, Health, Section, verdict},
    output,
    table::{Table, escape_control},
};

/// The result for one topic, such as the logs.
pub(super) struct Part {
    section: Section,
    checked: Vec<String>,
    skipped: Vec<String>,
}

impl Part {
    pub(super) fn new(title: &'static str) -> Self {
        Self { section: Section::new(title, &[]), checked: Vec::new(), skipped: Vec::new() }
    }

    /// Adds the findings of a section of the status page.
    pub(super) fn add(&mut self, section: Section) {
        self.section.findings.extend(section.findings);
    }

    /// Reports something that is missing, or that could not be checked.
    pub(super) fn problem(&mut self, fact: String, detail: impl Into<String>) {
        self.section.problem(fact, detail);
    }

    /// Reports something that may be a mistake.
    pub(super) fn warning(&mut self, fact: String, detail: impl Into<String>) {
        self.section.warning(fact, detail);
    }

    /// Reports something that fails no check.
    pub(super) fn note(&mut self, fact: String, detail: String) {
        self.section.findings.push(Finding { health: Health::Good, fact, detail });
    }

    /// Records how much was checked, such as `listed 3 keys`.
    pub(super) fn checked(&mut self, amount: String) {
        self.checked.push(amount);
    }

    /// Records what was not checked.
    pub(super) fn skip(&mut self, what: impl Into<String>) {
        self.skipped.push(what.into());
    }

    fn health(&self) -> Health {
        self.section.findings.iter().map(|finding| finding.health).max().unwrap_or(Health::Good)
    }

    fn name(&self) -> String {
        self.section.title.to_lowercase()
    }

    fn to_json(&self) -> Value {
        let finding = |Finding { health, fact, detail }: &Finding| json!({"state": health.name(), "fact": fact, "detail": detail});
        json!({
            "part": self.name(),
            "state": self.health().name(),
            "checked": self.checked,
            "findings": self.section.findings.iter().map(finding).collect::<Value>(),
        })
    }
}

#[derive(Default)]
pub(super) struct Report {
    parts: Vec<Part>,
    skipped: Vec<String>,
}

impl Report {
    /// Adds a part whose check has ended with `result`. An error is a problem.
    pub(super) fn add(&mut self, mut part: Part, result: Result<(), CliError>) {
        if let Err(error) = result {
            part.problem(format!("The check of the {} has failed", part.name()), error.message);
        }
        self.skipped.append(&mut part.skipped);
        self.parts.push(part);
    }

    /// Records what was not checked.
    pub(super) fn skip(&mut self, what: &str) {
        self.skipped.push(what.to_owned());
    }

    /// Prints the report. Returns the exit code.
    pub(super) fn print(&self, json: bool) -> Result<u8, CliError> {
        let health = self.parts.iter().map(Part::health).max().unwrap_or(Health::Good);
        if json {
            let parts: Value = self.parts.iter().map(Part::to_json).collect();
            output::print_json(
                &json!({"state": health.name(), "parts": parts, "not_checked": self.skipped}),
            )?;
        } else {
            self.print_text()?;
        }
        Ok(match health {
            Health::Good => 0,
            Health::Warning => EXIT_NEGATIVE,
            Health::Problem => EXIT_FAILED,
        })
    }

    /// Prints the findings to stderr, so that a timer can drop everything else.
    fn print_text(&self) -> Result<(), CliError> {
        let mut table = Table::new(["PART", "STATE", "CHECKED"]);
        for part in &self.parts {
            table.add_row([part.name(), part.health().name().to_owned(), part.checked.join(", ")]);
        }
        output::print_line(&table.text(output::stdout_has_colors()))?;
        for what in &self.skipped {
            output::print_line(&format!("not checked: {}", escape_control(what)))?;
        }
        let findings = self.parts.iter().flat_map(|part| &part.section.findings);
        let (notes, findings): (Vec<_>, Vec<_>) = findings.partition(|it| it.health == Health::Good);
        for Finding { fact, detail, .. } in notes {
            output::print_line(&escape_control(&format!("note: {fact}; {detail}")))?;
        }
        for Finding { health, fact, detail } in &findings {
            let separator = if detail.is_empty() { "" } else { "; " };
            output::print_error(&escape_control(&format!("{}: {fact}{separator}{detail}", health.name())));
        }
        output::print_line(&verdict(&findings)).map(drop)
    }
}
