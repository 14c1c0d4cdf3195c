//! The command `tier`: moves values that are not used to the cold store.

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use leasehold::{Stack, layers::TieredStore};
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
    store::require_url,
};

#[derive(Args, Debug)]
#[command(after_help = "\
The stack file combines a hot and a cold store:

  store = { hot = \"fs:/srv/fast\", cold = \"s3://archive\", min-idle = \"7d\" }

Run it regularly, for example every hour. Several runs at the same time are safe, but they repeat \
each other's work.")]
pub(crate) struct TierArgs {
    #[command(subcommand)]
    command: TierCommand,
}

#[derive(Subcommand, Debug)]
enum TierCommand {
    /// Move values that are not used to the cold store, and delete old ones there
    Run(TierOptions),
    /// Print how many values are in each store
    Status(TierOptions),
}

#[derive(Args, Debug)]
struct TierOptions {
    /// The stack file, instead of --config
    #[arg(value_name = "STACK")]
    file: Option<String>,
    /// Print one line of JSON for each pair of stores
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: TierArgs, url: Option<String>) -> Result<u8, CliError> {
    let (TierCommand::Run(options) | TierCommand::Status(options)) = &arguments.command;
    let url = require_url(options.file.clone().or(url))?;
    let opened = Stack::from_url(&url)?.open_existing().await?;
    if opened.tiered.is_empty() {
        return Err(CliError::usage(format!("{url} has no hot and cold store; see leasehold tier --help")));
    }
    let mut code = 0;
    for tiered in &opened.tiered {
        match arguments.command {
            TierCommand::Run(_) => code = code.max(run_pass(tiered, options.json).await?),
            TierCommand::Status(_) => print_usage(tiered, options.json).await?,
        }
    }
    Ok(code)
}

/// Moves the values of one pair of stores. Returns the exit code.
async fn run_pass(tiered: &TieredStore, json: bool) -> Result<u8, CliError> {
    let stats = tiered.run().await?;
    if json {
        output::print_json(&json!({
            "moved": stats.moved,
            "moved_bytes": stats.moved_bytes,
            "deleted": stats.swept,
            "failed": stats.failed,
        }))?;
    } else {
        let (moved, size) = (output::values(stats.moved), HumanBytes(stats.moved_bytes));
        let deleted = output::count(stats.swept, "old one", "old ones");
        output::print_line(&format!("moved {moved} ({size}), deleted {deleted}"))?;
    }
    if stats.failed == 0 {
        return Ok(0);
    }
    let failed = output::count(stats.failed, "value was", "values were");
    output::print_error(&format!("{failed} not moved or deleted; run the command again"));
    Ok(EXIT_FAILED)
}

async fn print_usage(tiered: &TieredStore, json: bool) -> Result<(), CliError> {
    let usage = tiered.usage().await?;
    if json {
        output::print_json(&json!({
            "hot": {"values": usage.hot_values, "bytes": usage.hot_bytes},
            "cold": {"values": usage.cold_values, "bytes": usage.cold_bytes},
        }))?;
        return Ok(());
    }
    for (name, values, bytes) in
        [("hot", usage.hot_values, usage.hot_bytes), ("cold", usage.cold_values, usage.cold_bytes)]
    {
        output::print_line(&format!("{name:4}  {}, {}", output::values(values), HumanBytes(bytes)))?;
    }
    Ok(())
}
