//! Shows a sharded service whose processes forward requests to each other.
//!
//! It counts the visits of each key, in 256 shards. `service.rs` is the whole service, and
//! `network.rs` stands for your HTTP or gRPC code. A leader assigns the shards, unless all nodes
//! have the last argument `--leases`.
//!
//! ```sh
//! cargo build -p leasehold --example routed_service --features s3
//! leasehold init fs:cluster                 # for several machines: s3://my-bucket/visits
//! for port in 7001 7002 7003; do
//!   target/debug/examples/routed_service fs:cluster 127.0.0.1:$port &
//! done
//! echo "count ada" | nc 127.0.0.1 7001      # prints "ok 1"
//! kill %1                                   # the others take its shards over
//! echo "count ada" | nc 127.0.0.1 7002      # prints "ok 2"
//! ```

mod network;
mod service;

use leasehold::coordination::{
    Node,
    membership::NodeMetadata,
    shards::{LeaderCoordinator, LeaseCoordinator},
};

const SHARDS: u32 = 256;

#[tokio::main]
async fn main() -> network::Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let (url, address, uses_leases) = match &arguments[..] {
        [url, address] => (url, address, false),
        [url, address, flag] if flag == "--leases" => (url, address, true),
        _ => return Err("pass the URL of a store, an address, and optionally --leases".into()),
    };
    let listener = network::Listener::bind(address).await?;
    let store = leasehold::open(url).await?;
    let (node, metadata) =
        (Node::new(listener.address())?, NodeMetadata::default().address(listener.address()));
    let counts = store.namespace("counts")?;
    if uses_leases {
        let shards = LeaseCoordinator::join(store, node, SHARDS).metadata(metadata).remove_dead_nodes();
        service::run(shards.await?, counts, listener).await
    } else {
        let shards = LeaderCoordinator::join(store, node, SHARDS).metadata(metadata).remove_dead_nodes();
        service::run(shards.await?, counts, listener).await
    }
}
