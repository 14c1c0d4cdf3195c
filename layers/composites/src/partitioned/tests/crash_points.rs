//! Stops a move at each of its calls. Another process then continues.

use leasehold_core::Store;
use leasehold_testkit::{Moment, Stop};

use super::{MoveOptions, PARTITIONS, keys, open, stores, text};

/// Stops a process at call number `call`. Returns `false` if it has fewer calls.
async fn stop_at(call: usize, moment: Moment) -> bool {
    let stores = stores::<2>();
    for key in ["deleted", "kept", "replaced"] {
        stores[0].put(key, "old").await.unwrap();
    }
    let partitioned = open(&stores).await;
    let store = partitioned.store();
    let version = store.head("replaced").await.unwrap().unwrap().version;

    let stop = Stop::new(moment);
    let stopping = |store: &Store| stop.wrap(store);
    let stopped = open(&[stopping(&stores[0]), stopping(&stores[1])]).await;
    stop.at(call);
    let was_stopped = stop.run(stopped.run_moves(MoveOptions::to_store(0..PARTITIONS, 1))).await.is_none();

    for key in ["deleted", "kept", "replaced"] {
        assert_eq!(text(store, key).await.as_deref(), Some("old"), "{key}");
    }
    // Writes wait while the move is in its first phase.
    partitioned.run_moves(MoveOptions::default()).await.unwrap();
    store.put("created", "new").if_absent().await.unwrap();
    store.put("replaced", "new").if_match(version).await.unwrap();
    store.delete("deleted").await.unwrap();
    let expected = [("created", "new"), ("kept", "old"), ("replaced", "new")];
    for _ in 0..2 {
        assert_eq!(keys(store).await, expected.map(|(key, _)| key));
        for (key, value) in expected {
            assert_eq!(text(store, key).await.as_deref(), Some(value), "{key}");
        }
        partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)).await.unwrap();
    }
    assert_eq!((keys(&stores[0]).await.len(), keys(&stores[1]).await.len()), (0, 3));
    was_stopped
}

#[tokio::test]
async fn move_stopped_at_any_call_is_continued_without_loss() {
    for moment in [Moment::Before, Moment::After] {
        let mut call = 0;
        while stop_at(call, moment).await {
            call += 1;
        }
        // Three values are read, written and deleted.
        assert!(call >= 3 * 3, "{call} calls");
    }
}
