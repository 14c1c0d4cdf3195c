//! The command `cluster join`: a node that exists as long as its process, for scripts.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use clap::Args;
use leasehold::coordination::{
    Node, Ttl,
    membership::{LeaveReason, Member, Members, NodeMetadata, Role},
};
use leasehold_operations::node_name;
use serde_json::json;

use super::disk::Disk;
use crate::{
    exit::{CliError, EXIT_FAILED, EXIT_LOST, shutdown_with_timeout},
    outage::Deadline,
    output,
    signals::Signals,
    store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Prints \"joined as NODE\" when the node is a member. The node leaves when the command is \
interrupted, or when the node is drained.

Exits with 0 after the node has left, and with 70 if it was removed or replaced.

Example:
  leasehold cluster join --node web-1 --address 10.0.0.1:8080")]
pub(super) struct JoinArgs {
    /// The name of the node; a running node with this name is replaced [default: host name]
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// The role of the node: leader, follower or observer; observers receive no work
    #[arg(long, default_value_t)]
    role: Role,
    /// The address at which others can reach the node
    #[arg(long, value_name = "TEXT")]
    address: Option<String>,
    /// The failure domain of the node, such as a rack or a region
    #[arg(long, value_name = "TEXT")]
    zone: Option<String>,
    /// The amount of work that the node can do, compared with other nodes [default: 1]
    #[arg(long, value_name = "N")]
    weight: Option<u32>,
    /// Publish the capacity and the free space of the file system that contains this path
    #[arg(long, value_name = "PATH")]
    disk: Option<PathBuf>,
    /// The time without a heartbeat after which others consider the node dead, from 100ms (with
    /// gossip 1s) to 24h
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = crate::duration::parse)]
    ttl: Duration,
    /// Print lines of JSON
    #[arg(long)]
    json: bool,
    #[cfg(feature = "gossip")]
    #[command(flatten)]
    gossip: super::gossip::ListenArgs,
}

pub(super) async fn run(arguments: JoinArgs, url: Option<String>) -> Result<u8, CliError> {
    let JoinArgs { node, role, address, zone, weight, disk, ttl, json, .. } = arguments;
    let node = Node::new(node.unwrap_or_else(node_name::host))?;
    let ttl = Ttl::new(ttl)?;
    let mut metadata = NodeMetadata::default();
    (metadata.address, metadata.zone, metadata.weight) = (address, zone, weight);
    let disk = Disk::new(disk, &mut metadata)?;
    let mut signals = Signals::receive()?;
    #[cfg(feature = "gossip")]
    if arguments.gossip.is_given() {
        let join = arguments.gossip.join(&node, |join| join.role(role).metadata(metadata.clone()).ttl(ttl));
        let member = signals.run_until_terminated(join).await?;
        print_joined(&node, Some(member.address()), json)?;
        tokio::select! {
            reason = member.left() => return Err(membership_lost(node.name(), &reason)),
            never = disk.publish(metadata, ttl, async |metadata| member.set_metadata(&metadata)) => match never {},
            _ = signals.terminated() => member.leave().await?,
        }
        return print_left(&node, "interrupted", json);
    }
    let url = store::require_url(url)?;
    let join = Deadline::NEVER.retry(async || {
        let store = store::open_shared(&url).await?;
        Ok(Members::join(store, node.clone()).role(role).metadata(metadata.clone()).ttl(ttl).await?)
    });
    let member = signals.run_until_terminated(join).await?;
    print_joined(&node, None, json)?;
    let reason = tokio::select! {
        reason = member.left() => return Err(membership_lost(node.name(), &reason)),
        never = disk.publish(metadata, ttl, async |metadata| member.set_metadata(metadata).await) => match never {},
        () = member.drained() => "drained",
        _ = signals.terminated() => "interrupted",
    };
    leave(member).await?;
    print_left(&node, reason, json)
}

/// Prints that the node has joined. A closed stdout does not end the node.
fn print_joined(node: &Node, gossip: Option<SocketAddr>, as_json: bool) -> Result<bool, CliError> {
    let mut text = format!("joined as {}", node.name());
    let mut joined = json!({"node": node.name(), "incarnation": node.incarnation()});
    if let Some(address) = gossip {
        text = format!("{text}, gossiping at {address}");
        joined["gossip"] = address.to_string().into();
    }
    if as_json { output::print_json(&json!({"joined": joined})) } else { output::print_line(&text) }
}

fn print_left(node: &Node, reason: &str, as_json: bool) -> Result<u8, CliError> {
    match as_json {
        true => output::print_json(&json!({"left": {"node": node.name(), "reason": reason}}))?,
        false => output::print_line(&format!("{} left: {reason}", node.name()))?,
    };
    Ok(0)
}

async fn leave(member: Member) -> Result<(), CliError> {
    let name = member.node().name().to_owned();
    shutdown_with_timeout(member.leave()).await.map_err(|problem| {
        let message =
            format!("node {name:?} could not leave; others see it as dead after its TTL: {problem}");
        CliError::new(EXIT_FAILED, message)
    })
}

fn membership_lost(name: &str, reason: &LeaveReason) -> CliError {
    let next_step = match reason {
        LeaveReason::Replaced => "use --node to give each process its own name",
        _ => "run the command again to rejoin",
    };
    CliError::new(EXIT_LOST, format!("node {name:?} is no longer a member: {reason}; {next_step}"))
}
