//! Replaces a store with another one while a program uses it.
//!
//! ```sh
//! cargo run -p leasehold --features composites --example migration -- fs:old fs:new
//! ```

use std::time::Duration;

use leasehold::{Result, layers::Migration};

#[tokio::main]
async fn main() -> Result<()> {
    let url = |position| std::env::args().nth(position).unwrap_or_else(|| "mem:".into());
    let (old, new) = (leasehold::create(&url(1)).await?, leasehold::open(&url(2)).await?);
    old.put("reports/1", "42 orders").await?;

    // Only this program uses the stores, so the migration can end at once.
    let migration = Migration::new(old, new.clone()).min_wait(Duration::ZERO).open().await?;
    let store = migration.store();
    store.put("reports/2", "7 orders").await?; // stored in the new store
    assert!(store.get("reports/1").await?.is_some()); // read from the old store

    let stats = migration.copy().await?;
    migration.finish().await?;
    println!("copied {} values ({} bytes)", stats.copied, stats.copied_bytes);
    for entry in new.list("reports/").await? {
        println!("{}", entry.key);
    }
    Ok(())
}
