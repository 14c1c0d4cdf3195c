//! The conformance suite on partitioned stores, while another process moves all partitions.

use std::time::Duration;

use leasehold_composites::{MoveOptions, Partitioned, PartitionedStore};
use leasehold_conformance::{Fixture, Subject, conformance_tests};
use leasehold_core::{Limits, Result, Store};
use leasehold_fs::Fs;
use leasehold_memory::Memory;
use tokio::task::JoinHandle;

/// The lease of the table. Calls that take longer can have an unknown outcome.
const TABLE_LEASE: Duration = Duration::from_millis(400);
/// The number of partitions that move together.
const MOVED: u16 = 4_096;

async fn open(first: Store, second: Store) -> Result<PartitionedStore> {
    let partitioned = Partitioned::new(first).store(second);
    partitioned.table_lease(TABLE_LEASE).min_wait(Duration::ZERO).open().await
}

/// A task that moves each partition to the other store once.
struct Mover(JoinHandle<()>);

impl Mover {
    fn start(partitioned: PartitionedStore) -> Self {
        Self(tokio::spawn(async move {
            for (start, target) in [(0, 1), (12_288, 0), (4_096, 1), (8_192, 0)] {
                // If the machine is busy, the lease of the mover can end.
                while partitioned
                    .run_moves(MoveOptions::to_store(start..start + MOVED, target))
                    .await
                    .is_err()
                {}
            }
        }))
    }
}

impl Drop for Mover {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn over_memory() -> Subject {
    Subject::new("partitions in memory", || async {
        let (first, second) = (Memory::new(), Memory::new());
        let mover = Mover::start(open(Store::new(first.clone()), Store::new(second.clone())).await?);
        let limited = (first.clone(), second.clone());
        let open_both = move || {
            let (first, second) = (Store::new(first.clone()), Store::new(second.clone()));
            async move { Ok(open(first, second).await?.store().clone()) }
        };
        let open_limited = move |max_value_bytes| {
            let limits = Limits { max_value_bytes, ..Limits::default() };
            let first = Store::new(limited.0.clone().limits(limits));
            let second = Store::new(limited.1.clone().limits(limits));
            async move { Ok(open(first, second).await?.store().clone()) }
        };
        Ok(Fixture::new(open_both).limited(open_limited).moves_values().guarded_by(mover))
    })
}

fn over_directories() -> Subject {
    Subject::new("partitions in directories", || async {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let path = directory.path().to_owned();
        let open_both = move || {
            let (first, second) = (path.join("1"), path.join("2"));
            async move {
                let first = Fs::open(first).create(true).durable(false).await?;
                let second = Fs::open(second).create(true).durable(false).await?;
                open(Store::new(first), Store::new(second)).await
            }
        };
        let mover = Mover::start(open_both().await?);
        let open_store = move || {
            let opened = open_both();
            async move { Ok(opened.await?.store().clone()) }
        };
        Ok(Fixture::new(open_store).moves_values().guarded_by((mover, directory)))
    })
}

conformance_tests!(partitions_in_memory, over_memory());
conformance_tests!(
    #[ignore = "slow"]
    partitions_in_directories,
    over_directories()
);
