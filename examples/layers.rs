//! Shows how to add layers to a store, and how many requests and bytes they save.
//!
//! ```sh
//! cargo run -p leasehold --features compress --example layers  # a store in memory
//! cargo run -p leasehold --features compress,s3 --example layers -- s3://bucket
//! ```

use std::time::Duration;

use leasehold::{
    Capability, Result,
    layers::{Cache, Compress, Metrics, OperationKind, Retry, Timeout},
};

#[tokio::main]
async fn main() -> Result<()> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "mem:".into());
    let (cache, metrics) = (Cache::revalidate(64 << 20), Metrics::new());
    let store = leasehold::create(&url)
        .await?
        .layer(metrics.clone()) // the lowest layer, so it counts what reaches the store
        .layer(Timeout::after(Duration::from_secs(5)))
        .layer(Retry::new())
        .layer(Compress::default())
        .layer(cache.clone());

    let report = "All work and no play makes Jack a dull boy.\n".repeat(1_000);
    store.put("example/report", report.clone()).await?;
    for _ in 0..3 {
        let object = store.get("example/report").await?.expect("the report was just written");
        assert_eq!(object.text().await?, report);
    }

    let (counts, stats) = (metrics.snapshot(), cache.stats());
    println!("written:  {} bytes, stored as {}", report.len(), counts.bytes_in);
    println!(
        "read:     3 times, fetched as {} bytes in {} gets",
        counts.bytes_out,
        counts.requests(OperationKind::Get)
    );
    println!("cache:    {} hits, {} misses", stats.hits, stats.misses);
    println!("The store with its layers supports:");
    for capability in Capability::ALL {
        let supported = if store.capabilities().supports(capability) { "yes" } else { "no" };
        println!("{:20} {supported}", capability.name());
    }
    store.delete("example/report").await
}
