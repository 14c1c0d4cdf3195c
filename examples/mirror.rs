//! Shows a store with a replica, and reads from the replica while the store is away.
//!
//! ```sh
//! cargo run -p leasehold --features composites --example mirror -- PRIMARY REPLICA
//! ```

use leasehold::{
    Result,
    layers::{FaultInjection, Mirror},
};

#[tokio::main]
async fn main() -> Result<()> {
    let url = |position| std::env::args().nth(position).unwrap_or_else(|| "mem:".into());
    let (primary, replica) = (leasehold::create(&url(1)).await?, leasehold::open(&url(2)).await?);
    // Simulates an outage below.
    let network = FaultInjection::new();
    let mirror = Mirror::new(primary.layer(network.clone())).copy(replica).failover_reads().open().await?;
    let store = mirror.store();

    store.put("reports/2026", "42 orders").await?;
    let stats = mirror.run().await?;
    println!("compared {} keys, copied {}", stats.compared, stats.copied);

    network.set_disconnected(true);
    if let Some(report) = store.get("reports/2026").await? {
        println!("read from the replica: {}", report.text().await?);
    }
    if let Err(error) = store.put("reports/2026", "43 orders").await {
        println!("writes need the primary: {error}");
    }
    Ok(())
}
