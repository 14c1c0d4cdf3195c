//! Shows the whole library: nodes in two regions keep cells in shards, on five layers.
//!
//! ```text
//! each node ── Cache ── Compress ── Batch ── Geo ─┬─ eu: Tiered ── hot, cold
//!                                                 └─ us: Tiered ── hot, cold
//! ```
//!
//! Here all stores are in memory. In production, hot stores are directories or databases, and cold
//! stores are buckets.
//!
//! ```sh
//! cargo run -p leasehold --features composites,compress --example stack
//! ```

use std::time::Duration;

use leasehold::{
    Result, Store,
    coordination::{
        FencedStore, Node,
        shards::{Forwarded, LeaseCoordinator, LocalShard, ShardRouter},
    },
    layers::{Batch, Cache, Compress, Geo, Tiered},
    open,
};

const TENANTS: [&str; 3] = ["eu/acme", "eu/globex", "us/initech"];

#[tokio::main]
async fn main() -> Result<()> {
    // A service also calls `run_every` on its tiers and on its regions.
    let eu = Tiered::new(open("mem:").await?, open("mem:").await?).open().await?;
    let us = Tiered::new(open("mem:").await?, open("mem:").await?).open().await?;
    let (mut routers, mut stores) = (Vec::new(), Vec::new());
    for region in ["eu", "us"] {
        let store = open_stack(region, eu.store(), us.store()).await?;
        // Coordinators need the latest values. All other reads may use the cache and the replicas.
        let shards = LeaseCoordinator::join(store.latest(), Node::new(region)?, 8).await?;
        routers.push(ShardRouter::start(shards, store.namespace("orders")?).await);
        stores.push(store);
    }

    for (router, other) in [(&routers[0], &routers[1]), (&routers[1], &routers[0])] {
        for tenant in TENANTS {
            // A service sends the request to `owner.address()` here.
            let forward = async |_owner| match other.local(tenant)? {
                Some(shard) => add_order(shard, tenant).await.map(Forwarded::Response),
                None => Ok(Forwarded::NotOwner),
            };
            router.call(tenant, Duration::from_secs(60), |shard| add_order(shard, tenant), forward).await?;
        }
    }
    for router in routers {
        router.shutdown().await?;
    }

    for tenant in TENANTS {
        let record = FencedStore::read_unfenced(&stores[1].latest(), format!("orders/{tenant}")).await?;
        assert_eq!(record.and_then(|record| record.value), Some("2".into()));
    }
    println!("each tenant has 2 orders");
    stores[0].flush().await.and(stores[1].flush().await)
}

async fn open_stack(region: &str, eu: &Store, us: &Store) -> Result<Store> {
    let regions = Geo::at(region).region("eu", eu.clone()).region("us", us.clone());
    let regions = regions.keys("orders/us/**", "us")?.open().await?; // eu has all other keys
    let cache = Cache::bounded_staleness(64 << 20, Duration::from_secs(5));
    Ok(regions.store().clone().layer(Batch::write_behind()).layer(Compress::default()).layer(cache))
}

async fn add_order(shard: LocalShard, tenant: &str) -> Result<()> {
    shard.cell::<u32>(tenant)?.update(|orders| *orders += 1).await
}
