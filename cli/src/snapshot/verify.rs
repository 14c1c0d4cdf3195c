//! The command `snapshot verify`.

use clap::Args;
use leasehold::{
    Stack,
    snapshots::{Snapshot, SnapshotProgress, SnapshotRepository},
};
use serde_json::json;

use super::{
    check_may_write, first_keys, may_lack_cold_data, open_repository, require_complete, run_with_progress,
    select,
};
use crate::{
    exit::{CliError, EXIT_FAILED},
    output, store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
If values are damaged, all snapshots with their data are stored as incomplete, and the next one copies \
all values again.

Exits with 4 if a value is damaged or the snapshot is incomplete.")]
pub(super) struct VerifyArgs {
    /// The store with the snapshots
    repository: String,
    /// The snapshot, or the start of its name [default: the newest complete one of --store, or else
    /// of each store]
    snapshot: Option<String>,
    /// Also read all data and compare its checksums
    #[arg(long)]
    read: bool,
    /// Print one line of JSON for each snapshot
    #[arg(long)]
    json: bool,
}

impl VerifyArgs {
    pub(super) async fn run(mut self, url: Option<String>) -> Result<u8, CliError> {
        let repository = open_repository(&self.repository).await?;
        let store = url.and_then(|url| Stack::from_url(&url).ok()).map(Stack::without_writes);
        let snapshots = match &self.snapshot {
            Some(id) => vec![select::by_id(&repository, id).await?],
            None => Box::pin(select::for_verify(&repository, store.as_ref())).await?,
        };
        self.read = self.read || Box::pin(may_lack_cold_data(&Stack::from_url(&self.repository)?)).await?;
        let mut failure: Option<CliError> = None;
        for snapshot in snapshots {
            match Box::pin(self.verify(&repository, snapshot)).await {
                // Damage in one snapshot must not hide that in the next.
                Err(error) if error.code == EXIT_FAILED => {
                    failure.replace(error).inspect(|earlier| output::print_error(&earlier.message));
                }
                result => result?,
            }
        }
        failure.map_or(Ok(0), Err)
    }

    async fn verify(&self, repository: &SnapshotRepository, mut snapshot: Snapshot) -> Result<(), CliError> {
        let progress = SnapshotProgress::default();
        let damaged = match self.read {
            true => {
                let verify = repository.verify_checksums(&snapshot, &progress);
                run_with_progress(verify, &progress, Some(snapshot.bytes)).await?
            }
            false => repository.verify(&snapshot).await?,
        };
        // Without --read, an earlier result cannot be disproved.
        if damaged.count() > snapshot.missing.damaged
            || self.read && damaged.count() < snapshot.missing.damaged
        {
            snapshot.missing.damaged = damaged.count();
            let stored = match check_may_write(&self.repository).await {
                Ok(()) => repository.record_damage(&snapshot, &damaged).await.map_err(CliError::from),
                refused => refused,
            };
            if let Err(CliError { message, .. }) = stored {
                output::print_error(&format!("warning: the result was not stored: {message}"));
            }
        }
        if self.json {
            let line = json!({
                "id": snapshot.id,
                "values": snapshot.values,
                "damaged": damaged.count(),
                "complete": snapshot.is_complete(),
            });
            output::print_json(&line)?;
        }
        if damaged.count() > 0 {
            let (count, keys) =
                (output::count(damaged.count(), "value is", "values are"), first_keys(&damaged));
            let next_step = match Box::pin(store::find_membership(&Stack::from_url(&self.repository)?)).await
            {
                Ok((store, Some(member))) if !member.has_all_values() => {
                    format!("{store} is only {member}, so first verify the stack file of the repository")
                }
                _ if Box::pin(has_replicas(&self.repository)).await? => {
                    "if a replica has the data, `leasehold mirror verify --heal` returns it; then verify \
                     each incomplete snapshot with --read, or create another snapshot"
                        .to_owned()
                }
                _ => "create another snapshot".to_owned(),
            };
            let message = format!("in snapshot {}, {count} damaged: {keys}; {next_step}", snapshot.id);
            return Err(CliError::new(EXIT_FAILED, message));
        }
        require_complete(&snapshot)?;
        if !self.read && store::has_server(&Stack::from_url(&self.repository)?) {
            output::print_note("not checked: the cold values behind a server, if it has any; add --read");
        }
        if !self.json {
            let what = if self.read { "intact" } else { "complete" };
            let count = output::count(snapshot.values, "value is", "values are");
            output::print_line(&format!("{}  {count} {what}", snapshot.id))?;
        }
        Ok(())
    }
}

async fn has_replicas(url: &str) -> Result<bool, CliError> {
    let opened = Stack::from_url(url)?.without_writes().open_as_member().await;
    Ok(opened.is_ok_and(|opened| !opened.mirrors.is_empty()))
}
