//! The command `geo`: manages the keys that every region writes.

mod conflicts;

use clap::{Args, Subcommand};
use leasehold_operations::mirror::patterns::SetPatterns;

use crate::{exit::CliError, operation, store::StackArg};

#[derive(Args, Debug)]
#[command(after_help = "\
The stack file names the multi-primary keys, which every region writes (setting `write-anywhere`):

  store = { region = \"eu\", write-anywhere = \"carts/**\", regions = [...] }

Syncs, comparisons and the replacement of a lost region are in `leasehold mirror`.")]
pub(crate) struct GeoArgs {
    #[command(subcommand)]
    command: GeoCommand,
}

#[derive(Subcommand, Debug)]
enum GeoCommand {
    /// List and resolve the keys that several regions have written at the same time
    Conflicts(conflicts::ConflictsArgs),
    /// Add or remove patterns of multi-primary keys, as the stack file says
    SetPatterns(SetPatternsArgs),
}

#[derive(Args, Debug)]
#[command(after_help = "\
Stop the programs in all regions, and change `write-anywhere` in all stack files. Then run this \
command in one region. All keys keep their values. A program that still runs receives errors until \
you restart it. If the command is interrupted, run it again.

Example:
  leasehold geo set-patterns stack.toml --dry-run")]
struct SetPatternsArgs {
    #[command(flatten)]
    file: StackArg,
    /// Allow removing a pattern that has keys; only their primary region writes them afterwards
    #[arg(long)]
    allow_removal: bool,
    /// Print the plan, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: GeoArgs, url: Option<String>) -> Result<u8, CliError> {
    match arguments.command {
        GeoCommand::Conflicts(arguments) => arguments.run(url).await,
        GeoCommand::SetPatterns(SetPatternsArgs { file, allow_removal, json, .. }) => {
            operation::run(SetPatterns { url: file.or(url)?, allow_removal }, json).await
        }
    }
}
