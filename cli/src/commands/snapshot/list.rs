//! The command `snapshot list`.

use clap::Args;
use indicatif::HumanBytes;
use leasehold::snapshots::{Snapshot, UnfinishedSnapshot};
use leasehold_operations::snapshot::repository::{open_repository, snapshot_json};
use serde_json::{Value, json};

use crate::{
    exit::CliError,
    operation::context,
    output::{self, rfc3339},
    table::Table,
};

#[derive(Args, Debug)]
#[command(after_help = "\
NEW is the size of the values that had changed since the snapshot before. Snapshots that are being \
created or were interrupted follow at the end. SERIES is equal for the snapshots that one store has \
saved. With ONE MOMENT, a snapshot has no part of a transaction.

Exits with 4 if the repository has snapshots that its catalog lacks.")]
pub(super) struct ListArgs {
    /// The store with the snapshots
    repository: String,
    /// Print one line of JSON for each snapshot
    #[arg(long)]
    json: bool,
}

impl ListArgs {
    pub(super) async fn run(self) -> Result<u8, CliError> {
        let repository = open_repository(context(), &self.repository).await?;
        let (snapshots, unfinished) = (repository.finished().await?, repository.unfinished().await?);
        if self.json {
            for line in snapshots.iter().map(snapshot_json).chain(unfinished.iter().map(unfinished_json)) {
                if !output::print_json(&line)? {
                    break;
                }
            }
            return Ok(repository.check_catalog().await.map(|()| 0)?);
        }
        let mut table = Table::new([
            "SNAPSHOT",
            "STARTED",
            "VALUES",
            "SIZE",
            "NEW",
            "STORE",
            "SERIES",
            "ONE MOMENT",
            "STATE",
        ]);
        for snapshot in snapshots {
            let series = snapshot.series()[..8].to_owned();
            let moment = if snapshot.is_point_in_time { "yes" } else { "no" }.to_owned();
            let state = match snapshot.is_complete() {
                true if snapshot.is_of_a_copy() => "complete, of a clone".to_owned(),
                true if snapshot.is_undone() => "complete, before a rollback".to_owned(),
                true => "complete".to_owned(),
                false => format!("incomplete: lacks {}", snapshot.missing),
            };
            let Snapshot { id, source, started, values, bytes, new_bytes, .. } = snapshot;
            let (size, new) = (HumanBytes(bytes).to_string(), HumanBytes(new_bytes).to_string());
            table.add_row([
                id,
                rfc3339(started),
                values.to_string(),
                size,
                new,
                source,
                series,
                moment,
                state,
            ]);
        }
        for UnfinishedSnapshot { id, source, started, .. } in unfinished {
            let [size, new, series, moment] = [(); 4].map(|()| "-".to_owned());
            let state = "unfinished".to_owned();
            table.add_row([id, rfc3339(started), state.clone(), size, new, source, series, moment, state]);
        }
        output::print_bytes(table.text(output::stdout_has_colors()).as_bytes())?;
        repository.check_catalog().await?;
        Ok(0)
    }
}

fn unfinished_json(snapshot: &UnfinishedSnapshot) -> Value {
    json!({
        "id": snapshot.id,
        "store": snapshot.source,
        "started": rfc3339(snapshot.started),
        "complete": false,
    })
}
