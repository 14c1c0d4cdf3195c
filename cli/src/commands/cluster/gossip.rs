//! The options with which `cluster join`, `status` and `watch` use gossip instead of a store.

use std::{mem, net::SocketAddr, path::PathBuf, time::Duration};

use bytesize::ByteSize;
use clap::Args;
use leasehold::{
    coordination::{Node, membership::MemberView},
    gossip::{Cluster, Gossip, Join},
};
use serde_json::json;
use tokio::{net, time};

use super::{members, overview};
use crate::{exit::CliError, output, signals::Signals, table::Table};

const HEADING: &str = "Gossip options";

#[derive(Args, Debug)]
pub(super) struct SeedArgs {
    /// Use gossip instead of the store, through the node at this address; can be repeated
    #[arg(long, value_name = "HOST:PORT", help_heading = HEADING)]
    seed: Vec<String>,
    /// A file with the key of the cluster, as from `openssl rand -hex 32`; without one, only
    /// loopback is allowed. If it is repeated, the first key seals and each key opens
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    key_file: Vec<PathBuf>,
}

#[derive(Args, Debug)]
pub(super) struct ListenArgs {
    #[command(flatten)]
    seeds: SeedArgs,
    /// Use gossip instead of the store, on this UDP address [default with --seed: a free port on
    /// loopback]
    #[arg(long, value_name = "IP:PORT", help_heading = HEADING)]
    listen: Option<SocketAddr>,
    /// The UDP address to which the other nodes send [default: that of --listen]
    #[arg(long, value_name = "IP:PORT", requires = "listen", help_heading = HEADING)]
    advertise: Option<SocketAddr>,
}

impl SeedArgs {
    pub(super) fn is_given(&self) -> bool {
        !self.seed.is_empty() || !self.key_file.is_empty()
    }

    /// Reads the keys and resolves the seeds.
    pub(super) async fn cluster(&self) -> Result<Cluster, CliError> {
        self.cluster_for(None).await
    }

    pub(super) async fn print_status(&self, as_json: bool) -> Result<u8, CliError> {
        let list = async { Ok(self.cluster().await?.list().await?.members) };
        let members = Signals::receive()?.run_until_terminated(list).await?;
        if as_json {
            let members: Vec<_> = members.iter().map(members::measured_json).collect();
            output::print_json(&json!({"seeds": self.seed, "members": members}))?;
        } else {
            output::print_line(&self.lines(&members).join("\n"))?;
        }
        Ok(0)
    }

    /// Returns the lines that describe the nodes.
    pub(super) fn lines(&self, members: &[MemberView]) -> Vec<String> {
        let mut table = Table::new([
            "NODE",
            "STATE",
            "ROLE",
            "ADDRESS",
            "ZONE",
            "WEIGHT",
            "FREE",
            "RTT",
            "UNRELIABILITY",
        ]);
        for MemberView { node, state, role, metadata, round_trip, unreliability, .. } in members {
            table.add_row([
                node.name().to_owned(),
                state.name().to_owned(),
                role.name().to_owned(),
                metadata.address.clone().unwrap_or_default(),
                metadata.zone.clone().unwrap_or_default(),
                metadata.weight.map(|weight| weight.to_string()).unwrap_or_default(),
                metadata.free_bytes.map(|free| ByteSize(free).to_string()).unwrap_or_default(),
                round_trip.map(|time| format!("{:.1}ms", time.as_secs_f64() * 1e3)).unwrap_or_default(),
                format!("{unreliability:.2}"),
            ]);
        }
        let mut lines = vec![format!("gossip through {}", self.seed.join(", ")), String::new()];
        lines.push(format!("Nodes: {}", members::state_counts(members)));
        lines.extend(overview::indent(&table, output::stdout_has_colors()));
        lines
    }

    async fn cluster_for(&self, listen: Option<SocketAddr>) -> Result<Cluster, CliError> {
        if self.seed.is_empty() && listen.is_none() {
            return Err(CliError::usage(
                "--key-file is only for gossip; add --seed with the address of a node",
            ));
        }
        let mut seeds = Vec::new();
        for seed in &self.seed {
            let addresses = net::lookup_host(seed).await.map_err(|error| {
                CliError::usage(format!("cannot resolve the seed {seed:?}: {error}; give it as HOST:PORT"))
            })?;
            seeds.extend(addresses);
        }
        // A name can have addresses of both families, and a socket reaches only one of them.
        let uses_ipv4 = listen.is_none_or(|listen| listen.is_ipv4());
        if seeds.iter().any(|seed| seed.is_ipv4() == uses_ipv4) {
            seeds.retain(|seed| seed.is_ipv4() == uses_ipv4);
        }
        let mut cluster = Cluster::new(seeds);
        for file in &self.key_file {
            cluster = cluster.key(&*leasehold_stack::read_key_file("gossip", file)?);
        }
        Ok(cluster)
    }
}

impl ListenArgs {
    pub(super) fn is_given(&self) -> bool {
        self.seeds.is_given() || self.listen.is_some()
    }

    /// Joins with the settings of `describe`, and waits for a seed as long as necessary.
    pub(super) async fn join(
        &self,
        node: &Node,
        describe: impl Fn(Join) -> Join,
    ) -> Result<Gossip, CliError> {
        let cluster = self.seeds.cluster_for(self.listen).await?;
        until_a_seed_responds(async || {
            let mut join = describe(cluster.join(node.clone()));
            if let Some(address) = self.listen {
                join = join.listen(address);
            }
            if let Some(address) = self.advertise {
                join = join.advertise(address);
            }
            join.await
        })
        .await
    }
}

/// Retries `attempt` while no seed responds, and reports that once.
pub(super) async fn until_a_seed_responds<T>(
    attempt: impl AsyncFn() -> leasehold::Result<T>,
) -> Result<T, CliError> {
    let mut is_reported = false;
    loop {
        match attempt().await {
            Err(error) if error.is_retryable() => {
                if !mem::replace(&mut is_reported, true) {
                    output::print_note(&format!("waiting for a seed: {error}"));
                }
                // The socket of the attempt closes when its cancelled task has been dropped.
                time::sleep(Duration::from_secs(1)).await;
            }
            result => return Ok(result?),
        }
    }
}
