//! The faults of a run, and the reactions that must follow.

use std::time::Duration;

use leasehold_core::{Clock, Result, SystemClock};
use rustix::process::Signal;
use tokio::time;

use crate::{cluster::Cluster, failed, state::State};

/// The number of attempts to pause a node at a moment at which others can take over.
const MAX_ATTEMPTS: u32 = 10;

/// Starts the nodes, kills one, pauses another, and returns when all files are processed.
pub(crate) async fn run(cluster: &mut Cluster) -> Result<()> {
    let seed = cluster.task.args.seed.unwrap_or_default();
    for node in 1..=cluster.task.args.nodes {
        cluster.start(format!("node-{node}")).await?;
    }
    cluster.wait_until("the nodes share the shards", State::is_balanced).await?;
    kill(cluster, seed).await?;
    pause(cluster, seed / 7).await?;
    cluster.view.print("both faults are over: the nodes process the last file of each shard");
    cluster.finish().await;
    cluster.wait_until("all files are processed", |state| state.is_done_except(0)).await
}

/// Kills a node, and starts it again when others have taken over its shards.
async fn kill(cluster: &mut Cluster, seed: u64) -> Result<()> {
    let victim = inject(cluster, seed, "killing", Signal::KILL)?;
    cluster.wait_until("the killed node is replaced", |state| state.is_replaced(victim)).await?;
    let name = cluster.state.processes[victim].name.clone();
    cluster.view.print(&format!("starting {name} again"));
    cluster.start(name).await
}

/// Pauses a node until others have taken over its shards. When the node continues, it must notice
/// that its leases have expired, and send a stale write.
async fn pause(cluster: &mut Cluster, seed: u64) -> Result<()> {
    for _ in 0..MAX_ATTEMPTS {
        // Now each node has one write left for each shard, and is not sending it yet.
        let is_ready = |state: &State| state.is_balanced() && state.is_done_except(1);
        cluster.wait_until("one file of each shard is left", is_ready).await?;
        let victim = inject(cluster, seed, "pausing", Signal::STOP)?;
        // If the node is the leader, the others first elect another one, which takes as long again.
        let timeout = cluster.task.args.ttl * 6 + Duration::from_secs(2);
        let replaced = cluster.wait_until("the paused node is replaced", |state| state.is_replaced(victim));
        let replaced = time::timeout(timeout, replaced).await;
        cluster.state.fault = None;
        let name = &cluster.state.processes[victim].name;
        cluster.view.print(&match replaced.ok().transpose()? {
            Some(()) => format!("continuing {name}, whose leases have expired"),
            // A node that is paused while it writes to a directory holds a file lock, which blocks
            // the others.
            None => "the other nodes could not take over in time; trying again".to_owned(),
        });
        cluster.state.expire(victim);
        cluster.signal(victim, Signal::CONT)?;
        let has_noticed = |state: &State| state.processes[victim].expired.is_empty();
        cluster.wait_until("the node notices that its leases have expired", has_noticed).await?;
        // A node sends no stale write if it had already noticed an expiry before the pause.
        if cluster.state.stale_refused + cluster.state.stale_accepted > 0 {
            return Ok(());
        }
    }
    Err(failed("the other nodes never took over in time; use a longer --ttl"))
}

/// Sends a signal to one of the nodes that serve shards, and returns the index of its process.
fn inject(cluster: &mut Cluster, seed: u64, action: &str, signal: Signal) -> Result<usize> {
    let serving = cluster.state.serving();
    let victim = serving[seed as usize % serving.len()];
    cluster.state.fault = Some((victim, SystemClock.monotonic()));
    let id = cluster.signal(victim, signal)?;
    let process = &cluster.state.processes[victim];
    let (name, shards, all) = (&process.name, process.shards.len(), cluster.state.shards.len());
    cluster.view.print(&format!("{action} {name} (process {id}), which serves {shards} of {all} shards"));
    Ok(victim)
}
