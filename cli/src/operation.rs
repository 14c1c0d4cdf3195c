//! Runs the operations of the library, and prints their plans, messages and results.

use std::sync::OnceLock;

use leasehold::{BoxFuture, Error, ErrorKind};
use leasehold_operations::{
    Context, Handle, Meter, Mode, Observer, Operation, Plan, Report, Severity, Status, Summary,
};

use crate::{
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE, Terminated},
    output, progress,
    signals::Signals,
};

static CONTEXT: OnceLock<Context> = OnceLock::new();

/// Creates the context of this process.
pub(crate) fn create_context(is_dry_run: bool, counts_reads: bool, handle: Handle) -> &'static Context {
    let mode = if is_dry_run { Mode::DryRun } else { Mode::Write };
    CONTEXT.get_or_init(|| Context::new(mode, Terminal).counts_reads(counts_reads).with_handle(handle))
}

/// Returns the context of this process, which knows whether the command has `--dry-run`.
pub(crate) fn context() -> &'static Context {
    CONTEXT.get().expect("main creates the context before it runs a command")
}

/// Plans and executes `operation`, and prints both. Returns the exit code.
pub(crate) async fn run(operation: impl Operation, json: bool) -> Result<u8, CliError> {
    let (plan, mut printer) = (operation.plan(context()).await?, Printer::new(json));
    for step in plan.steps(context().mode()).iter().filter(|_| !json) {
        output::print_line(step)?;
    }
    plan.execute(context(), &mut |report| printer.print(&report)).await?;
    printer.finish()
}

/// Prints reports, and keeps the exit code of the worst one.
pub(crate) struct Printer {
    json: bool,
    result: Result<u8, CliError>,
}

impl Printer {
    pub(crate) fn new(json: bool) -> Self {
        Self { json, result: Ok(0) }
    }

    pub(crate) fn print(&mut self, report: &dyn Report) {
        let printed = print_summary(&report.summary(context().mode()), self.json);
        if let Ok(worst) = self.result {
            self.result = printed.map(|code| code.max(worst));
        }
    }

    /// Returns the exit code, or the first error of stdout.
    pub(crate) fn finish(self) -> Result<u8, CliError> {
        self.result
    }
}

/// Prints a result with its messages. Returns the exit code.
pub(crate) fn print_summary(summary: &Summary, json: bool) -> Result<u8, CliError> {
    let printed = print_result(summary, json);
    for (severity, text) in
        summary.messages.iter().filter(|(severity, _)| !json || *severity != Severity::Hint)
    {
        Terminal.message(*severity, text);
    }
    summary.problems.iter().for_each(|problem| output::print_error(problem));
    printed.map(|_| match summary.status {
        Status::Done => 0,
        Status::Negative => EXIT_NEGATIVE,
        Status::Failed => EXIT_FAILED,
    })
}

/// Prints the text or the JSON of a result. Returns `false` if the reader of stdout has exited.
pub(crate) fn print_result(summary: &Summary, json: bool) -> Result<bool, CliError> {
    match json {
        true if !summary.json.is_null() => output::print_json(&summary.json),
        false if !summary.lines.is_empty() => output::print_line(&summary.lines.join("\n")),
        _ => Ok(true),
    }
}

struct Terminal;

impl Observer for Terminal {
    fn message(&self, severity: Severity, text: &str) {
        match severity {
            Severity::Hint | Severity::Note => output::print_note(text),
            Severity::Notice => output::print_error(text),
            Severity::Warning => output::print_warning(text),
        }
    }

    fn meter(&self) -> Meter {
        progress::meter()
    }

    fn interrupted(&self) -> BoxFuture<'static, Error> {
        let signals = Signals::receive();
        Box::pin(async {
            match signals {
                Ok(mut signals) => Terminated(signals.terminated().await).into(),
                Err(error) => Error::new(ErrorKind::Unexpected, error.message),
            }
        })
    }
}
