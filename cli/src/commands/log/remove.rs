//! The commands `log trim` and `log delete`.

use clap::Args;
use leasehold_operations::logs::remove::{DeleteLog, Trim};

use super::{
    blocks, open_existing,
    place::{self, Place},
};
use crate::{exit::CliError, operation};

#[derive(Args, Debug)]
#[command(after_help = format!("\
Without --force, it removes only messages that all groups have committed, and only if the log has \
a group.

{}

Example:
  leasehold log trim audit --before 1000 --dry-run", place::HELP))]
pub(super) struct TrimArgs {
    /// The name of the log
    name: String,
    /// The first message that remains
    #[arg(long, value_name = "PLACE")]
    before: Place,
    /// Also remove messages that are not known to be processed
    #[arg(long)]
    force: bool,
    /// Print what would be removed, and remove nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl TrimArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let log = open_existing(url, &self.name).await?;
        let positions = self.before.positions(&log).await?;
        let before = if let [only] = positions[..] { only.to_string() } else { self.before.to_string() };
        operation::run(Trim { log: log.clone(), positions, before, force: self.force }, self.json).await?;
        if self.dry_run { Ok(()) } else { blocks::require_healthy(&log).await }
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Writers, readers and workers of the log fail. A few small keys remain, because they reject paused \
writers. If the command is interrupted, run it again with --force.")]
pub(super) struct DeleteArgs {
    /// The name of the log
    name: String,
    /// Delete the log although it has messages
    #[arg(long)]
    force: bool,
    /// Print what would be deleted, and delete nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl DeleteArgs {
    pub(super) async fn run(self, url: &str) -> Result<u8, CliError> {
        operation::run(DeleteLog { url: url.to_owned(), name: self.name, force: self.force }, self.json).await
    }
}
