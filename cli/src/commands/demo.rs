//! The command `demo`: runs the demo of `leasehold-demo` on any store.

#[cfg(feature = "raft")]
mod group;

use leasehold::Store;
use leasehold_demo::DemoArgs;

use leasehold_operations::stores::open::{open_or_create, shared_stack};

use crate::{exit::CliError, operation::context, signals, store};

/// The hidden subcommand that runs one node of the demo.
pub(crate) const NODE_COMMAND: &str = "demo-node";

pub(crate) async fn run(arguments: DemoArgs, url: Option<String>) -> Result<u8, CliError> {
    #[cfg(feature = "raft")]
    if url.is_none() && arguments.uses_consensus() {
        let group = group::Group::start().await?;
        return run_on(arguments, Some(group.url.clone())).await;
    }
    run_on(arguments, url).await
}

async fn run_on(arguments: DemoArgs, url: Option<String>) -> Result<u8, CliError> {
    let store = match &url {
        Some(url) => Some(open_or_create(context(), &shared_stack(url)?).await?),
        None => None,
    };
    let mut node_arguments = vec![NODE_COMMAND.to_owned()];
    node_arguments.extend(url.map(|url| format!("--store={url}")));
    signals::set_received();
    Ok(leasehold_demo::run(arguments, store, node_arguments).await?)
}

pub(crate) async fn run_node(url: Option<String>) -> Result<u8, CliError> {
    leasehold_demo::run_node(open(url.as_deref()).await?).await?;
    Ok(0)
}

/// Without a URL, the demo uses a temporary directory.
async fn open(url: Option<&str>) -> Result<Option<Store>, CliError> {
    match url {
        Some(url) => store::open_shared(url).await.map(Some),
        None => Ok(None),
    }
}
