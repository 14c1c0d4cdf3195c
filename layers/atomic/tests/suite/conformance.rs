//! The conformance suite through the layer. Each handle has a layer of its own, as a process does.

use std::{future::ready, time::Duration};

use leasehold_atomic::Atomic;
use leasehold_composites::{Partitioned, Route};
use leasehold_conformance::{ContentVersions, Effort, Fixture, Options, Subject, conformance_tests};
use leasehold_core::{Limits, Result, Store};
use leasehold_memory::Memory;

fn atomic(subject: Subject) -> Subject {
    subject.layered("atomic", |store| Ok(store.layer(Atomic::new())))
}

/// A store like a bucket: versions are hashes of the content, and deletes have no precondition.
fn content_versions() -> Subject {
    Subject::new("content versions", || async {
        let open = |memory| ready(Ok(Store::new(ContentVersions::new(memory))));
        let memory = Memory::new();
        let limited = memory.clone();
        Ok(Fixture::new(move || open(memory.clone())).limited(move |max_value_bytes| {
            open(limited.clone().limits(Limits { max_value_bytes, ..Limits::default() }))
        }))
    })
}

#[cfg(unix)]
fn directory() -> Subject {
    Subject::new("a directory", || async {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_owned();
        let open = move || {
            let path = path.clone();
            async move { Ok(Store::new(leasehold_fs::Fs::open(path).create(true).durable(false).await?)) }
        };
        Ok(Fixture::new(open).guarded_by(directory))
    })
}

/// Two stores in memory that `combine` makes one.
fn combined<F>(name: &str, combine: fn(Store, Store) -> F) -> Subject
where
    F: Future<Output = Result<Store>> + Send + 'static,
{
    Subject::new(name, move || async move {
        let (first, second) = (Store::new(Memory::new()), Store::new(Memory::new()));
        Ok(Fixture::new(move || combine(first.clone(), second.clone())))
    })
}

/// The atomic batches of the suite have keys in both stores.
async fn route(first: Store, second: Store) -> Result<Store> {
    let mut route = Route::new(first);
    for pattern in ["a", "k", "x", "*/x"] {
        route = route.keys(pattern, second.clone())?;
    }
    route.open().await
}

async fn partitions(first: Store, second: Store) -> Result<Store> {
    let partitioned = Partitioned::new(first).store(second).table_lease(Duration::from_secs(600));
    Ok(partitioned.open().await?.store().clone())
}

fn light() -> Options {
    Options::default().effort(Effort::Light)
}

conformance_tests!(memory, atomic(Subject::memory()));
conformance_tests!(content_versions, atomic(content_versions()), light());
conformance_tests!(route, atomic(combined("a route", route)), light());
conformance_tests!(
    #[ignore = "slow"]
    partitioned,
    atomic(combined("partitions", partitions)),
    light()
);
#[cfg(unix)]
conformance_tests!(
    #[ignore = "slow"]
    directory,
    atomic(directory()),
    light()
);
