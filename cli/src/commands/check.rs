//! The command `check`: finds what a store or its backup lacks, and changes nothing.

use std::time::Duration;

use clap::Args;
use leasehold_operations::{
    check::{Audit, CheckReport},
    health::{Finding, Health, verdict},
    stores::open::shared_stack,
};
use serde_json::{Value, json};

use crate::{
    duration,
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    operation::context,
    output,
    store::StackArg,
    table::{Table, escape_control},
};

#[derive(Args, Debug)]
#[command(after_help = "\
It compares the lists of all stores: cold values, replicas, partitions, logs and their blocks. \
With --repository, it verifies the newest snapshot of this store. It prints how much it has \
checked, and what it has not. It writes nothing, so it needs only the permission to read.

Exits with 4 if something is missing or could not be checked. Exits with 1 if there are only \
warnings, such as an old snapshot.

Examples:
  leasehold check stack.toml --repository s3://backup/data
  leasehold --store ./data check --read")]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    file: StackArg,
    /// Also check that this repository has a complete snapshot of the store
    #[arg(long, value_name = "URL")]
    repository: Option<String>,
    /// Use only the series whose newest snapshot has this name, as that of a read-only store
    #[arg(long, requires = "repository")]
    name: Option<String>,
    /// Also read all values, replicas, messages and blocks, and the data of the snapshot
    #[arg(long)]
    read: bool,
    /// Warn if the last snapshot, sync or tier run is older than this
    #[arg(long, value_name = "DURATION", default_value = "2d", value_parser = duration::parse)]
    max_age: Duration,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: CheckArgs, url: Option<String>) -> Result<u8, CliError> {
    let CheckArgs { file, repository, name, read, max_age, json } = arguments;
    let stack_file = file.or(url)?;
    let (stack, repository) =
        (shared_stack(&stack_file)?, repository.as_deref().map(shared_stack).transpose()?);
    let report = Audit { stack, stack_file, repository, name, read, max_age }.run(context()).await?;
    if json { print_json(&report) } else { print_text(&report) }?;
    Ok(match report.health() {
        Health::Good => 0,
        Health::Warning => EXIT_NEGATIVE,
        Health::Problem => EXIT_FAILED,
    })
}

fn print_json(report: &CheckReport) -> Result<bool, CliError> {
    let finding = |it: &Finding| json!({"state": it.health.name(), "fact": it.fact, "detail": it.detail});
    let parts = Value::from_iter(report.parts.iter().map(|part| {
        let (state, findings) = (part.health().name(), Value::from_iter(part.findings.iter().map(finding)));
        json!({"part": part.name, "state": state, "checked": part.checked, "findings": findings})
    }));
    output::print_json(
        &json!({"state": report.health().name(), "parts": parts, "not_checked": report.not_checked}),
    )
}

/// Prints the findings to stderr, so that a timer can drop everything else.
fn print_text(report: &CheckReport) -> Result<bool, CliError> {
    let mut table = Table::new(["PART", "STATE", "CHECKED"]);
    for part in &report.parts {
        table.add_row([part.name.to_owned(), part.health().name().to_owned(), part.checked.join(", ")]);
    }
    output::print_line(&table.text(output::stdout_has_colors()))?;
    for what in &report.not_checked {
        output::print_line(&format!("not checked: {}", escape_control(what)))?;
    }
    let (notes, findings): (Vec<_>, Vec<_>) = report.findings().partition(|it| it.health == Health::Good);
    for note in notes {
        output::print_line(&escape_control(&format!("note: {note}")))?;
    }
    for finding in &findings {
        output::print_error(&escape_control(&format!("{}: {finding}", finding.health.name())));
    }
    output::print_line(&verdict(&findings))
}
