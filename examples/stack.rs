//! Shows five layers in one store, and two nodes that divide their work on it by shards.
//!
//! ```text
//! node-1 ─┬─ Cache ── Compress ── Batch ── Tiered ─┬─ hot
//! node-2 ─┘                                        └─ cold: Geo ─┬─ eu
//!                                                                └─ us
//! ```
//!
//! Leases need linearizable reads, which regions do not have. So the regions are the cold tier, and
//! the hot store decides all writes. Here the three stores are in memory. In production, the hot
//! store is a directory or a database, and the regions are buckets.
//!
//! ```sh
//! cargo run -p leasehold --features composites,compress --example stack
//! ```

use std::{collections::BTreeSet, time::Duration};

use leasehold::{
    Result, Store,
    coordination::{
        FencedStore, Node,
        shards::{LeaseCoordinator, ShardCoordinator, ShardEvent, ShardGuard, ShardId},
    },
    layers::{Batch, Cache, Compress, Geo, Tiered},
    open,
};
use tokio::{sync::mpsc, task::JoinSet};

const SHARDS: u32 = 4;

#[tokio::main]
async fn main() -> Result<()> {
    let regions = Geo::at("eu")
        .region("eu", open("mem:").await?)
        .region("us", open("mem:").await?)
        .keys("reports/us/**", "us")? // the primary of all other keys is eu
        .open()
        .await?;
    let tiers = Tiered::new(open("mem:").await?, regions.store().clone())
        .min_idle(Duration::ZERO) // the default is seven days
        .min_bytes(1_000)
        .open()
        .await?;
    let cache = Cache::revalidate(64 << 20);
    let store = tiers.store().clone();
    let store = store.layer(Batch::group_commit()).layer(Compress::default()).layer(cache.clone());

    write_reports_on_two_nodes(&store).await?;

    // A service calls `run_every` for both of these.
    let run = tiers.run().await?;
    regions.run().await?;
    println!("{} reports are cold, in both regions", run.moved);
    println!("their {} bytes are stored as {}", run.moved * report().len() as u64, run.moved_bytes);

    let hits_before = cache.stats().hits;
    for _ in 0..3 {
        let record = FencedStore::read_unfenced(&store, "reports/eu/0").await?;
        assert_eq!(record.and_then(|record| record.value), Some(report().into()));
    }
    println!("read a cold report 3 times, with {} hits of the cache", cache.stats().hits - hits_before);
    Ok(())
}

/// Runs two nodes until each shard has its reports, and each node has written some.
async fn write_reports_on_two_nodes(store: &Store) -> Result<()> {
    let (sender, mut results) = mpsc::channel(SHARDS as usize);
    let (mut nodes, mut tasks) = (Vec::new(), JoinSet::new());
    for name in ["node-1", "node-2"] {
        let node = LeaseCoordinator::join(store.clone(), Node::new(name)?, SHARDS).await?;
        tasks.spawn(serve(node.clone(), store.clone(), sender.clone()));
        nodes.push(node);
    }
    let (mut writers, mut shards) = (BTreeSet::new(), BTreeSet::new());
    while writers.len() < nodes.len() || shards.len() < SHARDS as usize {
        let (writer, shard) = results.recv().await.expect("this function has a sender")?;
        println!("{writer} has written the reports of shard {shard}");
        writers.insert(writer);
        shards.insert(shard);
    }
    drop(results);
    for node in nodes {
        node.leave().await?;
    }
    tasks.join_all().await;
    Ok(())
}

/// Works on each shard that is assigned to `node`, until the node leaves.
async fn serve(node: LeaseCoordinator, store: Store, results: mpsc::Sender<Result<(String, ShardId)>>) {
    let mut workers = JoinSet::new();
    while let Some(event) = node.next_event().await {
        let ShardEvent::Assigned(guard) = event else { continue };
        let (name, store, results) = (node.node().name().to_owned(), store.clone(), results.clone());
        workers.spawn(async move {
            let result = write_reports(&guard, store).await;
            // The receiver ends before the nodes leave.
            let _ = results.send(result.map(|()| (name, guard.shard()))).await;
            tokio::select! {
                () = guard.revoked() => {}
                _ = guard.ended() => {}
            }
            // A shard that was lost needs no release.
            let _ = guard.release().await;
        });
    }
    workers.join_all().await;
}

/// Writes one report for each region. Fails if another node has taken the shard over.
async fn write_reports(guard: &ShardGuard, store: Store) -> Result<()> {
    let reports = guard.fenced(store);
    for region in ["eu", "us"] {
        reports.put(format!("reports/{region}/{}", guard.shard()), report()).await?;
    }
    Ok(())
}

fn report() -> String {
    (1..=2_000).map(|number| format!("order {number} was shipped\n")).collect()
}
