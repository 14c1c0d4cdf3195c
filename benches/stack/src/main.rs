//! Compares a cache over compression over hot and cold stores with OpenDAL's S3 service under Foyer.
//!
//! ```console
//! cargo run --release --manifest-path benches/stack/Cargo.toml
//! ```
//!
//! The variable `DISK_DIR` selects the directory for the disks, by default the current one.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{
    path::Path,
    sync::{
        LazyLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use foyer::DeviceBuilder;
use leasehold::{
    Bytes, Store,
    fs::Fs,
    layers::{Cache, Codec, Compress, Tiered},
    memory::Memory,
    s3::S3,
};
use leasehold_benches::{Comparison, Metric, directory_from_env, on_tasks, print_summary, runtime, scaled};
use leasehold_fault_proxy::FaultProxy;
use leasehold_s3_server::{Credentials, S3Server};
use opendal::{
    Operator,
    layers::{FoyerKey, FoyerLayer, FoyerValue},
};

const KEYS: usize = 4_000;
const VALUE_BYTES: usize = 128 << 10;
const MEMORY_BYTES: u64 = 64 << 20;
/// Leasehold uses one half for promoted values, and the other one for those that are written.
const DISK_BYTES: u64 = 256 << 20;
const LATENCY: Duration = Duration::from_millis(20);

/// A value that compresses to about one half.
static VALUE: LazyLock<Bytes> =
    LazyLock::new(|| (0..VALUE_BYTES).map(|_| fastrand::u8(b'a'..=b'p')).collect());

/// For each key, the sum of its weight and all earlier ones in a Zipf distribution with 0.99.
static WEIGHTS: LazyLock<Vec<f64>> = LazyLock::new(|| {
    let add = |sum: &mut f64, rank: usize| {
        *sum += (rank as f64).powf(-0.99);
        Some(*sum)
    };
    (1..=scaled(KEYS)).scan(0.0, add).collect()
});

static OPERATIONS: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];

fn main() {
    let runtime = runtime().unwrap();
    let directory = tempfile::tempdir_in(directory_from_env("DISK_DIR", ".")).unwrap();
    let (_server, proxies, store, operator) = runtime.block_on(async {
        let server = S3Server::new(Store::new(Memory::new())).credentials(Credentials::new("id", "secret"));
        let server = server.bucket("own").bucket("peer").bind("127.0.0.1:0").await.unwrap();
        let proxies = [(); 2].map(|()| FaultProxy::start(server.address()));
        let store = leasehold(&proxies[0].url(), directory.path()).await;
        let operator = opendal(&proxies[1].url(), directory.path()).await;
        (server, proxies, store, operator)
    });
    for proxy in &proxies {
        proxy.set_latency(LATENCY);
        proxy.clear_requests();
    }
    let own = on_tasks(&runtime, std::slice::from_ref(&store), |store: Store, _| async move {
        match next_operation(0) {
            (key, true) => drop(store.put(key, &*VALUE).await.unwrap()),
            (key, false) => {
                assert_eq!(store.get(key).await.unwrap().unwrap().bytes().await.unwrap().len(), VALUE_BYTES)
            }
        }
    });
    let peer = on_tasks(&runtime, std::slice::from_ref(&operator), |operator: Operator, _| async move {
        match next_operation(1) {
            (key, true) => drop(operator.write(&key, VALUE.clone()).await.unwrap()),
            (key, false) => assert_eq!(operator.read(&key).await.unwrap().len(), VALUE_BYTES),
        }
    });
    let is_faster = Comparison::new("Zipf reads and 5 % writes of 128 KiB", 12_800, 64)
        .contender("leasehold", own)
        .contender("opendal", peer)
        .goal("opendal", Metric::Rate, 2.0)
        .run();
    let [own, peer] = [0, 1].map(|side| proxies[side].count() as f64 / OPERATIONS[side].load(Relaxed) as f64);
    println!("  requests to the bucket for each operation: leasehold {own:.3}, opendal {peer:.3}");
    print_summary(is_faster && own <= peer);
}

/// Returns a random key, and whether it is written.
fn next_operation(side: usize) -> (String, bool) {
    OPERATIONS[side].fetch_add(1, Relaxed);
    let point = fastrand::f64() * WEIGHTS.last().unwrap();
    (WEIGHTS.partition_point(|sum| *sum < point).to_string(), fastrand::u8(..20) == 0)
}

/// Returns the stack, with all values in the cold store.
async fn leasehold(url: &str, directory: &Path) -> Store {
    let cold = S3::bucket("own").region("us-east-1").endpoint(url).access_key("id", "secret").await.unwrap();
    let hot = Fs::open(directory.join("hot")).create(true).await.unwrap();
    let tiered = Tiered::new(Store::new(hot), Store::new(cold)).min_idle(Duration::ZERO).min_bytes(1 << 10);
    let tiered = tiered.promote(DISK_BYTES / 2).open().await.unwrap();
    let store = tiered.store().clone().layer(Compress::new(Codec::Zstd));
    let puts = store.put_many((0..scaled(KEYS)).map(|key| (key.to_string(), &*VALUE))).await;
    assert!(puts.iter().all(Result::is_ok));
    assert_eq!(tiered.run().await.unwrap().moved, scaled(KEYS) as u64);
    store.layer(Cache::bounded_staleness(MEMORY_BYTES, Duration::from_secs(3600)))
}

/// Returns the operator, with all values in the bucket and an empty cache.
async fn opendal(url: &str, directory: &Path) -> Operator {
    opendal::install_default();
    let service = opendal::services::S3::default().bucket("peer").region("us-east-1").endpoint(url);
    let service =
        service.access_key_id("id").secret_access_key("secret").disable_config_load().disable_ec2_metadata();
    let operator = Operator::new(service).unwrap();
    for key in 0..scaled(KEYS) {
        operator.write(&key.to_string(), VALUE.clone()).await.unwrap();
    }
    let device = foyer::FsDeviceBuilder::new(directory.join("foyer")).with_capacity(DISK_BYTES as usize);
    let cache = foyer::HybridCacheBuilder::new()
        .memory(MEMORY_BYTES as usize)
        .with_weighter(|_: &FoyerKey, value: &FoyerValue| value.0.len())
        .storage()
        .with_engine_config(foyer::BlockEngineConfig::new(device.build().unwrap()));
    operator.layer(FoyerLayer::new(cache.build().await.unwrap()))
}
