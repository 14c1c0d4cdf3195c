//! The command `snapshot`: backup and restore.

mod list;
mod prune;

use clap::{Args, Subcommand};
use leasehold_operations::{
    ids::SkipIds,
    snapshot::{create::Save, repair::RepairCatalog, restore::RestoreSnapshot, verify::VerifySnapshots},
};

use crate::{exit::CliError, operation, skip_ids, store::require_url};

#[derive(Args, Debug)]
#[command(after_help = "\
REPOSITORY is another store, such as a directory on another disk or a bucket. It can have snapshots \
of several stores.

Examples:
  leasehold init s3://backup/data
  leasehold --store ./data snapshot create s3://backup/data
  leasehold snapshot list s3://backup/data
  leasehold --store ./new snapshot restore s3://backup/data
  leasehold snapshot prune s3://backup/data --keep 30")]
pub(crate) struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
}

#[derive(Subcommand, Debug)]
enum SnapshotCommand {
    /// Save all values of the store that have changed since its last snapshot
    Create(CreateArgs),
    /// List the snapshots in a repository, from the oldest to the newest
    List(list::ListArgs),
    /// Read a snapshot, and check that all its values are intact
    Verify(VerifyArgs),
    /// Write the values of a snapshot to the store
    Restore(RestoreArgs),
    /// Delete old snapshots, and the data that only they use
    Prune(prune::PruneArgs),
    /// Rebuild the list of snapshots from the stored ones
    Repair(RepairArgs),
}

#[derive(Args, Debug)]
#[command(after_help = "\
Writers do not have to stop. A snapshot of SQLite, PostgreSQL or etcd shows one moment. Other stores \
are read key by key, so their snapshots can contain a part of a transaction.

Ids, counters and the locations of shard data are saved. Locks and the other records of clusters are \
not, because an old state of them must never return.

Exits with 2 for a part of a combined store that lacks values, the old store of a migration, or a \
repository.

Exits with 4 if a value cannot be read or needs a layer that is missing, if the store has files or \
objects that are not keys, or if it fails to get an identity. The snapshot is then stored as \
incomplete: restore does not choose it, and prune does not count it. Also exits with 4 if a route hides keys.")]
struct CreateArgs {
    /// The store for the snapshots; create it first, with `leasehold init REPOSITORY`
    repository: String,
    /// The name of the store in the list of snapshots [default: its URL, and the name of this
    /// machine if the store is on it]. Stores that are read-only need different names
    #[arg(long)]
    name: Option<String>,
    /// Continue the last snapshot that was interrupted, or create a new one if there is none
    #[arg(long)]
    resume: bool,
    /// Also copy the values that have not changed since the last snapshot
    #[arg(long, conflicts_with = "resume")]
    full: bool,
    /// Leave out files and objects whose names are not keys, and keys that a route hides, and still
    /// succeed with a complete snapshot
    #[arg(long)]
    skip_foreign: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
If values are damaged, all snapshots with their data are stored as incomplete, and the next one copies \
all values again.

Exits with 4 if a value is damaged or the snapshot is incomplete.")]
struct VerifyArgs {
    /// The store with the snapshots
    repository: String,
    /// The snapshot, or the start of its name [default: the newest complete one of --store, or else
    /// of each series]
    snapshot: Option<String>,
    /// Use only the series whose newest snapshot has this name
    #[arg(long, conflicts_with = "snapshot")]
    name: Option<String>,
    /// Read all data and compare its checksums [default]
    #[arg(long, overrides_with = "no_read")]
    read: bool,
    /// Only check that the data exists, which does not find a changed byte
    #[arg(long)]
    no_read: bool,
    /// Print one line of JSON for each snapshot
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
If the command is interrupted, run it again. It does not write values that are equal already.

The store can be a stack file, which is created with all its underlying stores. Stop its programs \
first.

Ids may have been used after the snapshot. So all sequences of `leasehold ids` are raised, and so \
is `Counter::next` in Rust. No sum changes, and the numbers of `incr` can repeat. Locks are not restored.

The repository is only read.

Exits with 2, and lists the newest snapshot of each series, if several stores could be meant.

Exits with 1 if a key keeps another value, or if a saved log exists. All other \
keys are restored. Exits with 4 if the snapshot is incomplete or damaged.")]
struct RestoreArgs {
    /// The store with the snapshots
    repository: String,
    /// The snapshot, or the start of its name [default: the newest complete one of the store, or
    /// of the only series in the repository]
    snapshot: Option<String>,
    /// Use only the series whose newest snapshot has this name
    #[arg(long, conflicts_with = "snapshot")]
    name: Option<String>,
    /// Restore only the keys that start with this text
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Replace existing values. Keys that are not in the snapshot are not changed
    #[arg(long)]
    replace: bool,
    /// Replace only values that were written before the saved ones, as after `tier recover`
    #[arg(long, conflicts_with = "replace")]
    replace_older: bool,
    /// Repair unreadable values that were not written since, as after the loss of a cold store
    #[arg(long, conflicts_with = "replace")]
    replace_damaged: bool,
    /// The number of ids that each sequence and counter skips [default: they continue at a number
    /// from the clock, which is above those of earlier recoveries]
    #[arg(long, value_name = "N", value_parser = skip_ids::parse_margin)]
    skip_ids: Option<u64>,
    /// Print what would be restored and replaced, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Use it if the catalog of the repository was lost, damaged or replaced by an old copy. It finds the \
stored snapshots and adds them again. It deletes no snapshot.")]
struct RepairArgs {
    /// The store with the snapshots
    repository: String,
    /// Also replace a catalog whose encryption key was destroyed
    #[arg(long)]
    key_is_lost: bool,
    /// Print the snapshots that would be added, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON for each snapshot
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: SnapshotArgs, url: Option<String>) -> Result<u8, CliError> {
    match arguments.command {
        SnapshotCommand::Create(CreateArgs {
            repository, name, resume, full, skip_foreign, json, ..
        }) => {
            let url = require_url(url)?;
            operation::run(Save { url, repository, name, resume, full, skip_foreign }, json).await
        }
        SnapshotCommand::List(arguments) => arguments.run().await,
        SnapshotCommand::Verify(VerifyArgs { repository, snapshot, name, no_read, json, .. }) => {
            operation::run(VerifySnapshots { url, repository, snapshot, name, no_read }, json).await
        }
        SnapshotCommand::Restore(arguments) => {
            let restore = RestoreSnapshot {
                url: require_url(url)?,
                repository: arguments.repository,
                snapshot: arguments.snapshot,
                name: arguments.name,
                prefix: arguments.prefix,
                replace: arguments.replace,
                replace_older: arguments.replace_older,
                replace_damaged: arguments.replace_damaged,
                skip_ids: SkipIds { margin: arguments.skip_ids },
            };
            operation::run(restore, arguments.json).await
        }
        SnapshotCommand::Prune(arguments) => arguments.run(url).await,
        SnapshotCommand::Repair(RepairArgs { repository, key_is_lost, json, .. }) => {
            operation::run(RepairCatalog { repository, key_is_lost }, json).await
        }
    }
}
