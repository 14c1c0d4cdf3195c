//! A store that changes a value while no client uses it.

use std::time::Duration;

use leasehold_conformance::{Effort, Options, Subject, Use, run};
use leasehold_core::{Result, Store};
use leasehold_memory::Memory;

/// Gives each idle key an earlier value, as a lost cache or a write that is applied late would.
async fn roll_back(store: &Store) -> Result<()> {
    loop {
        for entry in store.list("").all().await?.into_iter().filter(|entry| entry.key.contains("idle")) {
            store.compare_and_swap(&entry.key, "last", "old").await?;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn update_that_is_lost_later_is_unsafe() {
    let store = Store::new(Memory::new());
    let options = Options::default().effort(Effort::Light).filter("concurrent_put_if_match");
    let (subject, options) = (Subject::shared(store.clone()), options.watch_ages(Duration::from_secs(4)));
    let report = tokio::select! {
        report = Box::pin(run(&subject, &options)) => report,
        failed = roll_back(&store) => panic!("{failed:?}"),
    };
    for purpose in [Use::Values, Use::Counters, Use::Locks] {
        assert_eq!(report.verdict(purpose).is_safe(), Some(false), "{purpose}: {report}");
    }
}
