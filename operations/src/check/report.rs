//! [`CheckReport`]: what a check has covered, found and left out.

use leasehold_core::Result;

use crate::{
    explain,
    health::{Finding, Health, Section},
};

/// The result of a check.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CheckReport {
    /// The result for each topic.
    pub parts: Vec<CheckedPart>,
    /// The things that were not checked, each as a phrase.
    pub not_checked: Vec<String>,
}

/// The result of a check for one topic.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CheckedPart {
    /// The topic, such as `values`, `mirrors` or `snapshots`.
    pub name: &'static str,
    /// The amounts that were checked, such as `listed 3 keys`.
    pub checked: Vec<String>,
    /// The problems, warnings and notes.
    pub findings: Vec<Finding>,
    skipped: Vec<String>,
}

impl CheckReport {
    /// Returns the state of the worst part.
    pub fn health(&self) -> Health {
        self.parts.iter().map(CheckedPart::health).max().unwrap_or(Health::Good)
    }

    /// Returns the findings of all parts.
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.parts.iter().flat_map(|part| &part.findings)
    }

    pub(super) fn new() -> Self {
        Self { parts: Vec::new(), not_checked: Vec::new() }
    }

    /// Adds a part whose check has ended with `result`. An error is a problem.
    pub(super) fn add(&mut self, mut part: CheckedPart, result: Result<()>) {
        if let Err(error) = result {
            part.problem(format!("The check of the {} has failed", part.name), explain(&error));
        }
        self.not_checked.append(&mut part.skipped);
        self.parts.push(part);
    }

    pub(super) fn skip(&mut self, what: &str) {
        self.not_checked.push(what.to_owned());
    }
}

impl CheckedPart {
    /// Returns the state of the worst finding.
    pub fn health(&self) -> Health {
        self.findings.iter().map(|finding| finding.health).max().unwrap_or(Health::Good)
    }

    pub(super) fn new(name: &'static str) -> Self {
        Self { name, checked: Vec::new(), findings: Vec::new(), skipped: Vec::new() }
    }

    /// Adds the findings of a section of the status page.
    pub(super) fn add(&mut self, section: Section) {
        self.findings.extend(section.findings);
    }

    /// Reports something that is missing, or that could not be checked.
    pub(super) fn problem(&mut self, fact: String, detail: impl Into<String>) {
        self.findings.push(Finding { health: Health::Problem, fact, detail: detail.into() });
    }

    /// Reports that a store with a bare URL receives the values of an encrypted one as plain text.
    pub(super) fn plain_text(&mut self, store: &leasehold_stack::Stack) {
        self.warning(
            format!("The values are encrypted, but {} has them as plain text", store.stores().join(", ")),
            "replace that store with a new one whose stack file has the layer encrypt; to keep plain text, name it \
             through a stack file without that layer",
        );
    }

    /// Reports something that may be a mistake.
    pub(super) fn warning(&mut self, fact: String, detail: impl Into<String>) {
        self.findings.push(Finding { health: Health::Warning, fact, detail: detail.into() });
    }

    /// Reports something that fails no check.
    pub(super) fn note(&mut self, fact: String, detail: String) {
        self.findings.push(Finding { health: Health::Good, fact, detail });
    }

    /// Records how much was checked, such as `listed 3 keys`.
    pub(super) fn checked(&mut self, amount: String) {
        self.checked.push(amount);
    }

    /// Records what was not checked.
    pub(super) fn skip(&mut self, what: impl Into<String>) {
        self.skipped.push(what.into());
    }
}
