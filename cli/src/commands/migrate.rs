//! The command `migrate`: replaces a store with another one.

use clap::Args;
use leasehold_operations::migrate::{Migrate, release::ReleaseOldStore};

use crate::{exit::CliError, operation, skip_ids::SkipIdsArg};

#[derive(Args, Debug)]
#[command(after_help = "\
If no process uses the stores:

  leasehold migrate fs:/srv/data s3://bucket --offline

While processes use them:

  1. Give all processes the stack file: store = { old = \"fs:/srv/data\", new = \"s3://bucket\" }
  2. leasehold migrate fs:/srv/data s3://bucket
  3. A day later: leasehold migrate fs:/srv/data s3://bucket --finish
  4. Give all processes the new store, at any time.

The values in the old store are not changed. You can interrupt the command and run it again.

To keep values encrypted, give the URLs of both stores, or two stack files with the layer encrypt:

  leasehold migrate old.toml new.toml --offline

From the start of the migration, the old store refuses writes and locks by its own URL. To use it \
again after the end:

  leasehold migrate fs:/srv/data --release

Before the end, stop all processes and give both stores. This cancels the migration, unless keys \
were written or deleted through it:

  leasehold migrate fs:/srv/data s3://bucket --release

If the old store is lost before the end, see \"The old store of a migration is lost\" in the runbook.")]
pub(crate) struct MigrateArgs {
    /// The URL or the stack file of the old store
    #[arg(value_name = "OLD")]
    old: String,
    /// The URL or the stack file of the new store
    #[arg(value_name = "NEW", required_unless_present = "release")]
    new: Option<String>,
    /// Also end the migration, so that all processes only use the new store
    #[arg(long)]
    finish: bool,
    /// Also end the migration at once. No other process may use the stores
    #[arg(long, conflicts_with = "finish")]
    offline: bool,
    /// Also compare all copied values, and report what other programs wrote to the old store
    #[arg(long)]
    verify: bool,
    /// Continue although the old store has files or objects without a valid key, or keys that a
    /// route hides
    #[arg(long)]
    skip_foreign: bool,
    /// Continue although other programs have changed keys in the old store
    #[arg(long)]
    ignore_old_writes: bool,
    /// Copy nothing, and let programs write to the old store again
    #[arg(long, conflicts_with_all = ["finish", "offline", "verify", "skip_foreign", "ignore_old_writes"])]
    release: bool,
    /// Release the old store although the migration has not ended, because the new store is lost
    #[arg(long, requires = "release", conflicts_with = "new")]
    new_store_lost: bool,
    #[command(flatten)]
    skip_ids: SkipIdsArg,
    /// Print what would be copied and deleted, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: MigrateArgs) -> Result<u8, CliError> {
    let MigrateArgs { old, finish, offline, verify, skip_foreign, ignore_old_writes, json, .. } = arguments;
    let (new_store_lost, skip_ids) = (arguments.new_store_lost, arguments.skip_ids.into());
    match arguments.new {
        Some(new) if !arguments.release => {
            let migrate =
                Migrate { old, new, finish, offline, verify, skip_foreign, ignore_old_writes, skip_ids };
            operation::run(migrate, json).await
        }
        new => operation::run(ReleaseOldStore { old, new, new_store_lost, skip_ids }, json).await,
    }
}
