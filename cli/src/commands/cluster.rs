//! The command `cluster`: shows and manages nodes, shards and elections.

mod accept_loss;
mod disk;
mod drain;
#[cfg(feature = "gossip")]
mod gossip;
mod join;
mod mark_restored;
mod members;
mod overview;
mod remove;
mod shards;
mod status;
mod watch;

use clap::{Args, Subcommand};

use crate::{exit::CliError, store::require_url};

#[derive(Args, Debug)]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Subcommand, Debug)]
enum ClusterCommand {
    /// Print the nodes, the leaders and the held locks
    Status(status::StatusArgs),
    /// List the nodes
    Members(members::MembersArgs),
    /// List the shards with their owners
    Shards(shards::ShardsArgs),
    /// Show changes of nodes and leaders until interrupted
    Watch(watch::WatchArgs),
    /// Ask a node to release its work, and give it no new work
    Drain(drain::DrainArgs),
    /// Remove a dead node
    Remove(remove::RemoveArgs),
    /// Continue a shard without data that is lost
    AcceptLoss(accept_loss::AcceptLossArgs),
    /// Make the hosts confirm where the data of the shards is, after the store was restored
    MarkRestored(mark_restored::MarkRestoredArgs),
    /// Join the cluster as a node until interrupted
    Join(join::JoinArgs),
}

pub(crate) async fn run(arguments: ClusterArgs, url: Option<String>) -> Result<u8, CliError> {
    match arguments.command {
        ClusterCommand::Status(arguments) => status::run(arguments, url).await,
        ClusterCommand::Members(arguments) => members::run(arguments, require_url(url)?).await,
        ClusterCommand::Shards(arguments) => shards::run(arguments, require_url(url)?).await,
        ClusterCommand::Watch(arguments) => watch::run(arguments, url).await,
        ClusterCommand::Drain(arguments) => drain::run(arguments, require_url(url)?).await,
        ClusterCommand::Remove(arguments) => remove::run(arguments, require_url(url)?).await,
        ClusterCommand::AcceptLoss(arguments) => accept_loss::run(arguments, require_url(url)?).await,
        ClusterCommand::MarkRestored(arguments) => mark_restored::run(arguments, require_url(url)?).await,
        ClusterCommand::Join(arguments) => join::run(arguments, url).await,
    }
}
