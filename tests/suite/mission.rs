//! Runs shards with cells through all layers, with each coordinator, kills and lost responses.
//!
//! Each node has its own caches, batches and connections, like a process. Its cache keeps values
//! for an hour, so a latest read that used it would stop all takeovers. Plain counters in both
//! regions show a read from a replica. A test takes over 5 CPU seconds, because it uses real
//! servers and waits for two leases to expire.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::time::Duration;

use futures_util::future::join_all;
use leasehold::{
    Result, Store,
    coordination::{
        Node,
        shards::{LeaderCoordinator, LeaseCoordinator, ShardRouter},
    },
    fs::Fs,
    layers::{Batch, Cache, Compress, FaultInjection, Geo, Tiered, tiered::TieredStore},
    memory::Memory,
    r2::R2,
    s3::S3,
};
use leasehold_conformance::{
    ContentVersions,
    history::{Action, CheckResult, Recorder, Reply, check},
};
use leasehold_s3_server::{Credentials, S3Server, ServerHandle};
use leasehold_testkit::effort;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

const KEYS: [&str; 4] = ["eu/a", "eu/b", "us/a", "us/b"];
const SHARDS: u32 = 4;
/// The number of increments of each cell and counter between two kills.
const INCREMENTS: usize = 8;

#[derive(Clone, Copy, Debug)]
enum Coordinator<'a> {
    Leases,
    Leader,
    /// A leader whose records are in the Raft cluster at this URL.
    #[cfg_attr(not(feature = "remote"), expect(dead_code, reason = "only that feature reaches a cluster"))]
    Consensus(&'a str),
}

#[derive(Clone, Copy, Debug)]
enum Layout {
    /// Each region has a directory, with S3 or R2 as its cold store.
    TiersInRegions,
    /// One directory has the regions S3 and R2 as its cold store.
    RegionsInColdTier,
    /// One region is a directory with S3 as its cold store, and the other one is R2.
    BucketAsRegion,
}

const LAYOUTS: [Layout; 3] = [Layout::TiersInRegions, Layout::BucketAsRegion, Layout::RegionsInColdTier];

#[tokio::test(flavor = "multi_thread")]
async fn cells_with_leases_are_linearizable() {
    run_layouts(Coordinator::Leases, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cells_with_a_leader_are_linearizable() {
    run_layouts(Coordinator::Leader, 1).await;
}

#[cfg(feature = "remote")]
#[tokio::test(flavor = "multi_thread")]
async fn cells_with_consensus_are_linearizable() {
    let mut cluster = leasehold_testkit::raft::Cluster::start(3).await;
    let url = format!("leasehold://{}", [0, 1, 2].map(|index| cluster.address(index)).join(","));
    run_layouts(Coordinator::Consensus(&url), 2).await;
    (0..3).for_each(|index| cluster.kill(index));
}

/// Runs all layouts, or with the light effort only the one at `sample`.
async fn run_layouts(coordinator: Coordinator<'_>, sample: usize) {
    for layout in effort::choose(&LAYOUTS[sample..=sample], &LAYOUTS[..]) {
        let run = timeout(Duration::from_secs(240), Box::pin(run(coordinator, *layout)));
        run.await.unwrap_or_else(|_| panic!("{coordinator:?} on {layout:?} makes no progress"));
    }
}

async fn run(coordinator: Coordinator<'_>, layout: Layout) {
    let (site, recorder) = (Site::start(layout).await, Recorder::new());
    let mut nodes = Vec::new();
    for number in 0..3 {
        nodes.push(site.start_node(coordinator, number).await);
    }
    let (mut moved, mut lost_responses) = (0, 0);
    for replacement in [Some(3), Some(4), None] {
        // The node with the first key dies while it has writes in flight.
        let victim = nodes.iter().position(|node| matches!(node.router.local(KEYS[0]), Ok(Some(_))));
        let victim = victim.filter(|_| replacement.is_some());
        let kill = async {
            sleep(Duration::from_millis(30)).await;
            victim.inspect(|index| nodes[*index].faults.set_disconnected(true));
        };
        let cells = join_all(KEYS.map(|key| use_key(&nodes, &recorder, key, true)));
        let counters = join_all(KEYS.map(|key| use_key(&nodes, &recorder, key, false)));
        tokio::join!(kill, cells, counters);
        if let Some((index, number)) = victim.zip(replacement) {
            let dead = std::mem::replace(&mut nodes[index], site.start_node(coordinator, number).await);
            lost_responses += dead.faults.injected().lost_replies;
        }
        for tiers in &site.open(0, FaultInjection::new()).await.unwrap().1 {
            moved += tiers.run().await.unwrap().moved;
        }
    }
    lost_responses += nodes.iter().map(|node| node.faults.injected().lost_replies).sum::<u64>();
    assert_eq!(check(&recorder.records()), CheckResult::Linearizable, "{coordinator:?} on {layout:?}");
    assert!(moved > 0 && lost_responses > 0, "{moved} values were cold, {lost_responses} responses lost");
}

/// Increments a cell or a plain counter, and reads it through another node after each attempt.
async fn use_key(nodes: &[RunningNode], recorder: &Recorder, key: &str, is_cell: bool) {
    let (name, mut increments) = (format!("{}/{key}", if is_cell { "cells" } else { "counters" }), 0);
    // A pair of an increment and a read starts at each node in turn.
    for (step, node) in nodes.iter().enumerate().cycle().flat_map(|(index, _)| {
        [(1, &nodes[index]), (0, &nodes[(index + 1) % nodes.len()]), (0, &nodes[index])]
    }) {
        let shard = node.router.local(key).ok().flatten();
        if is_cell && shard.is_none() {
            sleep(Duration::from_millis(5)).await;
            continue;
        }
        let pending = recorder.begin(0, &name, Action::Increment(step));
        let sum = async {
            match shard.filter(|_| is_cell) {
                Some(shard) if step == 0 => shard.cell::<Account>(key)?.read(|it| it.sum).await,
                Some(shard) => shard.cell::<Account>(key)?.update(Account::increment).await,
                None if step == 0 => {
                    // This fills the cache, and makes the region of the node keep a replica.
                    node.store.get(&name).await?;
                    Ok(node.store.latest().get_json(&name).await?.unwrap_or(0))
                }
                None => node.store.latest().increment(&name, 1).await,
            }
        };
        match sum.await {
            Ok(sum) => {
                pending.end(Reply::Sum(sum));
                increments += step as usize;
            }
            Err(error) if step == 1 && error.is_indeterminate() => drop(pending),
            Err(_) => {
                pending.withdraw();
                sleep(Duration::from_millis(5)).await;
            }
        }
        if increments == INCREMENTS {
            return;
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Account {
    sum: i64,
    /// A text that is large enough to be compressed and to become cold.
    statement: String,
}

impl Account {
    fn increment(&mut self) -> i64 {
        self.sum += 1;
        self.statement = (0..300).map(|line| format!("{} in line {line}\n", self.sum)).collect();
        self.sum
    }
}

struct RunningNode {
    router: ShardRouter,
    store: Store,
    faults: FaultInjection,
}

/// The directories and the buckets that all nodes share.
struct Site {
    layout: Layout,
    directory: tempfile::TempDir,
    server: ServerHandle,
    seed: u64,
}

impl Site {
    async fn start(layout: Layout) -> Self {
        // As on S3 and R2, the version of a value depends only on its content.
        let server = S3Server::new(Store::new(ContentVersions::new(Memory::new())));
        let server =
            server.credentials(Credentials::new("access", "secret")).bucket("bucket-eu").bucket("bucket-us");
        let server = server.bind("127.0.0.1:0").await.unwrap();
        Self { layout, directory: tempfile::tempdir().unwrap(), server, seed: effort::seed() }
    }

    async fn start_node(&self, coordinator: Coordinator<'_>, number: u64) -> RunningNode {
        let faults = FaultInjection::seeded(self.seed + number);
        let store = self.open(number, faults.clone()).await.unwrap().0;
        let records = match coordinator {
            Coordinator::Consensus(url) => {
                let url = format!("{url}/{:?}?consistency=local", self.layout);
                leasehold::open(&url).await.unwrap().layer(faults.clone()).latest()
            }
            _ => store.latest(),
        };
        let (node, ttl) = (Node::new(format!("node-{number}")).unwrap(), "2s".parse().unwrap());
        let cells = store.namespace("cells").unwrap();
        let router = match coordinator {
            Coordinator::Leases => ShardRouter::start(
                LeaseCoordinator::join(records, node, SHARDS).ttl(ttl).await.unwrap(),
                cells,
            ),
            _ => ShardRouter::start(
                LeaderCoordinator::join(records, node, SHARDS).ttl(ttl).await.unwrap(),
                cells,
            ),
        };
        let router = router.await;
        while !router.status().is_ready() {
            sleep(Duration::from_millis(10)).await;
        }
        RunningNode { router, store, faults: faults.lose_reply(0.03) }
    }

    /// Opens the whole stack for the node with this number.
    async fn open(&self, number: u64, faults: FaultInjection) -> Result<(Store, Vec<TieredStore>)> {
        let s3 = S3::bucket("bucket-eu").region("us-east-1").endpoint(self.server.url());
        let r2 = R2::bucket("0123456789abcdef0123456789abcdef", "bucket-us").endpoint(self.server.url());
        let s3 = Store::new(s3.access_key("access", "secret").await?).layer(faults.clone());
        let r2 = Store::new(r2.access_key("access", "secret").await?).layer(faults.clone());
        let mut all_tiers = Vec::new();
        let mut tiers = async |name: &str, cold: Store| -> Result<Store> {
            let hot = Fs::open(self.directory.path().join(name)).create(true).durable(false).await?;
            let tiers = Tiered::new(Store::new(hot).layer(faults.clone()), cold);
            let tiers = tiers.min_idle(Duration::ZERO).min_bytes(200).open().await?;
            all_tiers.push(tiers.clone());
            Ok(tiers.store().clone())
        };
        let regions = async |eu: Store, us: Store| -> Result<Store> {
            let geo = Geo::at(["eu", "us"][number as usize % 2]).region("eu", eu).region("us", us);
            Ok(geo.keys("*/us/**", "us")?.open().await?.store().clone())
        };
        let store = match self.layout {
            Layout::TiersInRegions => regions(tiers("eu", s3).await?, tiers("us", r2).await?).await?,
            Layout::RegionsInColdTier => tiers("eu", regions(s3, r2).await?).await?,
            Layout::BucketAsRegion => regions(tiers("eu", s3).await?, r2).await?,
        };
        let cache = Cache::bounded_staleness(1 << 20, Duration::from_secs(3600));
        Ok((store.layer(Batch::write_behind()).layer(Compress::default()).layer(cache), all_tiers))
    }
}
