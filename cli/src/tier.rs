//! The command `tier`: moves unused values to the cold store.

mod change;
mod pair;

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use leasehold::{
    OpenStack, Stack,
    layers::{TierPass, TierPassOptions, TieredStore, TieringStats},
};
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_FAILED},
    opened_stores, output,
    pass_report::{PassReport, print_problems},
    progress::with_progress,
    store::StackArg,
};
use change::{ChangeOptions, MoveArgs, RecoverArgs};

#[derive(Args, Debug)]
#[command(after_help = "\
The stack file combines a hot and a cold store:

  store = { hot = \"fs:/srv/fast\", cold = \"s3://archive\", min-idle = \"7d\" }

Run `leasehold maintain` or `tier run` every hour. Several runs at the same time are safe, but they \
repeat each other's work.")]
pub(crate) struct TierArgs {
    #[command(subcommand)]
    command: TierCommand,
}

#[derive(Subcommand, Debug)]
enum TierCommand {
    /// Move unused values to the cold store, and delete old ones there
    Run(RunArgs),
    /// Print the values in each store, the hits of promoted ones, and the problems of the last run
    Status(TierOptions),
    /// Repair a hot store that was copied without extended attributes
    Repair(ChangeOptions),
    /// Restore the cold values in a hot store that is new, old, or has lost its record
    Recover(RecoverArgs),
    /// Copy the hot store into another one, which replaces it
    Move(MoveArgs),
}

#[derive(Args, Debug)]
struct TierOptions {
    #[command(flatten)]
    file: StackArg,
    /// Print one line of JSON for each pair of stores
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
A cold value whose key was written or deleted stays for a grace period, 7 days unless the stack file \
sets `grace`. The exit code is 4 if a value was not moved or deleted, or cannot be read.")]
struct RunArgs {
    #[command(flatten)]
    options: TierOptions,
    /// Only print what would be moved and deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Also delete unused cold values whose names show no owner, after the grace period
    ///
    /// Use it only if no other tiered store has ever written below the prefix of the cold store.
    #[arg(long)]
    sweep_unowned: bool,
}

pub(crate) async fn run(arguments: TierArgs, url: Option<String>) -> Result<u8, CliError> {
    let mut code = 0;
    match arguments.command {
        TierCommand::Run(arguments) => {
            let opened = open(&arguments.options, url).await?;
            for tiered in opened.tiered {
                let mut report = run_pass(&tiered, arguments.dry_run, arguments.sweep_unowned).await?;
                // The JSON has the numbers of the notes.
                report.notes.retain(|_| !arguments.options.json);
                code = code.max(report.print(arguments.options.json)?);
            }
        }
        TierCommand::Status(options) => {
            for tiered in open(&options, url).await?.tiered {
                code = code.max(print_status(&tiered, options.json).await?);
            }
        }
        TierCommand::Repair(options) => code = change::repair(options, url).await?,
        TierCommand::Recover(arguments) => code = change::recover(arguments, url).await?,
        TierCommand::Move(arguments) => code = change::move_hot(arguments, url).await?,
    }
    Ok(code)
}

async fn open(options: &TierOptions, url: Option<String>) -> Result<OpenStack, CliError> {
    let url = options.file.or(url)?;
    let opened = opened_stores::add_complete(Stack::from_url(&url)?.open_existing().await?)?;
    if opened.tiered.is_empty() {
        return Err(CliError::usage(format!("{url} has no hot and cold store; see leasehold tier --help")));
    }
    Ok(opened)
}

/// Moves the values of one pair of stores.
pub(crate) async fn run_pass(
    tiered: &TieredStore,
    is_dry_run: bool,
    sweeps_unowned: bool,
) -> Result<PassReport, CliError> {
    let options = TierPassOptions::default().dry_run(is_dry_run).sweep_unowned(sweeps_unowned);
    let describe = |stats: TieringStats| {
        let (moved, size) = (output::values(stats.moved), HumanBytes(stats.moved_bytes));
        let deleted = output::count(stats.swept, "old one", "old ones");
        match is_dry_run {
            true => format!("would move {moved} ({size}), and delete {deleted}"),
            false => format!("moved {moved} ({size}), deleted {deleted}"),
        }
    };
    let pass = with_progress(tiered.run_with(options), || describe(tiered.progress())).await?;
    let stats = pass.stats;
    let mut report =
        PassReport { problems: problems(&pass), ..PassReport::new(describe(stats), pass_json(&pass)) };
    report.json["dry_run"] = is_dry_run.into();
    if stats.kept > 0 {
        let kept = output::count(stats.kept, "old value stays", "old values stay");
        report.notes.push(format!("{kept} in the cold store until the grace period ends"));
    }
    if stats.unowned > 0 {
        let unowned = output::count(stats.unowned, "unused value has", "unused values have");
        report.notes.push(format!("{unowned} no owner; see leasehold tier run --help"));
    }
    Ok(report)
}

/// Prints the values in each store and the last run. Returns the exit code.
async fn print_status(tiered: &TieredStore, json: bool) -> Result<u8, CliError> {
    let (usage, last_pass) = (tiered.usage().await?, tiered.last_pass().await?);
    if json {
        output::print_json(&json!({
            "hot": {"values": usage.hot_values, "bytes": usage.hot_bytes},
            "cold": {"values": usage.cold_values, "bytes": usage.cold_bytes},
            "promoted": {"bytes": usage.promoted_bytes, "hits": usage.promoted_hits, "misses": usage.promoted_misses},
            "damaged": usage.damaged,
            "last_pass": last_pass.as_ref().map(pass_json),
        }))?;
    } else {
        for (name, values, bytes) in
            [("hot", usage.hot_values, usage.hot_bytes), ("cold", usage.cold_values, usage.cold_bytes)]
        {
            output::print_line(&format!("{name:4}  {}, {}", output::values(values), HumanBytes(bytes)))?;
        }
        if usage.promoted_bytes + usage.promoted_hits + usage.promoted_misses > 0 {
            let hits = output::count(usage.promoted_hits, "hit", "hits");
            let misses = output::count(usage.promoted_misses, "miss", "misses");
            output::print_line(&format!("promoted  {}, {hits}, {misses}", HumanBytes(usage.promoted_bytes)))?;
        }
        if let Some(pass) = &last_pass {
            let state = if pass.is_complete() { "complete" } else { "not complete" };
            output::print_note(&format!(
                "the last run ended at {}, and was {state}",
                output::rfc3339(pass.ended)
            ));
        }
    }
    if usage.damaged > 0 {
        let damaged = output::count(usage.damaged, "stub has lost its", "stubs have lost their");
        return Err(CliError::new(EXIT_FAILED, format!("{damaged} attributes; run leasehold tier repair")));
    }
    Ok(last_pass.as_ref().map_or(0, |pass| print_problems(&problems(pass))))
}

fn pass_json(pass: &TierPass) -> serde_json::Value {
    let stats = pass.stats;
    json!({
        "moved": stats.moved,
        "moved_bytes": stats.moved_bytes,
        "deleted": stats.swept,
        "kept": stats.kept,
        "unowned": stats.unowned,
        "failed": stats.failed,
        "damaged": stats.damaged,
        "missing": stats.missing,
        "complete": pass.is_complete(),
        "problems": pass.problems,
        "ended": output::rfc3339(pass.ended),
    })
}

/// Returns the messages about what a run has missed.
fn problems(pass: &TierPass) -> Vec<String> {
    let mut problems = pass.problems.clone();
    let unreadable = pass.stats.damaged + pass.stats.missing;
    if unreadable > 0 {
        problems.push(format!("{} cannot be read", output::values(unreadable)));
    }
    if pass.stats.failed > unreadable {
        let failed = output::count(pass.stats.failed - unreadable, "value was", "values were");
        problems.push(format!("{failed} not moved or deleted; run leasehold tier run again"));
    }
    problems
}
