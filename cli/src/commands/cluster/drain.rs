//! The command `cluster drain`.

use clap::Args;
use leasehold::coordination::membership::Members;
use serde_json::json;

use super::members::unknown_node;
use crate::{
    exit::CliError,
    output::{self, require_printed},
    store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
The request is valid until the node leaves or restarts. The command does not wait for the node; \
see its state with: leasehold cluster members

Exits with 1 if there is no such node.")]
pub(super) struct DrainArgs {
    /// The name of the node
    node: String,
    /// Withdraw the request
    #[arg(long)]
    undo: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(arguments: DrainArgs, url: String) -> Result<u8, CliError> {
    let DrainArgs { node, undo, json } = arguments;
    let store = store::open_shared(&url).await?;
    if !Members::observe(store.clone()).await?.drain(&node, !undo).await? {
        return Err(unknown_node(&node, &store));
    }
    if json {
        require_printed(output::print_json(&json!({"node": node, "draining": !undo})))?;
    }
    Ok(0)
}
