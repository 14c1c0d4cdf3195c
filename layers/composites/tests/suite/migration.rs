//! The conformance suite on a migration, while another process looks for values to copy.
//!
//! The old store is empty, because the suite expects an empty store. The tests in
//! `src/migration/tests/` begin with values.

use std::time::Duration;

use leasehold_composites::{MigratingStore, Migration};
use leasehold_conformance::{Fixture, Subject, conformance_tests};
use leasehold_core::{Limits, Result, Store};
use leasehold_fs::Fs;
use leasehold_memory::Memory;
use tokio::task::JoinHandle;

/// The pause between two copies.
const PAUSE: Duration = Duration::from_micros(500);

/// A task that copies all values again and again until it is dropped.
struct Copier(JoinHandle<()>);

impl Copier {
    fn start(migration: MigratingStore) -> Self {
        Self(tokio::spawn(async move {
            loop {
                assert_eq!(migration.copy().await.unwrap().failed, 0);
                tokio::time::sleep(PAUSE).await;
            }
        }))
    }
}

impl Drop for Copier {
    fn drop(&mut self) {
        assert!(!self.0.is_finished(), "the task that copies values has failed");
        self.0.abort();
    }
}

async fn open(old: Store, new: Store) -> Result<MigratingStore> {
    Migration::new(old, new).open().await
}

fn over_memory() -> Subject {
    Subject::new("a migration in memory", || async {
        let (old, new) = (Memory::new(), Memory::new());
        let copier = Copier::start(open(Store::new(old.clone()), Store::new(new.clone())).await?);
        let limited = (old.clone(), new.clone());
        let open_both = move || {
            let (old, new) = (Store::new(old.clone()), Store::new(new.clone()));
            async move { Ok(open(old, new).await?.store().clone()) }
        };
        let open_limited = move |max_value_bytes| {
            let limits = Limits { max_value_bytes, ..Limits::default() };
            let (old, new) = (Store::new(limited.0.clone()), Store::new(limited.1.clone().limits(limits)));
            async move { Ok(open(old, new).await?.store().clone()) }
        };
        Ok(Fixture::new(open_both).limited(open_limited).guarded_by(copier))
    })
}

fn over_directories() -> Subject {
    Subject::new("a migration between directories", || async {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let path = directory.path().to_owned();
        let open_both = move || {
            let (old, new) = (path.join("old"), path.join("new"));
            async move {
                let (old, new) = (
                    Fs::open(old).create(true).durable(false).await?,
                    Fs::open(new).create(true).durable(false).await?,
                );
                open(Store::new(old), Store::new(new)).await
            }
        };
        let copier = Copier::start(open_both().await?);
        let open_store = move || {
            let opened = open_both();
            async move { Ok(opened.await?.store().clone()) }
        };
        Ok(Fixture::new(open_store).guarded_by((copier, directory)))
    })
}

conformance_tests!(migration_over_memory, over_memory());
conformance_tests!(
    #[ignore = "slow"]
    migration_over_directories,
    over_directories()
);
