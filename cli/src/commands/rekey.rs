//! The command `rekey`: replaces old encryption keys, and reports what still needs them.

use clap::Args;
use leasehold_operations::rekey::Rekey;

use crate::{exit::CliError, operation, store::require_url};

#[derive(Args, Debug)]
#[command(after_help = "\
First put the new key at the start of `keys` in each stack file, and restart the programs. They can \
continue while this command runs. If it is interrupted, run it again.

It also encrypts locks, ids, logs and Leasehold's other records again. Each value receives a new version, \
and cold values return to the hot store. Then it searches all underlying stores and block stores, and lists \
what still needs an old key. Values in the trash and unused cold values stay until a sync or a tier run \
deletes them after their grace period. Values that are not encrypted stay so; `leasehold \
migrate` encrypts a store.

Exits with 1 if an old key is still needed, and with 4 if a value cannot be encrypted again.

Examples:
  leasehold --config app.toml rekey --dry-run
  leasehold --config app.toml rekey backup.toml")]
pub(crate) struct RekeyArgs {
    /// Repositories and block stores, which are encrypted again and searched, too
    #[arg(value_name = "REPOSITORY")]
    repositories: Vec<String>,
    /// List what needs an old key, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: RekeyArgs, url: Option<String>) -> Result<u8, CliError> {
    let RekeyArgs { repositories, json, .. } = arguments;
    let url = if repositories.is_empty() { Some(require_url(url)?) } else { url };
    operation::run(Rekey { url, repositories }, json).await
}
