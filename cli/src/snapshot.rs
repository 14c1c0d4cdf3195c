//! The command `snapshot`: backup and restore.

mod create;
mod list;
mod place;
mod prune;
mod repair;
mod restore;
mod select;
mod verify;

use clap::{Args, Subcommand};
use leasehold::{
    Job, Stack, Store,
    layers::TierPassOptions,
    safety::Membership,
    snapshots::{AffectedKeys, Snapshot, SnapshotProgress, SnapshotRepository},
};

pub(crate) use self::select::has_twin;
use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
    progress::Progress,
    signals::Signals,
    store::{self, require_url},
};

/// The record that each restore and recovery leaves in a namespace.
pub(crate) const ID_FLOOR: &str = "_cluster/id-floor";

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
    Create(create::CreateArgs),
    /// List the snapshots in a repository, from the oldest to the newest
    List(list::ListArgs),
    /// Check that a snapshot is complete
    Verify(verify::VerifyArgs),
    /// Write the values of a snapshot to the store
    Restore(restore::RestoreArgs),
    /// Delete old snapshots, and the data that only they use
    Prune(prune::PruneArgs),
    /// Rebuild the list of snapshots from the stored ones
    Repair(repair::RepairArgs),
}

pub(crate) async fn run(arguments: SnapshotArgs, url: Option<String>) -> Result<u8, CliError> {
    match arguments.command {
        SnapshotCommand::Create(arguments) => arguments.run(&require_url(url)?).await,
        SnapshotCommand::List(arguments) => arguments.run().await,
        SnapshotCommand::Verify(arguments) => arguments.run(url).await,
        SnapshotCommand::Restore(arguments) => arguments.run(&require_url(url)?).await,
        SnapshotCommand::Prune(arguments) => arguments.run(url).await,
        SnapshotCommand::Repair(arguments) => arguments.run().await,
    }
}

async fn open_repository(url: &str) -> Result<SnapshotRepository, CliError> {
    let repository = SnapshotRepository::new(store::open_existing(url).await?)?;
    // After the loss of the new store, the old one is the only backup, so it stays readable.
    if store::is_replaced(&Stack::from_url(url)?).await {
        output::print_error(
            "warning: the repository was migrated, so it lacks later snapshots; use the new store if it exists",
        );
    }
    Ok(repository)
}

/// Refuses an underlying store of a combined repository, in which intact snapshots look damaged.
async fn check_may_write(url: &str) -> Result<(), CliError> {
    Ok(Box::pin(Stack::from_url(url)?.check_job(Job::Snapshots)).await?)
}

/// Returns `true` unless each stub in a tiered repository is known to have its cold value.
///
/// Lists show such data as present, so only a read finds that it is lost.
pub(crate) async fn may_lack_cold_data(repository: &Stack) -> Result<bool, CliError> {
    if repository.members().is_empty() {
        return Ok(false);
    }
    for tiered in repository.clone().without_writes().open_existing().await?.tiered {
        let report = Box::pin(tiered.run_with(TierPassOptions::default().dry_run(true))).await;
        if !report.is_ok_and(|report| report.stats.missing == 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns `true` if `store` was ever restored, recovered or detached, and so may be for staging.
///
/// Each of these raises the ids, and that record moves with the values.
async fn has_predecessor(store: &Store) -> bool {
    store.list(ID_FLOOR).await.is_ok_and(|records| !records.is_empty())
}

/// Returns `true` if a restore into `stack`, or into the store around its namespace, has not ended.
pub(crate) async fn has_unfinished_restore(stack: &Stack) -> bool {
    let whole = (!stack.key_prefix().is_empty()).then(|| stack.below_all_layers());
    for stack in whole.into_iter().chain([stack.clone()]) {
        if let Ok(opened) = stack.without_writes().open_as_member().await
            && SnapshotRepository::has_unfinished_restore(&opened.store).await.unwrap_or(false)
        {
            return true;
        }
    }
    false
}

/// Fails with exit code 4 if a snapshot lacks values.
fn require_complete(snapshot: &Snapshot) -> Result<(), CliError> {
    if snapshot.is_complete() {
        return Ok(());
    }
    let Snapshot { id, missing, .. } = snapshot;
    let next_step = match &missing.first_unreadable {
        Some(key) if key.contains("_cluster/logs/") => {
            "check the encryption keys and layers of the store, and its logs with `leasehold check --read`".to_owned()
        }
        Some(key) if let Some(prefix) = Membership::namespace_of(key) => {
            format!("the prefix {prefix:?} is only a part of a combined store, so save that store and each other prefix separately")
        }
        Some(key) => format!("use the stack file of the programs, and check its encryption keys and layers with `leasehold get {key:?}` (if that key is of another store, move that store out of this one)"),
        None if missing.encryption_key.is_some() => {
            "add this key at the end of `keys` in the stack file of the repository".to_owned()
        }
        None if missing.foreign > 0 => {
            "copy such files into a store with `leasehold import`, or leave them out with `create --skip-foreign`".to_owned()
        }
        None if missing.is_truncated => {
            "if the store was moved, emptied or being restored, run `leasehold check`, and create another one".to_owned()
        }
        None => "create another one".to_owned(),
    };
    Err(CliError::new(
        EXIT_FAILED,
        format!("snapshot {id} is incomplete, because it lacks {missing}; {next_step}"),
    ))
}

/// Runs `work` until it ends or a signal asks this process to terminate. Shows its progress.
async fn run_with_progress<T>(
    work: impl Future<Output = leasehold::Result<T>>,
    progress: &SnapshotProgress,
    bytes: Option<u64>,
) -> Result<T, CliError> {
    let work = async { Ok(Progress::new(bytes).follow(work, || progress.bytes()).await?) };
    Signals::receive()?.run_until_terminated(work).await
}

/// Returns the first keys as text.
fn first_keys(keys: &AffectedKeys) -> String {
    output::first_keys(keys.first(), keys.count())
}
