//! Counts its own runs in a SlateDB database: `cargo run -- fs:/tmp/runs`.

use std::{error::Error, sync::Arc};

use leasehold::object_store::AsObjectStore;
use slatedb::Db;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let url = std::env::args().nth(1).ok_or("no store was given; pass its URL, such as fs:/tmp/runs")?;
    let objects = AsObjectStore::new(leasehold::create(&url).await?);
    let db = Db::open("db", Arc::new(objects)).await?;

    let earlier: u64 = match db.get("runs").await? {
        Some(value) => str::from_utf8(&value)?.parse()?,
        None => 0,
    };
    db.put("runs", (earlier + 1).to_string()).await?;
    db.close().await?;
    println!("run {}", earlier + 1);
    Ok(())
}
