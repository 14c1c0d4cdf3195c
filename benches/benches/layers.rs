//! Measures the cost of layers, and compares `Cache` with other caches.
//!
//! ```console
//! cargo bench --manifest-path benches/Cargo.toml --bench layers
//! ```
//!
//! Arguments select parts: `overhead`, `composites`, `hit`, `disk`, `ratio` and `batch`.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use foyer::DeviceBuilder;
use leasehold::{
    Key, Store,
    fs::Fs,
    layers::{
        Batch, Cache, FaultInjection, Geo, Limit, Metrics, Namespace, Partitioned, ReadOnly, Retry, Route,
        Tiered, Timeout, Trace,
    },
    memory::Memory,
};
use leasehold_benches::{
    Comparison, Metric, cpu_time, is_selected, median, print_summary, runtime, scaled, write_raw,
};
use opendal::{Operator, layers::FoyerLayer, services};
use tokio::runtime::Runtime;

fn main() {
    let runtime = runtime().unwrap();
    let mut all_goals_met = true;
    if is_selected("overhead") {
        all_goals_met &= overhead(&runtime);
    }
    if is_selected("composites") {
        all_goals_met &= composites(&runtime);
    }
    if is_selected("hit") {
        all_goals_met &= hit(&runtime);
    }
    if is_selected("disk") {
        all_goals_met &= disk(&runtime);
    }
    if is_selected("ratio") {
        all_goals_met &= ratio(&runtime);
    }
    if is_selected("batch") {
        all_goals_met &= batch(&runtime);
    }
    print_summary(all_goals_met);
}

fn get(runtime: &Runtime, store: &Store, key: &Key, operations: usize) {
    runtime.block_on(async {
        for _ in 0..operations {
            assert!(store.get(key).await.unwrap().is_some());
        }
    });
}

/// Measures the CPU time that layers add to a get from memory.
fn overhead(runtime: &Runtime) -> bool {
    const MAX_OVERHEAD_NS: f64 = 150.0;
    let memory = Store::new(Memory::new());
    let layered = vec![
        ("limit", memory.clone().layer(Limit::new().max_concurrent(64))),
        ("metrics", memory.clone().layer(Metrics::new())),
        ("namespace", memory.clone().layer(Namespace::new("tenant").unwrap())),
        ("read-only", memory.clone().layer(ReadOnly)),
        ("retry", memory.clone().layer(Retry::new())),
        ("timeout", memory.clone().layer(Timeout::after(Duration::from_secs(5)))),
        ("trace", memory.clone().layer(Trace::new())),
        ("batch", memory.clone().layer(Batch::group_commit())),
    ];
    runtime.block_on(async {
        memory.put("k", "v").await.unwrap();
        memory.put("tenant/k", "v").await.unwrap();
    });
    println!("\nCPU time that one layer adds to a get from memory");
    added_time(runtime, &memory, layered.into_iter().map(|(name, store)| (name, store, MAX_OVERHEAD_NS)))
}

/// Measures the CPU time that layers over several stores add to a get from memory, beside a layer
/// that only forwards.
fn composites(runtime: &Runtime) -> bool {
    const STORES: usize = 1_000;
    const PATTERNS: usize = 32;
    let new = || Store::new(Memory::new());
    let (forwarding, stores) = runtime.block_on(async {
        let partitioned = |stores: usize| async move {
            let first = Partitioned::new(new());
            (1..stores).fold(first, |all, _| all.store(new())).open().await.unwrap().store().clone()
        };
        let other = new();
        let route = (0..PATTERNS).fold(Route::new(new()), |route, number| {
            route.keys(&format!("folder-{number}/**"), other.clone()).unwrap()
        });
        let regions = [new(), new()];
        let geo = |home: &'static str| {
            let [here, there] = regions.clone();
            Geo::at("here").region("here", here).region("there", there).keys("**", home).unwrap().open()
        };
        let home = geo("here").await.unwrap();
        home.store().put("k", "v").await.unwrap();
        home.run().await.unwrap();
        let stores = vec![
            ("route, 32 patterns", route.open().await.unwrap(), 100.0),
            // A third of this chooses the store. The rest is for versions and moved values.
            ("partitioned, 1 store", partitioned(1).await, 400.0),
            ("partitioned, 1000", partitioned(STORES).await, 400.0),
            ("tiered, hot", Tiered::new(new(), new()).open().await.unwrap().store().clone(), 300.0),
            ("geo, home", home.store().clone(), 300.0),
        ];
        let forwarding = new();
        for store in stores.iter().map(|(_, store, _)| store).chain([&forwarding]) {
            store.put("k", "v").await.unwrap();
        }
        (forwarding.layer(ReadOnly), stores)
    });
    println!("\nCPU time that layers over several stores add to a get, beside a layer that only forwards");
    added_time(runtime, &forwarding, stores)
}

/// Prints the CPU time that a get takes in each store above one in `base`. Returns `true` if all
/// are below their limits, in nanoseconds.
fn added_time<'a>(
    runtime: &Runtime,
    base: &Store,
    stores: impl IntoIterator<Item = (&'a str, Store, f64)>,
) -> bool {
    const ROUNDS: usize = 7;
    let operations = scaled(300_000);
    let key = Key::new("k").unwrap();
    let stores: Vec<_> = [("base", base.clone(), f64::MAX)].into_iter().chain(stores).collect();
    let mut samples = vec![Vec::new(); stores.len()];
    for round in 0..=ROUNDS {
        for ((_, store, _), samples) in stores.iter().zip(&mut samples) {
            let cpu = cpu_time(|| get(runtime, store, &key, operations));
            // The first round only fills the caches.
            if round > 0 {
                samples.push(cpu.as_secs_f64() * 1e9 / operations as f64);
            }
        }
    }
    let medians: Vec<f64> = samples.into_iter().map(median).collect();
    println!("  {:<20} {:>6.0} ns", "without it", medians[0]);
    let mut all_goals_met = true;
    for ((name, _, limit), median) in stores.iter().zip(&medians).skip(1) {
        let added = median - medians[0];
        let is_met = added < *limit;
        let result = if is_met { "goal met" } else { "goal MISSED" };
        println!("  {name:<20} {added:>6.0} ns   {result}: less than {limit}");
        all_goals_met &= is_met;
    }
    all_goals_met
}

/// Compares repeated reads of one cached value.
fn hit(runtime: &Runtime) -> bool {
    let key = Key::new("k").unwrap();
    let value = Bytes::from(vec![7; 1_024]);
    let memory = Store::new(Memory::new());
    let bounded = memory.clone().layer(Cache::bounded_staleness(64 << 20, Duration::from_secs(3600)));
    let revalidating = memory.clone().layer(Cache::revalidate(64 << 20));
    let moka = Operator::new(services::Moka::default().max_capacity(64 << 20)).unwrap();
    let foyer = runtime.block_on(async {
        let cache = foyer::HybridCacheBuilder::new()
            .memory(64 << 20)
            .with_weighter(|_: &opendal::layers::FoyerKey, value: &opendal::layers::FoyerValue| value.0.len())
            .storage()
            .build()
            .await
            .unwrap();
        Operator::new(services::Memory::default()).unwrap().layer(FoyerLayer::new(cache))
    });
    runtime.block_on(async {
        bounded.put("k", value.clone()).await.unwrap();
        moka.write("k", value.clone()).await.unwrap();
        foyer.write("k", value.clone()).await.unwrap();
        foyer.read("k").await.unwrap();
    });
    let read = |operator: &Operator, operations: usize| {
        runtime.block_on(async {
            for _ in 0..operations {
                assert_eq!(operator.read("k").await.unwrap().len(), 1_024);
            }
        });
    };
    let all_goals_met = Comparison::new("read a cached value of 1 KiB", 200_000, 1)
        .contender("leasehold, bounded staleness", |operations, _| get(runtime, &bounded, &key, operations))
        .contender("leasehold, revalidate over memory", |operations, _| {
            get(runtime, &revalidating, &key, operations)
        })
        .contender("opendal, Moka service", |operations, _| read(&moka, operations))
        .contender("opendal, Foyer layer", |operations, _| read(&foyer, operations))
        .goal("opendal, Moka service", Metric::CpuTime, 0.25)
        .goal("opendal, Foyer layer", Metric::CpuTime, 0.25)
        .run();
    println!("  goal: at most 0.40 µs of CPU time");
    all_goals_met
}

/// Compares reads of 1 MiB from caches on a disk, and from a bucket that responds after 20 ms.
fn disk(runtime: &Runtime) -> bool {
    const KEYS: usize = 32;
    const VALUE_BYTES: usize = 1 << 20;
    const CAPACITY: u64 = 256 << 20;
    /// Less than a value, so that all reads use the disk.
    const MEMORY: usize = 64 << 10;
    /// The delays are random, so they are half of this on average.
    const MAX_DELAY: Duration = Duration::from_millis(40);
    let directories = [(); 2].map(|()| tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
    let keys: Vec<Key> = (0..KEYS).map(|number| Key::new(format!("k{number}")).unwrap()).collect();
    let value = Bytes::from_iter((0..VALUE_BYTES).map(|_| fastrand::u8(..)));

    let memory = Store::new(Memory::new());
    let bucket = memory.clone().layer(FaultInjection::new().delay(1.0, MAX_DELAY));
    let (cached, foyer) = runtime.block_on(async {
        let directory =
            Store::new(Fs::open(directories[0].path()).create(true).durable(false).await.unwrap());
        let cache = Cache::bounded_staleness(MEMORY as u64, Duration::from_secs(3600));
        let cached = bucket.clone().layer(cache.on_disk(directory, CAPACITY));
        let device = foyer::FsDeviceBuilder::new(directories[1].path()).with_capacity(CAPACITY as usize);
        let cache = foyer::HybridCacheBuilder::new()
            .memory(MEMORY)
            .with_weighter(|_: &opendal::layers::FoyerKey, value: &opendal::layers::FoyerValue| value.0.len())
            .storage()
            .with_engine_config(foyer::BlockEngineConfig::new(device.build().unwrap()))
            .build()
            .await
            .unwrap();
        let foyer = Operator::new(services::Memory::default()).unwrap().layer(FoyerLayer::new(cache));
        for key in &keys {
            memory.put(key, value.clone()).await.unwrap();
            foyer.write(key.as_str(), value.clone()).await.unwrap();
        }
        (cached, foyer)
    });
    let read = |store: &Store, operations: usize| {
        runtime.block_on(async {
            for key in keys.iter().cycle().take(operations) {
                let object = store.get(key).await.unwrap().unwrap();
                assert_eq!(object.bytes().await.unwrap().len(), VALUE_BYTES);
            }
        });
    };
    // A value is stored on the disk after it was read twice.
    read(&cached, 4 * KEYS);
    Comparison::new("read 1 MiB", 4 * KEYS, 1)
        .contender("leasehold, on a disk", |operations, _| read(&cached, operations))
        .contender("opendal, Foyer layer on a disk", |operations, _| {
            runtime.block_on(async {
                for key in keys.iter().cycle().take(operations) {
                    assert_eq!(foyer.read(key.as_str()).await.unwrap().len(), VALUE_BYTES);
                }
            });
        })
        .contender("leasehold, without a cache", |operations, _| read(&bucket, operations))
        .goal("opendal, Foyer layer on a disk", Metric::Rate, 1.0)
        .goal("leasehold, without a cache", Metric::Rate, 10.0)
        .run()
}

/// Compares hit ratios with a Zipf distribution, if a tenth of the keys fits into the cache.
fn ratio(runtime: &Runtime) -> bool {
    const KEYS: usize = 100_000;
    const CAPACITY: usize = KEYS / 10;
    const VALUE_BYTES: usize = 1_024;
    /// The memory that an entry takes in addition to its value.
    const ENTRY_BYTES: usize = 256 + 10;
    let keys: Arc<[Key]> = (0..KEYS).map(|n| Key::new(format!("key-{n}")).unwrap()).collect();
    let reads = Zipf::new(KEYS, 0.99).sample(scaled(1_000_000));

    let memory = Store::new(Memory::new());
    runtime.block_on(async {
        for key in &*keys {
            memory.put(key, vec![7; VALUE_BYTES]).await.unwrap();
        }
    });
    let cache =
        Cache::bounded_staleness((CAPACITY * (VALUE_BYTES + ENTRY_BYTES)) as u64, Duration::from_secs(3600));
    let store = memory.layer(cache.clone());
    runtime.block_on(async {
        for key in &reads {
            store.get(&keys[*key]).await.unwrap();
        }
    });
    let leasehold = cache.stats().hits as f64 / reads.len() as f64;

    let hit_ratio = |is_hit: &mut dyn FnMut(usize) -> bool| {
        reads.iter().filter(|key| is_hit(**key)).count() as f64 / reads.len() as f64
    };
    let moka = moka::sync::Cache::new(CAPACITY as u64);
    let moka = hit_ratio(&mut |key| {
        let hit = moka.get(&key).is_some();
        if !hit {
            moka.insert(key, ());
        }
        hit
    });
    let quick = quick_cache::sync::Cache::new(CAPACITY);
    let quick = hit_ratio(&mut |key| {
        let hit = quick.get(&key).is_some();
        if !hit {
            quick.insert(key, ());
        }
        hit
    });
    let foyer: foyer::Cache<usize, ()> =
        foyer::CacheBuilder::new(CAPACITY).with_eviction_config(foyer::LfuConfig::default()).build();
    let foyer = hit_ratio(&mut |key| {
        let hit = foyer.get(&key).is_some();
        if !hit {
            foyer.insert(key, ());
        }
        hit
    });
    println!(
        "\nhit ratio of {} reads of {KEYS} keys, Zipf 0.99, capacity for a tenth of the keys",
        reads.len()
    );
    for (name, hits) in
        [("leasehold", leasehold), ("moka", moka), ("quick_cache", quick), ("foyer, LFU", foyer)]
    {
        println!("  {name:<16} {:.1} %", hits * 100.0);
    }
    let difference = moka.max(quick).max(foyer) - leasehold;
    let is_met = difference <= 0.01;
    let result = if is_met { "goal met" } else { "goal MISSED" };
    println!("  {result}: {:.1} points less than the best, at most 1.0", difference * 100.0);
    is_met
}

/// A Zipf distribution: number `k`, counted from 1, has the weight `1 / k^exponent`. Contains the
/// running sums of the weights.
struct Zipf(Vec<f64>);

impl Zipf {
    fn new(keys: usize, exponent: f64) -> Self {
        let weights = (1..=keys).map(|rank| (rank as f64).powf(-exponent));
        let mut sum = 0.0;
        Self(
            weights
                .map(|weight| {
                    sum += weight;
                    sum
                })
                .collect(),
        )
    }

    fn sample(&self, count: usize) -> Vec<usize> {
        let mut random = fastrand::Rng::with_seed(7);
        let total = self.0[self.0.len() - 1];
        (0..count)
            .map(|_| {
                let value = random.f64() * total;
                self.0.partition_point(|sum| *sum < value).min(self.0.len() - 1)
            })
            .collect()
    }
}

/// Compares durable writes with and without `Batch`. Each of 64 tasks waits for its own write.
fn batch(runtime: &Runtime) -> bool {
    const KEYS: usize = 1_024;
    let mut all_goals_met = true;
    for (name, keys) in [("existing keys", KEYS), ("new keys", usize::MAX)] {
        let directories = [(); 3].map(|()| tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        let open = |index: usize| {
            Store::new(
                runtime.block_on(Fs::open(directories[index].path()).create(true).into_future()).unwrap(),
            )
        };
        let unbatched = open(0);
        let batched = open(1).layer(Batch::group_commit());
        let next_key = AtomicUsize::new(0);
        let put = |store: &Store, operations: usize, tasks: usize| {
            let first = next_key.fetch_add(operations, Relaxed);
            runtime.block_on(async {
                let mut running = tokio::task::JoinSet::new();
                for task in 0..tasks {
                    let store = store.clone();
                    running.spawn(async move {
                        for number in (first + task..first + operations).step_by(tasks) {
                            store.put(format!("k{}", number % keys), vec![7; 128]).await.unwrap();
                        }
                    });
                }
                running.join_all().await;
            });
        };
        all_goals_met &= Comparison::new(format!("put 128 B, durable, directory, {name}"), 4_096, 64)
            .contender("with Batch", |operations, tasks| put(&batched, operations, tasks))
            .contender("without Batch", |operations, tasks| put(&unbatched, operations, tasks))
            .contender("raw sync + rename + sync, threads", |operations, tasks| {
                let first = next_key.fetch_add(operations, Relaxed);
                let name = |number| format!("k{}", (first + number) % keys);
                write_raw(directories[2].path(), operations, tasks, name, &[7; 128]).unwrap();
            })
            .goal("without Batch", Metric::Rate, 0.9)
            .run();
    }
    all_goals_met
}
