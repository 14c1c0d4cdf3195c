//! The command `mirror`: keeps the replicas of a store complete, and restores values from them.

mod kept;
mod members;
mod pass;
mod restore;
mod status;
mod verify;

use clap::{Args, Subcommand};
use leasehold::{
    OpenStack, Stack,
    layers::{MirrorOptions, MirrorStore},
};

use crate::{adopt::adopt_recovered, exit::CliError, ids::SkipIds, opened_stores, output, store::StackArg};
pub(crate) use members::open_members;
pub(crate) use pass::{copy_keys, run_pass, sync_mirrors};

#[derive(Args, Debug)]
#[command(after_help = "\
The stack file combines a primary (setting `home`) with its replicas (setting `copies`):

  store = { home = \"fs:/srv/data\", copies = [\"s3://backup\"] }

Programs copy their own writes. Run `leasehold mirror run` once a day, so that writes of programs \
that were killed are copied, too.

To add, remove or replace a replica, change the stack file and run `leasehold mirror set-copies`. \
If the primary or a region is lost, put a new store in its place and run `leasehold mirror \
restore`. To change `write-anywhere`, see `leasehold geo set-patterns --help`.")]
pub(crate) struct MirrorArgs {
    #[command(subcommand)]
    command: MirrorCommand,
}

#[derive(Subcommand, Debug)]
enum MirrorCommand {
    /// Sync the replicas (anti-entropy): compare all keys, and copy those that differ
    Run(pass::RunArgs),
    /// Print when all keys were last compared, and what was missed
    Status(StackArgs),
    /// Print the keys that differ
    Verify(verify::VerifyArgs),
    /// List the trash: the deleted and overwritten values that the replicas still keep
    Kept(kept::KeptArgs),
    /// Make values in the trash the current ones
    Recover(kept::RecoverArgs),
    /// Add, remove or replace replicas, as the stack file says
    SetCopies(members::SetCopiesArgs),
    /// Copy all values from the replicas to a new store, for a trial or after a loss
    Restore(restore::RestoreArgs),
}

#[derive(Args, Debug)]
struct StackArgs {
    #[command(flatten)]
    file: StackArg,
    /// Print JSON, one line for each mirror, replica or value
    #[arg(long)]
    json: bool,
}

/// The options of the commands that delete and overwrite values in a replica.
#[derive(Args, Debug)]
struct ChangeArgs {
    /// Print what would change, and write nothing; with --verbose, also each key
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Make the replicas follow a primary that was replaced by an older state; they keep their
    /// newer values for the grace period
    #[arg(long)]
    accept_older_home: bool,
    /// The number of ids that each sequence and counter of an older primary skips; see
    /// `adopt --help`
    #[arg(long, value_name = "N", requires = "accept_older_home", value_parser = crate::ids::parse_margin)]
    skip_ids: Option<u64>,
    /// Replace values in the replicas that lack the attribute of a replica; they stay in the trash
    /// for the grace period
    #[arg(long)]
    replace_foreign: bool,
}

pub(crate) async fn run(arguments: MirrorArgs, url: Option<String>) -> Result<u8, CliError> {
    match arguments.command {
        MirrorCommand::Run(arguments) => arguments.run(url).await,
        MirrorCommand::Status(arguments) => status::run(arguments, url).await,
        MirrorCommand::Verify(arguments) => arguments.run(url).await,
        MirrorCommand::Kept(arguments) => Box::pin(arguments.run(url)).await,
        MirrorCommand::Recover(arguments) => arguments.run(url).await,
        MirrorCommand::SetCopies(arguments) => Box::pin(arguments.run(url)).await,
        MirrorCommand::Restore(arguments) => Box::pin(arguments.run(url)).await,
    }
}

impl StackArgs {
    /// Opens the mirrors that the stack file describes.
    async fn open(&self, url: Option<String>) -> Result<Vec<MirrorStore>, CliError> {
        Ok(self.open_stack(url).await?.1.mirrors)
    }

    /// Works like [`open`](Self::open), but returns the whole stack.
    async fn open_stack(&self, url: Option<String>) -> Result<(Stack, OpenStack), CliError> {
        let stack = Stack::from_url(&self.file.or(url)?)?;
        let opened = opened_stores::add_complete(stack.open_existing().await?)?;
        if opened.mirrors.is_empty() {
            return Err(CliError::usage("the store has no replicas; see leasehold mirror --help"));
        }
        Ok((stack, opened))
    }
}

impl ChangeArgs {
    fn options(&self) -> MirrorOptions {
        let mut options = MirrorOptions::default();
        if self.dry_run {
            options = options.dry_run();
        }
        if self.accept_older_home {
            options = options.accept_older_home().keep_trash();
        }
        if self.replace_foreign {
            options = options.replace_foreign();
        }
        options
    }

    /// Skips the ids that were allocated after the state of an accepted primary.
    async fn finish(&self, stack: &Stack, opened: &OpenStack) -> Result<(), CliError> {
        let is_recovery = self.accept_older_home && !self.dry_run;
        let margin = if is_recovery { self.skip_ids } else { Some(0) };
        if is_recovery {
            Box::pin(adopt_recovered(&opened.store)).await?;
        }
        Box::pin(SkipIds { margin }.raise_above_kept(stack, opened)).await
    }
}

fn keys(number: u64) -> String {
    output::count(number, "key", "keys")
}

/// Prints how the values can be recovered that a command has deleted or overwritten.
fn print_kept(kept: u64, is_dry_run: bool) {
    if let Some(note) = describe_kept(kept, is_dry_run) {
        output::print_note(&note);
    }
}

fn describe_kept(kept: u64, is_dry_run: bool) -> Option<String> {
    let values = output::count(kept, "deleted or overwritten value is", "deleted or overwritten values are");
    (kept > 0 && !is_dry_run)
        .then(|| format!("{values} in the trash for the grace period; see leasehold mirror kept"))
}

/// Prints the error for files or objects in the primary that no replica has.
fn print_omitted(omitted: u64) {
    if let Some(error) = describe_omitted(omitted) {
        output::print_error(&error);
    }
}

fn describe_omitted(omitted: u64) -> Option<String> {
    let names = output::count(
        omitted,
        "name in the primary is not a valid key",
        "names in the primary are not valid keys",
    );
    (omitted > 0).then(|| {
        format!(
            "{names}, so the replica is not complete; move these files or objects out of the store, and add them \
             with leasehold import"
        )
    })
}
