//! The command `snapshot verify`.

use clap::Args;
use leasehold::snapshots::SnapshotProgress;
use serde_json::json;

use super::{find, first_keys, open_repository, run_with_progress};
use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
};

#[derive(Args, Debug)]
#[command(after_help = "\
If values are damaged, create a new snapshot with --full, and prune the damaged one.

Exits with 4 if a value is damaged.")]
pub(super) struct VerifyArgs {
    /// The store with the snapshots
    repository: String,
    /// The snapshot, or the start of its name [default: the newest one, if all are of the same
    /// store]
    snapshot: Option<String>,
    /// Also read all data and compare its checksums
    #[arg(long)]
    read: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl VerifyArgs {
    pub(super) async fn run(self) -> Result<u8, CliError> {
        let repository = open_repository(&self.repository).await?;
        let snapshot = find(&repository, self.snapshot.as_deref()).await?;
        let progress = SnapshotProgress::default();
        let damaged = match self.read {
            true => {
                let verify = repository.verify_checksums(&snapshot, &progress);
                run_with_progress(verify, &progress, Some(snapshot.bytes)).await?
            }
            false => repository.verify(&snapshot).await?,
        };
        if self.json {
            let line = json!({"id": snapshot.id, "values": snapshot.values, "damaged": damaged.count()});
            output::print_json(&line)?;
        }
        if damaged.count() > 0 {
            let (count, keys) =
                (output::count(damaged.count(), "value is", "values are"), first_keys(&damaged));
            let message = format!("in snapshot {}, {count} damaged: {keys}", snapshot.id);
            return Err(CliError::new(EXIT_FAILED, message));
        }
        if !self.json {
            let what = if self.read { "intact" } else { "complete" };
            let count = output::count(snapshot.values, "value is", "values are");
            output::print_line(&format!("{}  {count} {what}", snapshot.id))?;
        }
        Ok(0)
    }
}
