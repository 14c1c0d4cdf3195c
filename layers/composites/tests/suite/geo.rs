//! The conformance suite on stores in two regions, while another process compares and copies all
//! keys all the time.

use std::{sync::Arc, time::Duration};

use leasehold_composites::{Geo, MirrorStore};
use leasehold_conformance::{Fixture, Subject, conformance_tests};
use leasehold_core::{Result, Store};
use leasehold_fs::Fs;
use leasehold_memory::Memory;

use crate::check_copies::check_copies;

/// The patterns of the keys that belong to the second region: about half of those of the suite.
const PATTERNS: [&str; 8] = ["a", "a/**", "counter", "d/*/*", "k0", "k1", "k2/**", "key"];
/// The pause between two passes.
const PAUSE: Duration = Duration::from_micros(500);

async fn open(region: &str, eu: Store, us: Store) -> Result<MirrorStore> {
    let mut geo = Geo::at(region).region("eu", eu).region("us", us);
    for pattern in PATTERNS {
        geo = geo.keys(pattern, "us")?;
    }
    geo.open().await
}

/// Creates a fixture whose handle is in the first region, while passes run in the second one.
async fn fixture(eu: Store, us: Store, guard: impl Send + Sync + 'static) -> Result<Fixture> {
    let remote = open("us", eu.clone(), us.clone()).await?;
    let passes = tokio::spawn(async move {
        loop {
            assert_eq!(remote.run().await.unwrap().failed, 0);
            tokio::time::sleep(PAUSE).await;
        }
    });
    let (passes, guard) = (Arc::new(passes), Arc::new(guard));
    let (primary, far) = (eu.clone(), us.clone());
    let fixture = Fixture::new(move || {
        let opened = open("eu", eu.clone(), us.clone());
        async move { Ok(opened.await?.store().clone()) }
    });
    Ok(fixture.on_cleanup(move || {
        let (passes, guard) = (passes.clone(), guard.clone());
        let opened = open("eu", primary.clone(), far.clone());
        async move {
            assert!(!passes.is_finished(), "the task that copies values has failed");
            check_copies(&opened.await?).await?;
            passes.abort();
            drop(guard);
            Ok(())
        }
    }))
}

fn over_memory() -> Subject {
    // A process reads its own writes, but can read an older value of another one.
    Subject::new("regions in memory", || fixture(Store::new(Memory::new()), Store::new(Memory::new()), ()))
        .with_one_handle()
}

fn over_directories() -> Subject {
    let subject = Subject::new("regions in directories", || async {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let member = |name: &str| Fs::open(directory.path().join(name)).create(true).durable(false);
        let (eu, us) = (member("eu").await?, member("us").await?);
        fixture(Store::new(eu), Store::new(us), directory).await
    });
    subject.with_one_handle()
}

conformance_tests!(geo_over_memory, over_memory());
conformance_tests!(
    #[ignore = "slow"]
    geo_over_directories,
    over_directories()
);
