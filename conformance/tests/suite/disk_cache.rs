//! The suite through a cache with a disk. All handles of a store share the directory of the disk.

use std::{path::PathBuf, sync::Arc, time::Duration};

use leasehold_conformance::{Fixture, Subject, conformance_tests};
use leasehold_core::{BoxFuture, Environment, Result, Store};
use leasehold_fs::Fs;
use leasehold_layers::Cache;
use leasehold_memory::Memory;
use leasehold_testkit::SameNumber;
use tempfile::TempDir;

type OpenStore = Box<dyn Fn() -> BoxFuture<'static, Result<Store>> + Send + Sync>;

fn memory(_: PathBuf) -> OpenStore {
    let store = Store::new(Memory::new());
    Box::new(move || Box::pin(std::future::ready(Ok(store.clone()))))
}

fn directory(path: PathBuf) -> OpenStore {
    Box::new(move || {
        let path = path.clone();
        Box::pin(async move { Ok(Store::new(Fs::open(path).create(true).durable(false).await?)) })
    })
}

/// Creates a subject whose values are cached on the disk from their second read on.
fn cached(name: &str, cache: fn(u64) -> Cache, home: fn(PathBuf) -> OpenStore) -> Subject {
    Subject::new(name, move || async move {
        let directory = TempDir::new().expect("a temporary directory can be created");
        let disk_path = directory.path().join("disk");
        let open_home = Arc::new(home(directory.path().join("home")));
        let open = move || {
            let (disk_path, open_home) = (disk_path.clone(), open_home.clone());
            async move {
                let disk = Store::new(Fs::open(disk_path).create(true).durable(false).await?);
                // The memory has no space for values, and the disk for only a few.
                let cache = cache(1).on_disk(disk, 16 << 20);
                // The handles use each other's parts, although the store is not durable.
                let environment = Environment { random: Arc::new(SameNumber(7)), ..Environment::default() };
                Ok(open_home().await?.layer(cache.with_environment(environment)))
            }
        };
        Ok(Fixture::new(open).guarded_by(directory))
    })
}

fn bounded_staleness(bytes: u64) -> Cache {
    Cache::bounded_staleness(bytes << 20, Duration::from_secs(60)).max_value_bytes(0)
}

conformance_tests!(revalidate_over_memory, cached("memory", Cache::revalidate, memory));
conformance_tests!(revalidate_over_directory, cached("directory", Cache::revalidate, directory));
conformance_tests!(
    bounded_staleness_over_memory,
    cached("memory", bounded_staleness, memory).with_one_handle()
);
