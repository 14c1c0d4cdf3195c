//! The command `routes`: changes which store has which keys.

use clap::{Args, Subcommand};
use leasehold_operations::routes::ChangeRoute;

use crate::{exit::CliError, operation};

#[derive(Args, Debug)]
#[command(after_help = "\
The stack file names the stores, and the keys of each:

  store = [{ keys = \"wal/**\", url = \"s3://fast\" }, { url = \"fs:/srv/data\" }]

To change the patterns, or to add, replace or remove a store, write a second stack file. Stop all \
processes, and run:

  leasehold routes change old.toml new.toml

If a store is lost, the others can still be read by their own URLs.")]
pub(crate) struct RoutesArgs {
    #[command(subcommand)]
    command: RoutesCommand,
}

#[derive(Subcommand, Debug)]
enum RoutesCommand {
    /// Move the keys from the stores of one route to those of another one
    Change(ChangeArgs),
}

#[derive(Args, Debug)]
#[command(after_help = "\
Stop all processes that use the stores first, and start them with NEW afterwards. One of OLD and NEW \
can be a single store.

No value is overwritten, and each is deleted only after it was read in its new store. If the command \
is interrupted, run it again. To undo it, exchange OLD and NEW.")]
struct ChangeArgs {
    /// The stack file that the processes have used
    #[arg(value_name = "OLD")]
    old: String,
    /// The stack file that they will use
    #[arg(value_name = "NEW")]
    new: String,
    /// Print the plan, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: RoutesArgs) -> Result<u8, CliError> {
    let RoutesCommand::Change(ChangeArgs { old, new, json, .. }) = arguments.command;
    operation::run(ChangeRoute { old, new }, json).await
}
