//! The command `mirror`: keeps the replicas of a store complete, and restores values from them.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use futures_util::TryStreamExt;
use leasehold_operations::{
    Report,
    ids::SkipIds,
    mirror::{
        members::SetReplicas,
        restore::RestoreMirror,
        sync::{SyncMirrors, open_mirrors},
        trash::{RecoverTrash, read_from_trash},
        verify::VerifyMirrors,
    },
};

use crate::{
    duration,
    exit::CliError,
    operation::{self, Printer, context, print_result},
    output,
    skip_ids::{self, SkipIdsArg},
    store::{StackArg, require_url},
};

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
    Run(RunArgs),
    /// Print when all keys were last compared, and what was missed
    Status(StackArgs),
    /// Print the keys that differ
    Verify(VerifyArgs),
    /// List the trash: the deleted and overwritten values that the replicas still keep
    Kept(TrashArgs),
    /// Make values in the trash the current ones
    Recover(RecoverArgs),
    /// Add, remove or replace replicas, as the stack file says
    SetCopies(SetReplicasArgs),
    /// Copy all values from the replicas to a new store, for a trial or after a loss
    Restore(RestoreArgs),
}

#[derive(Args, Debug)]
struct StackArgs {
    #[command(flatten)]
    file: StackArg,
    /// Print JSON, one line for each mirror, replica or value
    #[arg(long)]
    json: bool,
}

// The options of the commands that delete and overwrite values in a replica.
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
    #[arg(long, value_name = "N", requires = "accept_older_home", value_parser = skip_ids::parse_margin)]
    skip_ids: Option<u64>,
    /// Replace values in the replicas that lack the attribute of a replica; they stay in the trash
    /// for the grace period
    #[arg(long)]
    replace_foreign: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Values that this command deletes or overwrites go to the trash of the replica. `leasehold mirror \
kept` lists them, and `leasehold mirror recover` writes them back.

The command stops if the primary is another store than before, or has gone back in time. If you \
have put an older state of the primary in place on purpose, run it once with --accept-older-home.

A replica keeps the keys that a log or a snapshot still needs. `leasehold mirror verify --heal` \
returns them to the primary. If you have deleted them on purpose, use --accept-older-home.

The exit code is 4 if a key, or a file that is not a key, is missing in a replica.")]
struct RunArgs {
    #[command(flatten)]
    stack: StackArgs,
    #[command(flatten)]
    change: ChangeArgs,
    /// Delete the values in the trash that are older than this [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_retention)]
    grace: Option<Duration>,
}

#[derive(Args, Debug)]
#[command(mut_arg("accept_older_home", |argument| argument.requires("heal")))]
#[command(mut_arg("replace_foreign", |argument| argument.requires("heal")))]
struct VerifyArgs {
    #[command(flatten)]
    stack: StackArgs,
    /// Read and compare all values, not only their versions
    #[arg(long)]
    contents: bool,
    /// Also replace damaged and old values, return lost data of logs and snapshots to the primary,
    /// and delete other values that it lacks
    #[arg(long)]
    heal: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Args, Debug)]
struct TrashArgs {
    #[command(flatten)]
    stack: StackArgs,
    /// Write the value with this id to stdout
    #[arg(long, value_name = "ID", conflicts_with = "json")]
    get: Option<String>,
}

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("values").required(true), after_help = "\
Each value is written to the primary. The value that it replaces goes to the trash in turn, so the \
command can be undone. Existing records of locks and clusters are not replaced, and the exit code \
is 4 then.

Examples:
  leasehold mirror recover stack.toml --since 2h --dry-run
  leasehold mirror recover stack.toml --id 001798000000-4f0c2a9be1d37a55")]
struct RecoverArgs {
    #[command(flatten)]
    stack: StackArgs,
    /// Recover the value with this id in `leasehold mirror kept`; can be repeated
    #[arg(long = "id", value_name = "ID", group = "values")]
    ids: Vec<String>,
    /// Recover, for each key, the first value that was deleted or overwritten within this time
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, group = "values")]
    since: Option<Duration>,
    /// Print the values, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Change `copies` in the stack file first. A new replica must be empty, and the command fills it. A \
replica that is left out keeps its values. Restart all programs with the new file afterwards.

Example:
  leasehold mirror set-copies stack.toml --dry-run")]
struct SetReplicasArgs {
    #[command(flatten)]
    file: StackArg,
    /// Print the plan, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
#[command(
    override_usage = "leasehold mirror restore [OPTIONS] [STACK]\n       leasehold mirror restore [OPTIONS] <PRIMARY> <REPLICA>...",
    after_help = "\
With URLs or --read-only, the command only reads the replicas, so you can try it at any time.

With a stack file, the new store also takes the replicas over, and they refuse the old primary \
from then on. Stop all programs that use the mirror. In the stack file, replace the URL of the \
lost store with that of a new, empty one. Then run this command. If it is interrupted, run it \
again.

Each key receives the newest value that a replica has. Writes that were not copied before the loss \
are lost. If a log has a gap, it is cut there, and the command exits with 4.

Examples:
  leasehold mirror restore stack.toml --dry-run
  leasehold mirror restore stack.toml --region us
  leasehold mirror restore fs:/srv/trial s3://backup"
)]
struct RestoreArgs {
    /// The stack file, instead of --config; or the URL of the new primary, if replicas follow
    #[arg(value_name = "STACK|PRIMARY")]
    first: Option<String>,
    /// The URLs of all replicas
    #[arg(value_name = "REPLICA")]
    replicas: Vec<String>,
    /// The name of the lost region; can be repeated
    #[arg(long = "region", value_name = "NAME", conflicts_with = "replicas")]
    regions: Vec<String>,
    /// Only read the replicas, so that they continue to follow their primary
    #[arg(long)]
    read_only: bool,
    /// Take the replicas over although their primary still exists
    #[arg(long, conflicts_with_all = ["replicas", "read_only"])]
    force: bool,
    /// Restore what the replicas have, although values may be missing
    #[arg(long)]
    allow_incomplete: bool,
    /// Take the replicas over with a trial restore that was changed, and copy its changes to them
    #[arg(long, conflicts_with_all = ["replicas", "read_only"])]
    accept_changes: bool,
    #[command(flatten)]
    skip_ids: SkipIdsArg,
    /// Print the plan, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: MirrorArgs, url: Option<String>) -> Result<u8, CliError> {
    match arguments.command {
        MirrorCommand::Run(RunArgs { stack, change, grace }) => {
            operation::run(SyncMirrors { grace, ..change.to_sync(stack.file.or(url)?) }, stack.json).await
        }
        MirrorCommand::Status(stack) => print_status(&stack.file.or(url)?, stack.json).await,
        MirrorCommand::Verify(VerifyArgs { stack, contents, heal, change }) => {
            let sync = change.to_sync(stack.file.or(url)?);
            operation::run(VerifyMirrors { sync, contents, heal }, stack.json).await
        }
        MirrorCommand::Kept(TrashArgs { stack, get }) => {
            print_trash(&stack.file.or(url)?, get, stack.json).await
        }
        MirrorCommand::Recover(RecoverArgs { stack, ids, since, .. }) => {
            operation::run(RecoverTrash { url: stack.file.or(url)?, ids, since }, stack.json).await
        }
        MirrorCommand::SetCopies(SetReplicasArgs { file, json, .. }) => {
            operation::run(SetReplicas { url: file.or(url)? }, json).await
        }
        MirrorCommand::Restore(arguments) => {
            let restore = RestoreMirror {
                url: require_url(arguments.first.or(url))?,
                replicas: arguments.replicas,
                regions: arguments.regions,
                read_only: arguments.read_only,
                force: arguments.force,
                allow_incomplete: arguments.allow_incomplete,
                accept_changes: arguments.accept_changes,
                skip_ids: arguments.skip_ids.into(),
            };
            operation::run(restore, arguments.json).await
        }
    }
}

impl ChangeArgs {
    fn to_sync(&self, url: String) -> SyncMirrors {
        let Self { accept_older_home, skip_ids: margin, replace_foreign, .. } = *self;
        SyncMirrors { url, accept_older_home, skip_ids: SkipIds { margin }, replace_foreign, grace: None }
    }
}

async fn print_status(url: &str, json: bool) -> Result<u8, CliError> {
    let mut printer = Printer::new(json);
    for mirror in open_mirrors(context(), url).await?.1.mirrors {
        for status in mirror.status().await {
            printer.print(&status);
            if let Some(error) = status.error.filter(|_| !json) {
                output::print_error(&error.to_string());
            }
        }
    }
    printer.finish()
}

/// Prints the value with this `id`, or else lists all.
async fn print_trash(url: &str, id: Option<String>, json: bool) -> Result<u8, CliError> {
    let (stack, opened) = open_mirrors(context(), url).await?;
    if let Some(id) = id {
        let value = read_from_trash(&stack, &opened.mirrors, &id).await?;
        return output::print_bytes(&value.bytes().await?).map(|_| 0);
    }
    for mirror in &opened.mirrors {
        let mut values = mirror.kept();
        while let Some(value) = values.try_next().await? {
            if !print_result(&value.summary(context().mode()), json)? {
                return Ok(0);
            }
        }
    }
    Ok(0)
}
