//! Stops a pass at each of its calls. Another process then continues, and no value may be lost.

use leasehold_core::Store;
use leasehold_memory::Memory;
use leasehold_testkit::{Moment, Stop};

use super::{keys, open, text};

/// The keys of the test with their values at the end.
const EXPECTED: [(&str, Option<&str>); 5] = [
    ("created", Some("new")),
    ("deleted", None),
    ("kept", Some("old")),
    ("replaced", Some("new")),
    ("swept", None),
];

/// Stops a pass at call number `call`. Returns `false` if the pass has fewer calls.
async fn stop_at(call: usize, moment: Moment) -> bool {
    let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
    let tiered = open(&hot, &cold).await;
    let store = tiered.store();
    // The first pass leaves values in the cold store that the next one deletes.
    store.put("swept", "old").await.unwrap();
    store.put("replaced", "older").await.unwrap();
    tiered.run().await.unwrap();
    store.delete("swept").await.unwrap();
    for key in ["deleted", "kept", "replaced"] {
        store.put(key, "old").await.unwrap();
    }
    let version = store.head("replaced").await.unwrap().unwrap().version;

    let stop = Stop::new(moment);
    let stopping = |store: &Store| stop.wrap(store);
    let stopped = open(&stopping(&hot), &stopping(&cold)).await;
    stop.at(call);
    let was_stopped = stop.run(stopped.run()).await.is_none();

    for key in ["deleted", "kept", "replaced"] {
        assert_eq!(text(store, key).await.as_deref(), Some("old"), "{key}");
    }
    store.put("created", "new").if_absent().await.unwrap();
    store.put("replaced", "new").if_match(version).await.unwrap();
    store.delete("deleted").await.unwrap();
    for is_late in [false, true] {
        if is_late {
            stop.apply_late_call().await;
        }
        for _ in 0..2 {
            for (key, value) in EXPECTED {
                assert_eq!(text(store, key).await.as_deref(), value, "{key}");
            }
            assert_eq!(tiered.run().await.unwrap().failed, 0);
        }
        // Each value is in the cold store once, and nothing else is.
        assert_eq!((keys(&hot).await.len(), keys(&cold).await.len()), (3, 3));
    }
    was_stopped
}

#[tokio::test]
async fn run_stopped_at_any_call_is_continued_without_loss() {
    for moment in [Moment::Before, Moment::After, Moment::Late] {
        let mut call = 0;
        while stop_at(call, moment).await {
            call += 1;
        }
        // Three values are moved, and two are deleted from the cold store.
        assert!(call >= 3 * 3 + 2 * 2, "{call} calls");
    }
}
