//! The command `snapshot prune`.

use clap::Args;
use indicatif::HumanBytes;
use leasehold::{
    safety::Identity,
    snapshots::{PruneReport, SnapshotProgress},
};
use serde_json::json;

use super::{open_repository, run_with_progress, select::find_id};
use crate::{
    exit::{CliError, EXIT_FAILED},
    output, store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Snapshots can be created at the same time. If the command is interrupted, run it again.

--keep counts only complete snapshots whose data exists, and also keeps the last one with values of a \
store that is empty. Nothing is deleted if the catalog lacks a stored snapshot. If --store names a \
copy of a store, --keep deletes only snapshots of copies.

Exits with 4 if a snapshot is found to be damaged.

Examples:
  leasehold snapshot prune ./backup --keep 30
  leasehold snapshot prune ./backup 1f3a9c5d7e2b4860")]
pub(super) struct PruneArgs {
    /// The store with the snapshots
    repository: String,
    /// The snapshots to delete, also unfinished ones, or the starts of their names
    #[arg(required_unless_present = "keep", conflicts_with = "keep")]
    snapshots: Vec<String>,
    /// Delete all except the newest N complete snapshots of each store
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// Print what would be deleted, and delete nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl PruneArgs {
    pub(super) async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        let repository = open_repository(&self.repository).await?;
        let progress = SnapshotProgress::default();
        let mut prune = repository.pruning().progress(&progress);
        if self.dry_run {
            prune = prune.dry_run();
        }
        // The store is optional here, and may be the one that was lost.
        if let Some(url) = url.filter(|_| self.keep.is_some())
            && let Ok(store) = store::open_existing(&url).await
            && Identity::read(&store).await.is_ok_and(|identity| identity.is_copy())
        {
            output::print_note(
                "the store is a copy, so the snapshots of its original are kept; see leasehold adopt",
            );
            prune = prune.only_copies();
        }
        let report = match self.keep {
            Some(keep) => run_with_progress(Box::pin(prune.keep(keep.into())), &progress, None).await?,
            None => {
                let (finished, unfinished) = (repository.finished().await?, repository.unfinished().await?);
                let ids = finished.iter().map(|snapshot| &snapshot.id);
                let ids: Vec<&str> =
                    ids.chain(unfinished.iter().map(|snapshot| &snapshot.id)).map(|id| &**id).collect();
                let find = |start: &String| Ok(ids[find_id(ids.iter().copied(), start)?].to_owned());
                let deleted: Vec<String> =
                    self.snapshots.iter().map(find).collect::<Result<_, CliError>>()?;
                run_with_progress(Box::pin(prune.delete(&deleted)), &progress, None).await?
            }
        };
        self.print(&report)?;
        for name in &report.shared_names {
            output::print_note(&format!(
                "the snapshots of {name} may be of different stores, so each has kept its own; see leasehold snapshot list"
            ));
        }
        for (id, values) in &report.damaged {
            let values = output::values(*values);
            output::print_error(&format!(
                "snapshot {id} lacks the data of {values}, so it was not counted; create another snapshot"
            ));
        }
        Ok(if report.damaged.is_empty() { 0 } else { EXIT_FAILED })
    }

    fn print(&self, report: &PruneReport) -> Result<bool, CliError> {
        let PruneReport { deleted, remaining, stats, .. } = report;
        if self.json {
            return output::print_json(&json!({
                "remaining": remaining,
                "objects": stats.objects,
                "bytes": stats.bytes,
                "deleted": deleted,
                "damaged": report.damaged.iter().map(|(id, _)| id).collect::<Vec<_>>(),
                "dry_run": self.dry_run,
            }));
        }
        let verb = if self.dry_run { "would delete" } else { "deleted" };
        for id in deleted {
            output::print_line(&format!("{verb} snapshot {id}"))?;
        }
        let remaining = output::count(*remaining, "complete snapshot remains", "complete snapshots remain");
        output::print_line(&format!("{verb} {}; {remaining}", HumanBytes(stats.bytes)))
    }
}
