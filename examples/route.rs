//! Shows one store whose keys are in two directories: a small fast one, and a large one.
//!
//! ```sh
//! cargo run -p leasehold --features composites --example route -- FAST LARGE
//! ```

use leasehold::{Result, layers::Route};

#[tokio::main]
async fn main() -> Result<()> {
    let url = |position| std::env::args().nth(position).unwrap_or_else(|| "mem:".into());
    let (fast, large) = (leasehold::create(&url(1)).await?, leasehold::open(&url(2)).await?);
    let store = Route::new(large.clone()).keys("wal/**", fast.clone())?.open().await?;

    store.put("wal/1", "begin").await?;
    store.put("reports/2026", "42 orders").await?;

    for (name, part) in [("all", &store), ("fast", &fast), ("large", &large)] {
        let entries = part.list("").await?;
        let keys: Vec<_> =
            entries.iter().map(|entry| &*entry.key).filter(|key| !key.starts_with('_')).collect();
        println!("{name}: {}", keys.join(", "));
    }
    Ok(())
}
