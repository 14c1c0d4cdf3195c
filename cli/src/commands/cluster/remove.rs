//! The command `cluster remove`.

use clap::Args;
use leasehold::coordination::{membership::Members, records};
use serde_json::json;

use super::members::unknown_node;
use crate::{
    exit::CliError,
    output::{self, require_printed},
    store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Use this after a node has died and will not return. A node that is still alive is notified and is \
no longer a member. It keeps its locks.

Exits with 1 if there is no such node.")]
pub(super) struct RemoveArgs {
    /// The name of the node
    node: String,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(arguments: RemoveArgs, url: String) -> Result<u8, CliError> {
    let RemoveArgs { node, json } = arguments;
    let store = store::open_shared(&url).await?;
    let members = Members::observe(store.clone()).await?;
    // A list would fail in a cluster with too many nodes.
    let exists = store.head(records::nodes_folder() + &node).await.map(|record| record.is_some());
    members.remove(&node).await?;
    if !exists? {
        return Err(unknown_node(&node, &store));
    }
    if json {
        require_printed(output::print_json(&json!({"node": node, "removed": true})))?;
    }
    Ok(0)
}
