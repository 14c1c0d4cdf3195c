//! The conformance suite on tiered stores, while another process moves all values all the time.

use std::time::Duration;

use leasehold_composites::{Tiered, TieredStore};
use leasehold_conformance::{Fixture, Subject, conformance_tests};
use leasehold_core::{Limits, Result, Store};
use leasehold_fs::Fs;
use leasehold_memory::Memory;
use tokio::task::JoinHandle;

/// The pause between two passes.
const PAUSE: Duration = Duration::from_micros(500);

async fn open(hot: Store, cold: Store) -> Result<TieredStore> {
    Tiered::new(hot, cold).min_idle(Duration::ZERO).min_bytes(0).open().await
}

/// A task that moves all values until it is dropped.
struct Mover(JoinHandle<()>);

impl Mover {
    fn start(tiered: TieredStore) -> Self {
        Self(tokio::spawn(async move {
            loop {
                assert_eq!(tiered.run().await.unwrap().failed, 0);
                tokio::time::sleep(PAUSE).await;
            }
        }))
    }
}

impl Drop for Mover {
    fn drop(&mut self) {
        assert!(!self.0.is_finished(), "the task that moves values has failed");
        self.0.abort();
    }
}

fn over_memory() -> Subject {
    Subject::new("tiers in memory", || async {
        let (hot, cold) = (Memory::new(), Memory::new());
        let mover = Mover::start(open(Store::new(hot.clone()), Store::new(cold.clone())).await?);
        let limited = (hot.clone(), cold.clone());
        let open_both = move || {
            let (hot, cold) = (Store::new(hot.clone()), Store::new(cold.clone()));
            async move { Ok(open(hot, cold).await?.store().clone()) }
        };
        let open_limited = move |max_value_bytes| {
            let limits = Limits { max_value_bytes, ..Limits::default() };
            let (hot, cold) = (Store::new(limited.0.clone().limits(limits)), Store::new(limited.1.clone()));
            async move { Ok(open(hot, cold).await?.store().clone()) }
        };
        Ok(Fixture::new(open_both).limited(open_limited).guarded_by(mover))
    })
}

fn over_directories() -> Subject {
    Subject::new("tiers in directories", || async {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let path = directory.path().to_owned();
        let open_both = move || {
            let (hot, cold) = (path.join("hot"), path.join("cold"));
            async move {
                let (hot, cold) = (
                    Fs::open(hot).create(true).durable(false).await?,
                    Fs::open(cold).create(true).durable(false).await?,
                );
                open(Store::new(hot), Store::new(cold)).await
            }
        };
        let mover = Mover::start(open_both().await?);
        let open_store = move || {
            let opened = open_both();
            async move { Ok(opened.await?.store().clone()) }
        };
        Ok(Fixture::new(open_store).guarded_by((mover, directory)))
    })
}

conformance_tests!(tiered_over_memory, over_memory());
conformance_tests!(
    #[ignore = "slow"]
    tiered_over_directories,
    over_directories()
);
