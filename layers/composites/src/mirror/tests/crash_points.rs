//! Stops a process at each of its calls while it copies. Another process then continues, and the
//! copies must become equal to home and never return to an older value.

use leasehold_core::Store;
use leasehold_testkit::{Moment, Stop};

use super::{memory, open, text};

/// Stops a pass at call number `call`. Returns `false` if the pass has fewer calls.
async fn stop_at(call: usize, moment: Moment) -> bool {
    let (primary, replica) = (memory(), memory());
    let mirror = open(&primary, &replica).await;
    // The copy has an older value of some keys, and tombstones of different ages.
    for key in ["created again", "deleted", "forgotten", "kept", "replaced"] {
        primary.put(key, "old").await.unwrap();
    }
    mirror.run().await.unwrap();
    primary.delete("forgotten").await.unwrap();
    mirror.run().await.unwrap();
    primary.delete("created again").await.unwrap();
    mirror.run().await.unwrap();
    primary.delete("deleted").await.unwrap();
    primary.put("created", "old").await.unwrap();
    primary.put("replaced", "new").await.unwrap();

    let stop = Stop::new(moment);
    let stopping = |store: &Store| stop.wrap(store);
    let stopped = open(&stopping(&primary), &stopping(&replica)).await;
    stop.at(call);
    let was_stopped = stop.run(stopped.run()).await.is_none();

    primary.put("created again", "new").await.unwrap();
    primary.put("created", "new").await.unwrap();
    primary.delete("replaced").await.unwrap();
    let check = async |is_late: bool| {
        assert_eq!(mirror.run().await.unwrap().failed, 0);
        assert_eq!(mirror.verify_contents().await.unwrap().keys, [], "call {call}, {moment:?}, {is_late}");
        for (key, value) in [("created", "new"), ("created again", "new"), ("kept", "old")] {
            assert_eq!(text(&replica, key).await.as_deref(), Some(value), "{key}");
        }
    };
    check(false).await;
    stop.apply_late_call().await;
    // Tombstones and newer versions reject the late call, so no pass is needed to correct it.
    assert_eq!(mirror.verify_contents().await.unwrap().keys, [], "call {call}, {moment:?}, late");
    check(true).await;
    was_stopped
}

#[tokio::test]
async fn sync_stopped_at_any_call_is_continued() {
    for moment in [Moment::Before, Moment::After, Moment::Late] {
        let mut call = 0;
        while stop_at(call, moment).await {
            call += 1;
        }
        assert!(call >= 15, "{call} calls");
    }
}
