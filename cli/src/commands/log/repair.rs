//! The command `log repair`.

use clap::{ArgAction, Args};
use leasehold_operations::logs::repair::{CutLog, RepairLog};

use crate::{exit::CliError, operation, skip_ids::SkipIdsArg};

#[derive(Args, Debug)]
#[command(after_help = "\
Without options, it removes no message, and is safe while the log is in use. It reads all copies \
in block stores, and writes the missing and damaged ones again. Exits with 4 if some remain missing.

Stop all writers and workers before --cut. It ends each partition at its first missing or damaged \
message. The values after that are moved, and not deleted. Exits with 4 if it has found a gap.

Examples:
  leasehold log repair jobs --cut --dry-run
  leasehold log repair audit --replace /mnt/lost /mnt/new")]
pub(super) struct RepairArgs {
    /// The name of the log
    name: String,
    /// Read the whole log, and cut each partition at its first gap
    #[arg(long)]
    cut: bool,
    /// Print the gaps, and change nothing
    // clap does not require an option that conflicts with a given one.
    #[arg(short = 'n', long, requires = "cut", conflicts_with_all = ["replace", "adopt"])]
    dry_run: bool,
    /// Put the existing store NEW in the place of the block store OLD, which is lost or has moved
    #[arg(long, num_args = 2, value_names = ["OLD", "NEW"], action = ArgAction::Set, conflicts_with = "cut")]
    replace: Vec<String>,
    /// Replace the block store although it had the only copy of a block
    #[arg(long, requires = "replace", conflicts_with = "cut")]
    accept_loss: bool,
    /// Let this clone of the store delete blocks. The original must never be used again
    ///
    /// It makes the whole store the original, and raises its ids.
    #[arg(long, conflicts_with = "cut")]
    adopt: bool,
    #[command(flatten)]
    skip_ids: SkipIdsArg,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl RepairArgs {
    pub(super) async fn run(self, url: &str) -> Result<u8, CliError> {
        let Self { name, accept_loss, adopt, json, .. } = self;
        let url = url.to_owned();
        if self.cut {
            return operation::run(CutLog { url, name }, json).await;
        }
        let (replace, skip_ids) = (self.replace.try_into().ok(), self.skip_ids.into());
        operation::run(RepairLog { url, name, replace, accept_loss, adopt, skip_ids }, json).await
    }
}
