//! Restores from copies that are mistyped, behind, incomplete or damaged.

use leasehold_core::{Attributes, ErrorKind, Store};
use leasehold_testkit::{Moment, Stop};

use super::{keys, memory, mirror, open, text};

/// Returns a home with the keys `a`, `b` and `c`, and two complete copies.
async fn complete_mirror() -> [Store; 3] {
    let [primary, first, second] = [(); 3].map(|()| memory());
    for key in ["a", "b", "c"] {
        primary.put(key, "old").await.unwrap();
    }
    mirror(&primary, &[&first, &second]).open().await.unwrap().run().await.unwrap();
    [primary, first, second]
}

#[tokio::test]
async fn restore_wrong_stores_changes_nothing() {
    let ([primary, first, second], [_, foreign, _]) = (complete_mirror().await, complete_mirror().await);
    let (new, typo, used) = (memory(), memory(), memory());
    used.put("a", "other").await.unwrap();
    let lists = async || {
        let mut lists = Vec::new();
        for store in [&primary, &first, &second, &foreign, &new, &typo, &used] {
            lists.push(store.list("").all().await.unwrap());
        }
        lists
    };
    let before = lists().await;
    for wrong in [
        mirror(&new, &[&typo, &second]),
        mirror(&new, &[&second, &typo]),
        mirror(&new, &[&first, &foreign]),
        mirror(&new, &[&primary]),
        mirror(&new, &[]),
        mirror(&used, &[&first]),
        mirror(&first, &[&second]),
        mirror(&primary, &[&first, &second]),
    ] {
        assert_eq!(wrong.restore().await.unwrap_err().kind(), ErrorKind::InvalidInput);
        assert_eq!(lists().await, before);
    }
}

#[tokio::test]
async fn restore_first_replica_without_record_succeeds() {
    let ([_, first, second], new) = (complete_mirror().await, memory());
    first.delete("_leasehold/composite").await.unwrap();
    mirror(&new, &[&first, &second]).restore().await.unwrap();
    assert_eq!(keys(&new).await, ["a", "b", "c"]);
}

#[tokio::test]
async fn restore_takes_the_newest_state_of_each_key() {
    let [primary, behind, current] = complete_mirror().await;
    primary.put("a", "new").await.unwrap();
    primary.delete("b").await.unwrap();
    primary.put("d", "new").await.unwrap();
    let both = mirror(&primary, &[&behind, &current]).open().await.unwrap();
    both.replicas[1].clone().run_sync(Default::default(), 0, 1, &Default::default()).await.unwrap();

    let new = memory();
    let restored = mirror(&new, &[&behind, &current]).restore().await.unwrap();
    assert_eq!(keys(&new).await, ["a", "c", "d"]);
    assert_eq!(text(&new, "a").await.unwrap(), "new");
    assert!(restored.run().await.unwrap().is_complete());
    // The copies refuse the lost home if it returns, also in a process that still runs.
    mirror(&primary, &[&behind, &current]).open().await.unwrap().run().await.unwrap_err();
    both.run().await.unwrap_err();
}

#[tokio::test]
async fn restore_replicas_of_the_same_second_need_consent() {
    // The times of the two writes at home, in nanoseconds.
    for (earlier, later, is_known) in [
        ("5000000000", "5000000000", false),
        ("5000000000", "5700000000", false),
        ("5000000000", "6000000000", true),
        ("5200000000", "5700000000", true),
    ] {
        let ([_, behind, current], new) = (complete_mirror().await, memory());
        for (replica, time, value) in [(&behind, earlier, "earlier"), (&current, later, "later")] {
            let source = Attributes::new().with("leasehold-copy-of", &format!("{time} {value}")).unwrap();
            replica.put("a", value).attributes(source).await.unwrap();
        }
        let result = mirror(&new, &[&behind, &current]).restore().await;
        if is_known {
            result.unwrap();
            assert_eq!(text(&new, "a").await.unwrap(), "later");
        } else {
            assert!(result.unwrap_err().message().contains("which replica is newer"));
            assert_eq!(new.list("").all().await.unwrap(), []);
        }
    }
}

/// Checks that a restore is refused for `reason`, and returns the keys if it is forced.
async fn restore_incomplete(replica: &Store, reason: &str) -> Vec<String> {
    let new = memory();
    let error = mirror(&new, &[replica]).restore().await.unwrap_err();
    assert!(error.message().contains(reason), "{error}");
    assert_eq!(new.list("").all().await.unwrap(), []);
    mirror(&new, &[replica]).plan_restore().await.unwrap().allow_incomplete().run().await.unwrap();
    keys(&new).await
}

#[tokio::test]
async fn restore_replica_without_a_sync_needs_consent() {
    let (primary, replica) = (memory(), memory());
    primary.put("earlier", "1").await.unwrap();
    let mirror = open(&primary, &replica).await;
    mirror.store().put("later", "1").await.unwrap();
    mirror.store().flush().await.unwrap();
    assert_eq!(restore_incomplete(&replica, "no sync").await, ["later"]);
}

#[tokio::test]
async fn restore_replica_that_lost_values_needs_consent() {
    let [_, replica, _] = complete_mirror().await;
    replica.delete("b").await.unwrap();
    assert_eq!(restore_incomplete(&replica, "2 of the 3 keys").await, ["a", "c"]);
}

#[tokio::test]
async fn restore_replica_without_attributes_needs_consent() {
    let [primary, replica, other] = complete_mirror().await;
    primary.delete("b").await.unwrap();
    mirror(&primary, &[&replica, &other]).open().await.unwrap().run().await.unwrap();
    for key in ["a", "b", "c"] {
        replica.put(key, text(&replica, key).await.unwrap()).await.unwrap();
    }
    assert_eq!(restore_incomplete(&replica, "lost their attributes").await, ["a", "c"]);
}

#[tokio::test]
async fn restore_stopped_at_any_call_is_continued() {
    for call in 0.. {
        let ([_, first, second], new) = (complete_mirror().await, memory());
        let stop = Stop::new(Moment::After);
        let stopping = |store: &Store| stop.wrap(store);
        let plan =
            mirror(&stopping(&new), &[&stopping(&first), &stopping(&second)]).plan_restore().await.unwrap();
        stop.at(call);
        if let Some(result) = stop.run(Box::pin(plan.run())).await {
            result.unwrap();
            return assert!(call > 20, "{call} calls");
        }
        let again = mirror(&new, &[&first, &second]);
        // After the last write, there is nothing left to restore.
        let restored = match again.clone().restore().await {
            Ok(restored) => restored,
            Err(error) => again.open().await.unwrap_or_else(|_| panic!("call {call}: {error}")),
        };
        let stats = restored.run().await.unwrap();
        assert_eq!((stats.deleted, stats.kept), (0, 0), "call {call}");
        assert_eq!(keys(&new).await, ["a", "b", "c"], "call {call}");
    }
}

#[tokio::test]
async fn restore_that_is_interrupted_while_it_prepares_continues() {
    let ([_, first, _], new) = (complete_mirror().await, memory());
    let (plan, prepares) =
        (mirror(&new, &[&first]).plan_restore().await.unwrap(), tokio::sync::Notify::new());
    let prepare = async {
        prepares.notify_one();
        std::future::pending().await
    };
    drop(futures_util::future::select(Box::pin(plan.run_with(prepare)), Box::pin(prepares.notified())).await);
    assert_eq!(keys(&new).await, ["a", "b", "c"]);
    mirror(&new, &[&first]).open().await.unwrap_err();
    mirror(&new, &[&first]).restore().await.unwrap();
}
