//! The options of the demo, which are the same in both commands.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum, value_parser};
use leasehold_coordination::Ttl;
use leasehold_core::{Error, Result};
use serde::{Deserialize, Serialize};

// Wrapped by hand, because one of the commands is built without wrapping.
const HELP: &str = "\
The files of DIR are divided into shards, and the shards among several processes
(nodes). For each file, a node stores the size and a checksum. The last file of
each shard is processed after two faults: one node is killed, and another is
paused until its leases have expired. When the paused node continues, the store
must refuse its writes. Then every result is compared with the file.

Without a store, the nodes share a temporary directory. It is deleted at the
end, and kept after a failure.

Exits with 0 if every result is correct, and with 1 if not.";

/// Show that processes on one store survive failures without losing data
#[derive(Args, Clone, Debug, Serialize, Deserialize)]
#[command(after_help = HELP)]
pub struct DemoArgs {
    /// The directory whose files are processed
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) input: PathBuf,
    /// The number of processes, from 2 to 32
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u32).range(2..=32))]
    pub(crate) nodes: u32,
    /// The number of shards, from 1 to 256
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = value_parser!(u32).range(1..=256))]
    pub(crate) shards: u32,
    /// The time after which the shards of a failed node are taken over, from 300ms
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = parse_ttl)]
    pub(crate) ttl: Duration,
    /// Assign shards with a lease for each shard, by an elected leader, or by a leader on a store
    /// that three processes replicate
    #[arg(long, value_enum, default_value_t)]
    pub(crate) coordinator: Coordinator,
    /// The maximum number of files
    #[arg(long, value_name = "N", default_value_t = 2_000, value_parser = value_parser!(u64).range(1..))]
    pub(crate) max_files: u64,
    /// The maximum size of all files together, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 256 << 20)]
    pub(crate) max_bytes: u64,
    /// Include the directories .git, node_modules and target
    #[arg(long)]
    pub(crate) all: bool,
    /// Select the nodes that fail with this number [default: random]
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Print the result as one line of JSON
    #[arg(long)]
    pub(crate) json: bool,
}

impl DemoArgs {
    /// Returns `true` if the nodes need a store that is replicated by consensus.
    #[must_use]
    pub fn uses_consensus(&self) -> bool {
        self.coordinator == Coordinator::Consensus
    }
}

/// Parses a TTL. With a shorter one than 300 ms, leases expire at random on a busy machine.
fn parse_ttl(text: &str) -> Result<Duration> {
    let ttl = text.parse::<Ttl>()?.get();
    (ttl.as_millis() >= 300).then_some(ttl).ok_or_else(|| Error::invalid_input("use at least 300ms"))
}

// The variants have no `///` comments, because clap would print a longer `--help` with them.
/// The way in which shards are assigned to nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Coordinator {
    #[default]
    Lease,
    Leader,
    Consensus,
}
