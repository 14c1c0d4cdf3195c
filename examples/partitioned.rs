//! Divides the keys between two stores, then adds a third one.
//!
//! ```sh
//! cargo run -p leasehold --features composites --example partitioned -- fs:data-1 fs:data-2 fs:data-3
//! ```

use std::time::Duration;

use leasehold::{Result, layers::Partitioned};

#[tokio::main]
async fn main() -> Result<()> {
    let url = |position| std::env::args().nth(position).unwrap_or_else(|| "mem:".into());
    let mut stores = Vec::new();
    for position in 1..=3 {
        stores.push(leasehold::create(&url(position)).await?);
    }
    // With a short lease of the table, the move below is short, too.
    let partitioned = Partitioned::new(stores[0].clone()).store(stores[1].clone());
    let partitioned = partitioned.table_lease(Duration::from_millis(100)).open().await?;
    for user in 0..1_000 {
        partitioned.store().put(format!("users/{user}"), "a value").await?;
    }

    let partitioned = Partitioned::new(stores[0].clone()).store(stores[1].clone()).store(stores[2].clone());
    let partitioned = partitioned.open().await?;
    println!("moved {} values to the new store", partitioned.balance().await?);
    for range in partitioned.partitions().await? {
        println!("partitions {:?} are in store {}", range.partitions, range.store + 1);
    }
    assert_eq!(partitioned.store().list("users/").await?.len(), 1_000);
    Ok(())
}
