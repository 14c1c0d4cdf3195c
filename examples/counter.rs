//! Shows how several processes change the same values without losing a write: a counter and a log.
//!
//! Run it in several terminals at the same time. They share the directory:
//!
//! ```sh
//! cargo run -p leasehold --example counter -- /tmp/counters
//! ```

use leasehold::{Change, Result};

#[tokio::main]
async fn main() -> Result<()> {
    let path = std::env::args().nth(1).unwrap_or_else(|| "counters".to_owned());
    let store = leasehold::create(&path).await?;
    for _ in 0..100 {
        store.increment("visits", 1).await?;
    }
    // `update` is for changes that are more than an addition. It starts again if another process
    // has changed the value in the meantime.
    store
        .update("log", |log| {
            let mut log = log.map(Vec::from).unwrap_or_default();
            log.extend_from_slice(format!("process {} was here\n", std::process::id()).as_bytes());
            Change::Put(log.into())
        })
        .await?;
    println!("{} visits so far; see {path}/log", store.increment("visits", 0).await?);
    Ok(())
}
