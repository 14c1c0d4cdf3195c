//! The command `geo`: manages the keys that every region writes.

mod conflicts;

use clap::{Args, Subcommand};
use leasehold::{CopiedStores, Job, Stack, layers::MirrorOptions};

use crate::{
    exit::CliError,
    mirror::{open_members, run_pass},
    output,
    store::StackArg,
};
pub(crate) use conflicts::{merge_regions, warn_of_conflicts};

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
}

pub(crate) async fn run(arguments: GeoArgs, url: Option<String>) -> Result<u8, CliError> {
    match arguments.command {
        GeoCommand::Conflicts(arguments) => arguments.run(url).await,
        GeoCommand::SetPatterns(arguments) => Box::pin(arguments.run(url)).await,
    }
}

impl SetPatternsArgs {
    async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        let stack = Stack::from_url(&self.file.or(url)?)?;
        let stores = open_members(&stack, |_| false, self.dry_run).await?;
        Box::pin(stack.check_job(Job::Move)).await?;
        let Ok(CopiedStores::Geo(geo)) = stack.copied_stores(&stores) else {
            return Err(CliError::usage("the store has no regions; use the stack file that has `regions`"));
        };
        let change = Box::pin(geo.plan_patterns()).await?;
        let [added, removed] = [change.added, change.removed].map(|keys| output::count(keys, "key", "keys"));
        output::print_line(&format!("make {added} writable in every region, and give {removed} a primary"))?;
        if self.dry_run {
            return Ok(0);
        }
        if change.removed > 0 && !self.allow_removal {
            return Err(CliError::usage(
                "the stack file lacks a pattern that has keys, so nothing was changed; compare it with those of \
                 the other regions, and add --allow-removal if the pattern is meant to go",
            ));
        }
        let regions = Box::pin(change.run()).await?;
        let code = run_pass(&regions, MirrorOptions::default().keep_trash(), false, false).await?;
        output::print_note("start the programs of all regions with these patterns");
        Ok(code)
    }
}
