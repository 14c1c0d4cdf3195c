//! The command `snapshot restore`.

use clap::Args;
use leasehold::snapshots::{RestoreStats, SnapshotProgress};
use serde_json::json;

use super::{find, first_keys, open_repository, run_with_progress};
use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    output, store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
If the command is interrupted, run it again. It does not write values that are equal already.

The records of locks, clusters and ids are not restored. Before programs use unique ids from a new \
store, skip those that were used before, with `leasehold ids allocate`.

Exits with 1 if a key has another value and --replace is not given. All other keys are restored.")]
pub(super) struct RestoreArgs {
    /// The store with the snapshots
    repository: String,
    /// The snapshot, or the start of its name [default: the newest one, if all are of the same
    /// store]
    snapshot: Option<String>,
    /// Restore only the keys that start with this text
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Replace existing values. Keys that are not in the snapshot are not changed
    #[arg(long)]
    replace: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl RestoreArgs {
    pub(super) async fn run(self, url: &str) -> Result<u8, CliError> {
        let repository = open_repository(&self.repository).await?;
        let snapshot = find(&repository, self.snapshot.as_deref()).await?;
        // This can create a store, so everything else is checked first.
        let destination = store::open_or_create(url).await?;
        let progress = SnapshotProgress::default();
        let mut restore = repository.restore(&snapshot, &destination).progress(&progress);
        // The size of a part is not known.
        let bytes = self.prefix.is_none().then_some(snapshot.bytes);
        if let Some(prefix) = &self.prefix {
            restore = restore.prefix(prefix);
        }
        if self.replace {
            restore = restore.replace();
        }
        let stats = run_with_progress(restore.into_future(), &progress, bytes).await?;
        if let Some(prefix) = self.prefix.filter(|_| stats == RestoreStats::default()) {
            let message = format!("no key in the snapshot {} starts with {prefix:?}", snapshot.id);
            return Err(CliError::new(EXIT_NEGATIVE, message));
        }
        if self.json {
            output::print_json(&json!({
                "id": snapshot.id,
                "restored": stats.restored,
                "unchanged": stats.unchanged,
                "refused": stats.refused.count(),
            }))?;
        } else {
            let (id, restored) = (&snapshot.id, output::values(stats.restored));
            let unchanged = output::count(stats.unchanged, "was", "were");
            output::print_line(&format!("{id}  restored {restored}, {unchanged} equal already"))?;
        }
        if stats.refused.count() == 0 {
            return Ok(0);
        }
        let count = output::count(stats.refused.count(), "key has another value", "keys have other values");
        let keys = first_keys(&stats.refused);
        let message = format!("{count}: {keys}; use --replace to restore all values");
        Err(CliError::new(EXIT_NEGATIVE, message))
    }
}
