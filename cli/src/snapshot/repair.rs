//! The command `snapshot repair`.

use clap::Args;
use leasehold::safety::MissingKey;

use super::{check_may_write, list::snapshot_json, open_repository};
use crate::{
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    output,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Use it if the catalog of the repository was lost, damaged or replaced by an old copy. It finds the \
stored snapshots and adds them again. It deletes no snapshot.")]
pub(super) struct RepairArgs {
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

impl RepairArgs {
    pub(super) async fn run(self) -> Result<u8, CliError> {
        let repository = open_repository(&self.repository).await?;
        check_may_write(&self.repository).await?;
        let found = match (self.key_is_lost, self.dry_run) {
            (true, is_dry_run) => repository.repair_after_key_loss(is_dry_run).await,
            (false, true) => repository.unlisted().await,
            (false, false) => repository.repair().await,
        };
        let found = found.map_err(|error| match MissingKey::of(&error) {
            None => error.into(),
            Some(key) => CliError::new(
                EXIT_FAILED,
                format!("the repository needs the key {key:?}; add it to `keys`, or use --key-is-lost if it was destroyed"),
            ),
        })?;
        let verb = if self.dry_run { "would add" } else { "added" };
        for snapshot in &found {
            let state = if snapshot.is_complete() { "" } else { ", incomplete" };
            let (id, values, source) = (&snapshot.id, output::values(snapshot.values), &snapshot.source);
            match self.json {
                true => output::print_json(&snapshot_json(snapshot))?,
                false => output::print_line(&format!("{verb} {id}  {values} of {source}{state}"))?,
            };
        }
        if found.is_empty() {
            if repository.list().await?.is_empty() {
                let message =
                    "the repository has no snapshots; check its URL, and that its file system is mounted";
                return Err(CliError::new(EXIT_NEGATIVE, message));
            }
            output::print_note("the catalog has all snapshots");
        }
        Ok(0)
    }
}
