//! The conformance suite through our own S3 server, over memory and over a directory.

use std::sync::Arc;

use leasehold_conformance::{Effort, Fixture, Options, Subject, conformance_tests};
use leasehold_core::{Result, Store};
use leasehold_fs::Fs;
use leasehold_memory::Memory;

use crate::support::{bucket, serve};

/// Serves `store`. Each handle of the fixture has its own client and connections.
async fn fixture(store: Store, guard: impl Send + Sync + 'static) -> Result<Fixture> {
    let server = Arc::new(serve(store).await);
    let (url, limited_url) = (server.url(), server.url());
    Ok(Fixture::new(move || {
        let (builder, server) = (bucket(url.clone()), server.clone());
        async move {
            let _server = server;
            builder.await.map(Store::new)
        }
    })
    .limited(move |bytes| {
        let builder = bucket(limited_url.clone()).max_value_bytes(bytes);
        async move { builder.await.map(Store::new) }
    })
    .guarded_by(guard))
}

fn over_memory() -> Subject {
    Subject::new("S3 over memory", || async { fixture(Store::new(Memory::new()), ()).await })
}

fn over_a_directory() -> Subject {
    Subject::new("S3 over a directory", || async {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let store = Store::new(Fs::open(directory.path()).create(true).durable(false).await?);
        fixture(store, directory).await
    })
}

conformance_tests!(s3_over_memory, over_memory());
conformance_tests!(
    #[ignore = "slow"]
    s3_over_a_directory,
    over_a_directory(),
    Options::default().effort(Effort::Light)
);
