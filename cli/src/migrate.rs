//! The command `migrate`: replaces a store with another one.

use std::{pin::pin, time::Duration};

use clap::Args;
use indicatif::HumanBytes;
use leasehold::{
    Stack,
    layers::{CopyStats, MigratingStore, Migration},
};
use serde_json::json;
use tokio::time;

use crate::{
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    output,
    progress::Progress,
    store::{open_existing, open_or_create},
};

/// The interval at which the progress bar moves.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Args, Debug)]
#[command(after_help = "\
If no process uses the stores:

  leasehold migrate fs:/srv/data s3://bucket --offline

While processes use them:

  1. Give all processes the stack file: store = { old = \"fs:/srv/data\", new = \"s3://bucket\" }
  2. leasehold migrate fs:/srv/data s3://bucket
  3. A day later: leasehold migrate fs:/srv/data s3://bucket --finish
  4. Give all processes the new store, at any time.

The old store is not changed. You can interrupt the command and run it again.")]
pub(crate) struct MigrateArgs {
    /// The URL or the stack file of the old store
    #[arg(value_name = "OLD")]
    old: String,
    /// The URL or the stack file of the new store
    #[arg(value_name = "NEW")]
    new: String,
    /// Also end the migration, so that all processes only use the new store
    #[arg(long)]
    finish: bool,
    /// Also end the migration at once. No other process may use the stores
    #[arg(long, conflicts_with = "finish")]
    offline: bool,
    /// Also read all copied values in both stores, and compare them
    #[arg(long)]
    verify: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: MigrateArgs) -> Result<u8, CliError> {
    let stores = |url: &str| Ok::<_, CliError>(Stack::from_url(url)?.stores().join(" "));
    if stores(&arguments.old)? == stores(&arguments.new)? {
        return Err(CliError::usage("the old and the new store are the same; give two different ones"));
    }
    let old = open_existing(&arguments.old).await?;
    let new = open_or_create(&arguments.new).await?;
    let mut migration = Migration::new(old, new);
    if arguments.offline {
        migration = migration.min_wait(Duration::ZERO);
    }
    let migration = migration.open().await?;
    let had_ended = migration.has_ended().await?;
    if had_ended && (arguments.offline || arguments.verify) {
        let message = "the migration has ended before, so nothing was copied or compared; later changes of the old \
                       store are only there";
        return Err(CliError::new(EXIT_NEGATIVE, message));
    }
    let copied = copy(&migration).await?;
    if copied.failed > 0 {
        let message = format!(
            "{} not copied; run the command again, with --verbose for the reasons",
            output::count(copied.failed, "value was", "values were")
        );
        return Err(CliError::new(EXIT_FAILED, message));
    }
    let verified = match arguments.verify {
        true => Some(migration.verify().await?),
        false => None,
    };
    if let Some(result) = verified.as_ref().filter(|result| result.different > 0) {
        let keys: Vec<_> = result.different_keys.iter().take(10).map(|key| format!("{key:?}")).collect();
        let message = format!(
            "{}, such as {}; delete the keys from the new store, and run the command again",
            output::count(result.different, "value differs", "values differ"),
            keys.join(", ")
        );
        return Err(CliError::new(EXIT_FAILED, message));
    }
    let has_ended = arguments.finish || arguments.offline;
    if has_ended {
        migration.finish().await?;
    }
    if arguments.json {
        output::print_json(&json!({
            "copied": copied.copied,
            "copied_bytes": copied.copied_bytes,
            "verified": verified.map(|result| result.equal),
            "ended": has_ended,
        }))?;
        return Ok(0);
    }
    output::print_line(&format!(
        "copied {} ({})",
        output::values(copied.copied),
        HumanBytes(copied.copied_bytes)
    ))?;
    if let Some(result) = verified {
        output::print_line(&format!("compared {}: all are equal", output::values(result.equal)))?;
    }
    if has_ended {
        output::print_line("the migration has ended; use the new store from now on")?;
    } else {
        output::print_note("to end the migration in 24 hours, run the command again with --finish");
    }
    Ok(0)
}

/// Copies all values, and shows the progress on a terminal.
async fn copy(migration: &MigratingStore) -> Result<CopyStats, CliError> {
    let remaining = migration.remaining().await?;
    if remaining.omitted > 0 {
        output::print_note(&format!(
            "skipping {} without a valid key; keep the old store if you need that data",
            output::count(remaining.omitted, "file, directory or object", "files, directories or objects")
        ));
    }
    let mut progress = Progress::new(Some(remaining.bytes));
    let mut shown = 0;
    let mut copy = pin!(migration.copy());
    loop {
        let result = time::timeout(PROGRESS_INTERVAL, &mut copy).await;
        let copied = migration.progress().copied_bytes;
        progress.add((copied - shown) as usize);
        shown = copied;
        if let Ok(stats) = result {
            return Ok(stats?);
        }
    }
}
