//! The conformance suite on mirrors, while another process compares and copies all keys all the
//! time.
//!
//! Each handle opens its own mirror. The handles share only the stores.

use std::{sync::Arc, time::Duration};

use leasehold_composites::{Mirror, MirrorStore};
use leasehold_conformance::{Fixture, Subject, conformance_tests};
use leasehold_core::{Limits, Result, Store};
use leasehold_fs::Fs;
use leasehold_memory::Memory;
use tokio::task::JoinHandle;

use crate::check_copies::check_copies;

/// The pause between two passes.
const PAUSE: Duration = Duration::from_micros(500);

async fn open(primary: Store, replicas: impl IntoIterator<Item = Store>) -> Result<MirrorStore> {
    replicas.into_iter().fold(Mirror::new(primary), Mirror::copy).open().await
}

async fn open_with_failover(primary: Store, replica: Store) -> Result<MirrorStore> {
    Mirror::new(primary).copy(replica).failover_reads().open().await
}

/// A task that runs passes until it is dropped.
struct Passes(JoinHandle<()>);

impl Passes {
    fn start(mirror: MirrorStore) -> Self {
        Self(tokio::spawn(async move {
            loop {
                assert_eq!(mirror.run().await.unwrap().failed, 0);
                tokio::time::sleep(PAUSE).await;
            }
        }))
    }
}

impl Drop for Passes {
    fn drop(&mut self) {
        assert!(!self.0.is_finished(), "the task that copies values has failed");
        self.0.abort();
    }
}

async fn fixture<F: Future<Output = Result<MirrorStore>> + Send + 'static>(
    open: impl Fn() -> F + Clone + Send + Sync + 'static,
) -> Result<Fixture> {
    let mirror = open().await?;
    let passes = Passes::start(mirror.clone());
    let open_store = {
        let open = open.clone();
        move || {
            let opened = open();
            async move { Ok(opened.await?.store().clone()) }
        }
    };
    let fixture = Fixture::new(open_store).guarded_by(passes);
    Ok(fixture.on_cleanup(move || {
        let opened = open();
        async move { check_copies(&opened.await?).await }
    }))
}

fn over_memory() -> Subject {
    Subject::new("a mirror in memory", || async {
        let (primary, replicas) = (Memory::new(), [Memory::new(), Memory::new()]);
        let open_primary = move |primary: Memory| open(Store::new(primary), replicas.clone().map(Store::new));
        let (open_limited, limited) = (open_primary.clone(), primary.clone());
        let fixture = fixture(move || open_primary(primary.clone())).await?;
        Ok(fixture.limited(move |max_value_bytes| {
            let limits = Limits { max_value_bytes, ..Limits::default() };
            let opened = open_limited(limited.clone().limits(limits));
            async move { Ok(opened.await?.store().clone()) }
        }))
    })
}

fn with_failover() -> Subject {
    Subject::new("a mirror with failover", || async {
        let (primary, replica) = (Memory::new(), Memory::new());
        fixture(move || open_with_failover(Store::new(primary.clone()), Store::new(replica.clone()))).await
    })
}

fn over_directories() -> Subject {
    Subject::new("a mirror in directories", || async {
        let directory = Arc::new(tempfile::tempdir().expect("a temporary directory can be created"));
        fixture(move || {
            // The functions of the fixture keep the directory until the copies were compared.
            let directory = directory.clone();
            async move {
                let member = |name: &str| Fs::open(directory.path().join(name)).create(true).durable(false);
                let (primary, replica) = (member("home").await?, member("copy").await?);
                open(Store::new(primary), [Store::new(replica)]).await
            }
        })
        .await
    })
}

conformance_tests!(mirror_over_memory, over_memory());
conformance_tests!(mirror_with_failover, with_failover());
conformance_tests!(
    #[ignore = "slow"]
    mirror_over_directories,
    over_directories()
);
