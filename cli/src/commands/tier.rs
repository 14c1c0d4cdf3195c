//! The command `tier`: moves unused values to the cold store.

use clap::{Args, Subcommand};
use leasehold_operations::tier::{
    RunTiers, TierStatus,
    change::{MoveTier, RecoverTier, RepairTier},
    open_tiers,
};

use crate::{
    exit::CliError,
    operation::{self, Printer, context},
    skip_ids::SkipIdsArg,
    store::StackArg,
};

/// The options of a recovery that have no meaning if it only reads.
const TAKEOVER_OPTIONS: [&str; 3] = ["force", "prefer_cold", "cold_is_lost"];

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

#[derive(Args, Debug)]
struct ChangeOptions {
    #[command(flatten)]
    options: TierOptions,
    /// Only print the plan
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
If the hot store is only not mounted, mount it instead: this command cannot restore values that were \
never moved to the cold store.

Stop all processes that use the stores. If the hot store is lost, write the URL of an empty store, or \
of a restored backup, into the stack file as `hot`. Each key then receives its last cold value, \
unless the hot store has a later one. Keys return that were deleted within the grace period.

With a stack file, the command takes the cold store over, and the previous hot store is refused \
afterwards. It deletes nothing. If it is interrupted, run it again.

With two URLs or with --read-only, it only reads the cold store, and copies its values into an empty \
store. Use that for a trial. After an interruption, it needs another empty store.

Examples:
  leasehold tier recover stack.toml --dry-run
  leasehold tier recover fs:/srv/trial s3://archive")]
struct RecoverArgs {
    #[command(flatten)]
    change: ChangeOptions,
    /// The URL of the cold store, if STACK is the URL of an empty store; implies --read-only
    #[arg(value_name = "COLD", conflicts_with_all = TAKEOVER_OPTIONS)]
    cold: Option<String>,
    /// Only read the cold store, and copy its values into the empty hot store
    #[arg(long, conflicts_with_all = TAKEOVER_OPTIONS)]
    read_only: bool,
    /// Take the cold store over although its hot store still exists
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    skip_ids: SkipIdsArg,
    /// Use the last cold value also if the hot store has one with a later time
    ///
    /// Use it for an old clone whose files have the time at which they were copied.
    #[arg(long)]
    prefer_cold: bool,
    /// Accept an empty store in place of the cold store, whose values are lost
    #[arg(long)]
    cold_is_lost: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Stop all processes that use the stores, and write the URL of an empty store into the stack file as \
`hot`. The old hot store keeps its values, but no stack opens it afterwards. If the command is \
interrupted, run it again.

Example:
  leasehold tier move stack.toml --from fs:/srv/old-disk")]
struct MoveArgs {
    #[command(flatten)]
    change: ChangeOptions,
    /// The hot store that the stack file had before
    #[arg(long, value_name = "URL")]
    from: String,
}

pub(crate) async fn run(arguments: TierArgs, url: Option<String>) -> Result<u8, CliError> {
    match arguments.command {
        TierCommand::Run(RunArgs { options, sweep_unowned, .. }) => {
            operation::run(RunTiers { url: options.file.or(url)?, sweep_unowned }, options.json).await
        }
        TierCommand::Status(options) => {
            let mut printer = Printer::new(options.json);
            for tiered in open_tiers(context(), &options.file.or(url)?).await? {
                printer
                    .print(&TierStatus { usage: tiered.usage().await?, last_run: tiered.last_pass().await? });
            }
            printer.finish()
        }
        TierCommand::Repair(ChangeOptions { options, .. }) => {
            operation::run(RepairTier { url: options.file.or(url)? }, options.json).await
        }
        TierCommand::Recover(arguments) => {
            let RecoverArgs { change, cold, read_only, force, prefer_cold, cold_is_lost, .. } = arguments;
            let (url, skip_ids) = (change.options.file.or(url)?, arguments.skip_ids.into());
            let recover = RecoverTier { url, cold, read_only, force, skip_ids, prefer_cold, cold_is_lost };
            operation::run(recover, change.options.json).await
        }
        TierCommand::Move(MoveArgs { change, from }) => {
            operation::run(MoveTier { url: change.options.file.or(url)?, from }, change.options.json).await
        }
    }
}
