//! The command `cluster accept-loss`.

use clap::Args;
use leasehold::{coordination::shards::ShardId, shard_data::accept_loss};
use serde_json::json;

use crate::{
    exit::CliError,
    output::{self, require_printed},
    store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Use this if the only host with the data of a shard will never return. The owner of the shard then \
continues with an empty one. If the host returns after all, it keeps the old data in its store, but \
the shard does not use it.

This is possible only while the owner of the shard reports that the data is unavailable; see: \
leasehold cluster shards")]
pub(super) struct AcceptLossArgs {
    /// The number of the shard
    shard: u32,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(arguments: AcceptLossArgs, url: String) -> Result<u8, CliError> {
    let AcceptLossArgs { shard, json } = arguments;
    let host = accept_loss(&store::open_shared(&url).await?, ShardId::new(shard)).await?;
    if json {
        require_printed(output::print_json(&json!({"shard": shard, "lost_host": host})))?;
    }
    Ok(0)
}
