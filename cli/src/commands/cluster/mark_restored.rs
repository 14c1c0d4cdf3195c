//! The command `cluster mark-restored`.

use clap::Args;
use leasehold::shard_data::mark_restored;
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    output::{self, require_printed},
    store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Use this after the store of the cluster was restored by other means than leasehold snapshot, before \
the hosts start. The next owner of each shard then asks the hosts where its newest data is. The \
command deletes nothing.")]
pub(super) struct MarkRestoredArgs {
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(arguments: MarkRestoredArgs, url: String) -> Result<u8, CliError> {
    if !mark_restored(&store::open_shared(&url).await?).await? {
        let message = "the store describes no data of shards; check the URL, or restore a snapshot into it";
        return Err(CliError::new(EXIT_NEGATIVE, message));
    }
    if arguments.json {
        require_printed(output::print_json(&json!({ "marked": true })))?;
    }
    Ok(0)
}
