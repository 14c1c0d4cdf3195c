//! The command `maintain`: all work that a store needs from a timer.

use std::time::Duration;

use clap::Args;
use leasehold_operations::{
    maintain::{MaintainedPart, Maintenance},
    stores::open::shared_stack,
};

use crate::{
    duration,
    exit::{CliError, EXIT_FAILED, EXIT_NOT_ACQUIRED},
    operation::{Printer, context},
    output,
    store::StackArg,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Run it once an hour, on one host or on all. It does what the store needs:

  locks       removes the sessions of processes that have ended
  log         compacts each log, and applies its retention
  scaling     resizes each log that has rules for that
  blocks      writes the missing copies in the block stores of a log
  workers     removes the records of long dead workers of a log
  partitions  finishes moves, and deletes what they have left; starts none
  tier        moves unused values to the cold store, and deletes old ones there
  mirror      brings the replicas and the regions up to date

A part that fails does not stop the others. Exits with 4 if one has failed, with 75 if another \
process maintains the store, and with 70 if one has taken over. It creates no snapshot.

Examples:
  leasehold maintain stack.toml
  leasehold --store ./data maintain --dry-run")]
pub(crate) struct MaintainArgs {
    #[command(flatten)]
    file: StackArg,
    /// Print what would change, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Delete the values in the trash of a mirror when they are this old [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_retention)]
    grace: Option<Duration>,
    /// Print one line of JSON for each part
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: MaintainArgs, url: Option<String>) -> Result<u8, CliError> {
    let plan = Maintenance::plan(context(), shared_stack(&arguments.file.or(url)?)?, arguments.grace).await?;
    let (mut printer, mut parts, mut failed) = (Printer::new(arguments.json), 0, 0);
    let mut print = |part: MaintainedPart| {
        parts += 1;
        failed += u64::from(!part.problems().is_empty());
        printer.print(&part);
    };
    if let Some(holder) = plan.execute(context(), &mut print).await? {
        let message = format!("{holder} maintains the store already; nothing was done");
        return Err(CliError::new(EXIT_NOT_ACQUIRED, if output::is_quiet() { "" } else { &message }));
    }
    printer.finish()?;
    if failed > 0 {
        let parts = output::count(parts, "part", "parts");
        return Err(CliError::new(EXIT_FAILED, format!("{failed} of {parts} failed")));
    }
    if parts == 0 && !arguments.json {
        output::print_line("nothing to do: the store has no log, tier, replica or partition")?;
    }
    Ok(0)
}
