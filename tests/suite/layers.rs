//! Runs the conformance suite through every layer: over memory, over memory with the versions and
//! capabilities of a typical bucket, and over a directory.
//!
//! Tests over S3 take much longer. So only a complete stack is tested over it.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{future::ready, sync::Arc, time::Duration};

use leasehold::{
    Limits, Result, Store,
    fs::Fs,
    layers::{
        Batch, Cache, Codec, Compress, Encrypt, Fault, FaultInjection, KeyRing, Limit, Metrics, Namespace,
        OperationKind, Partitioned, Retry, Timeout, Trace, Verify, partitioned::MoveOptions,
    },
    memory::Memory,
    s3::S3,
    snapshots::SnapshotRepository,
};
use leasehold_conformance::{ContentVersions, Effort, Fixture, Options, Subject, run};
use leasehold_s3_server::{Credentials, S3Server};

/// The size of a cache in bytes.
const CACHE_BYTES: u64 = 4 << 20;

fn directory() -> Subject {
    Subject::new("directory", || async {
        let directory = tempfile::tempdir().expect("a temporary directory is created");
        let path = directory.path().to_owned();
        let limited = path.clone();
        Ok(
            Fixture::new(move || {
                let path = path.clone();
                async move { Ok(Store::new(Fs::open(path).create(true).durable(false).await?)) }
            })
            .limited(move |bytes| {
                let path = limited.clone();
                async move {
                    Ok(Store::new(Fs::open(path).create(true).durable(false).max_value_bytes(bytes).await?))
                }
            })
            .guarded_by(directory),
        )
    })
}

/// Memory whose versions are derived from the content, as on S3.
fn content_versions() -> Subject {
    Subject::new("content versions", || async {
        let memory = Memory::new();
        let limited = memory.clone();
        let open = |memory| ready(Ok(Store::new(ContentVersions::new(memory))));
        Ok(Fixture::new(move || open(memory.clone())).limited(move |max_value_bytes| {
            open(limited.clone().limits(Limits { max_value_bytes, ..Limits::default() }))
        }))
    })
}

/// A bucket on the S3 server of Leasehold.
fn bucket() -> Subject {
    Subject::new("S3", || async {
        let server = S3Server::new(Store::new(Memory::new())).credentials(Credentials::new("id", "key"));
        let server = Arc::new(server.bucket("bucket").bind("127.0.0.1:0").await?);
        let limited = server.clone();
        let open = |url| {
            S3::bucket("bucket")
                .region("us-east-1")
                .endpoint(url)
                .access_key("id", "key")
                .conditional_delete(true)
        };
        Ok(Fixture::new(move || {
            let server = server.clone();
            async move { Ok(Store::new(open(server.url()).await?)) }
        })
        .limited(move |bytes| {
            let server = limited.clone();
            async move { Ok(Store::new(open(server.url()).max_value_bytes(bytes).await?)) }
        }))
    })
}

fn options() -> Options {
    Options::default().skip(
        "registered_process_is_running_until_dropped",
        "programs that other tests of this process start inherit the registration",
    )
}

/// Runs the suite and panics with the list of failed cases.
async fn check(subject: Subject, options: Options) {
    let report = run(&subject, &options).await;
    let failures: Vec<_> = report.failures().map(ToString::to_string).collect();
    assert!(report.passed(), "{}, seed {}:\n{}", report.subject, report.seed, failures.join("\n"));
}

fn keys() -> KeyRing {
    KeyRing::new("new", [2; 32]).and_then(|keys| keys.with_key("old", [1; 32])).unwrap()
}

/// Creates a module for each layer, with a test for each store below it.
macro_rules! layers {
    ($($name:ident $(, $handles:ident)? $(and $s3:ident)? => $layer:expr;)+) => {$(
        mod $name {
            use super::*;

            pub(super) fn with_layer(store: Subject) -> Subject {
                let layer: fn(Store) -> Result<Store> = $layer;
                store.layered(stringify!($name), layer)$(.$handles())?
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
            async fn over_memory() {
                check(with_layer(Subject::memory()), options()).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
            async fn over_content_versions() {
                check(with_layer(content_versions()), options()).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
            #[ignore = "slow"]
            async fn over_a_directory() {
                check(with_layer(directory()), options().effort(Effort::Light)).await;
            }

            $(#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
            #[ignore = "slow"]
            async fn $s3() {
                check(with_layer(bucket()), options().effort(Effort::Light)).await;
            })?
        }
    )+};
}

layers! {
    batch => |store| Ok(store.layer(Batch::group_commit()));
    batch_coalescing => |store| Ok(store.layer(Batch::group_commit().coalesce(true)));
    batch_write_behind, with_one_handle => |store| Ok(store.layer(Batch::write_behind().wait(Duration::from_millis(2))));
    cache_revalidating => |store| Ok(store.layer(Cache::revalidate(CACHE_BYTES)));
    cache_bounded_staleness, with_one_handle =>
        |store| Ok(store.layer(Cache::bounded_staleness(CACHE_BYTES, Duration::from_secs(60))));
    compress => |store| Ok(store.layer(Compress::default()));
    compress_all_sizes => |store| Ok(store.layer(Compress::new(Codec::Lz4).min_size(0).min_savings_percent(0).chunk_bytes(4096)));
    encrypt => |store| Ok(store.layer(Encrypt::new(keys()).chunk_bytes(4096)));
    verify => |store| Ok(store.layer(Verify::new().strict()));
    fault_injection_delays => |store| Ok(store.layer(FaultInjection::seeded(1).delay(0.05, Duration::from_micros(200))));
    limit => |store| Ok(store.layer(Limit::new().max_concurrent(8).per_second(1_000_000, 1_000)));
    metrics => |store| Ok(store.layer(Metrics::with_recorder("suite")));
    retry => |store| Ok(store.layer(Retry::new()));
    timeout => |store| Ok(store.layer(Timeout::after(Duration::from_secs(30))));
    trace => |store| Ok(store.layer(Trace::new()));
    complete_stack and over_s3 => |store| {
        let store = store.layer(Limit::new().max_concurrent(32)).layer(Timeout::after(Duration::from_secs(30)));
        let store = store.layer(Retry::new()).layer(Metrics::new()).layer(Batch::group_commit());
        let store = store.layer(Verify::new()).layer(Encrypt::new(keys())).layer(Compress::default());
        Ok(store.layer(Cache::revalidate(CACHE_BYTES)).layer(Trace::new()))
    };
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn stack_conforms_on_a_directory_that_loses_requests() {
    // Random faults would also hit calls that `Retry` must not repeat, such as ordered batches.
    let faults = FaultInjection::new();
    faults.next(OperationKind::Put, Fault::LoseRequest);
    faults.next(OperationKind::Get, Fault::LoseRequest);
    let lossy = faults.clone();
    let subject = directory().layered("lost requests", move |store| Ok(store.layer(lossy.clone())));
    check(complete_stack::with_layer(subject), options().effort(Effort::Light)).await;
    assert_eq!(faults.injected().lost_requests, 2);
}

/// A namespace needs its own test, because it reduces the maximum length of keys.
mod namespace {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    #[ignore = "slow"]
    async fn over_s3() {
        check(bucket().namespaced("tenant/7").unwrap(), options().effort(Effort::Light)).await;
    }

    #[test]
    fn namespace_is_exported_by_layers() {
        let store = Store::new(Memory::new()).layer(Namespace::new("tenant/7").unwrap());
        assert_eq!(store.to_string(), "mem:/tenant/7");
    }
}

/// Lists contain the version of the new store, and reads the one from before.
#[tokio::test]
async fn moved_values_are_not_saved_again() {
    let [first, second, repository] = [(); 3].map(|()| Store::new(Memory::new()));
    let partitioned = Partitioned::new(first).store(second).min_wait(Duration::ZERO);
    let partitioned = partitioned.table_lease(Duration::ZERO).open().await.unwrap();
    partitioned.store().put("k", "value").await.unwrap();
    partitioned.run_moves(MoveOptions::to_store(0..16_384, 1)).await.unwrap();
    let repository = SnapshotRepository::new(repository).unwrap();
    assert!(repository.create(partitioned.store()).await.unwrap().new_bytes > 0);
    assert_eq!(repository.create(partitioned.store()).await.unwrap().new_bytes, 0);
}
