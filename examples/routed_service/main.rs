//! Shows a sharded service whose processes forward requests to each other.
//!
//! It counts the visits of each key, in 256 shards. `service.rs` is the whole service, and
//! `network.rs` stands for your HTTP or gRPC code.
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

#[tokio::main]
async fn main() -> network::Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [url, address] = &arguments[..] else { return Err("pass the URL of a store, and an address".into()) };
    service::run(url, network::Listener::bind(address).await?).await
}
