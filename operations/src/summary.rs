//! [`Summary`]: a result in the forms that people and scripts read.

use serde_json::Value;

/// The importance of a message, from the lowest to the highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// A note that a reader of the JSON does not need.
    Hint,
    /// A fact or a next step, which `--quiet` hides.
    Note,
    /// A fact that is always shown, such as a value that went to the trash.
    Notice,
    /// A risk that does not fail the operation.
    Warning,
}

/// The verdict of a result, from the best to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// All work is done.
    #[default]
    Done,
    /// Nothing has failed, but the goal is not reached.
    Negative,
    /// Some work has failed.
    Failed,
}

/// A result as text and as JSON, with its messages.
#[derive(Debug, Default)]
pub struct Summary {
    /// The result as text.
    pub lines: Vec<String>,
    /// The result as JSON. It is null if there are only messages.
    pub json: Value,
    /// The messages that are not errors.
    pub messages: Vec<(Severity, String)>,
    /// The errors.
    pub problems: Vec<String>,
    /// The verdict.
    pub status: Status,
}

impl Summary {
    /// Creates a summary without text.
    pub fn new(json: Value) -> Self {
        Self { json, ..Self::default() }
    }

    /// Adds a line of text.
    pub fn line(self, line: impl Into<String>) -> Self {
        self.lines([line.into()])
    }

    /// Adds a line of text if `condition` holds.
    pub fn line_if(self, condition: bool, line: impl Into<String>) -> Self {
        self.lines(condition.then(|| line.into()))
    }

    /// Adds lines of text.
    pub fn lines(mut self, lines: impl IntoIterator<Item = String>) -> Self {
        self.lines.extend(lines);
        self
    }

    /// Adds a message if `condition` holds.
    pub fn message_if(self, condition: bool, severity: Severity, text: impl Into<String>) -> Self {
        self.messages(severity, condition.then(|| text.into()))
    }

    /// Adds messages.
    pub fn messages(mut self, severity: Severity, texts: impl IntoIterator<Item = String>) -> Self {
        self.messages.extend(texts.into_iter().map(|text| (severity, text)));
        self
    }

    /// Adds errors. A summary with an error has failed.
    pub fn problems(mut self, problems: impl IntoIterator<Item = String>) -> Self {
        self.problems.extend(problems);
        let has_failed = !self.problems.is_empty();
        self.status_if(has_failed, Status::Failed)
    }

    /// Sets `status` if `condition` holds, unless the verdict is worse already.
    pub fn status_if(self, condition: bool, status: Status) -> Self {
        Self { status: if condition { self.status.max(status) } else { self.status }, ..self }
    }

    /// Appends the summary of a later step, if it has run. Its JSON becomes the field `name`.
    pub(crate) fn followed_by(mut self, name: &str, step: Option<Self>) -> Self {
        let Self { lines, json, messages, problems, status } = step.unwrap_or_default();
        self.json[name] = json;
        self.messages.extend(messages);
        self.lines(lines).problems(problems).status_if(true, status)
    }
}
