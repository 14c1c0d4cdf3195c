//! Repairs, recoveries and moves of the hot store.

use leasehold_core::{Attributes, ErrorKind, Store};
use leasehold_layers::{FaultInjection, OperationKind, ReadOnly};
use leasehold_testkit::{Moment, Stop};

use super::{copy_of, eager, keys, memory, move_without_owner, open, text};
use crate::{TierChange, TierChangeReport};

/// The values that [`used`] has moved to the cold store.
const COLD_VALUES: [(&str, &str); 4] =
    [("a", "second"), ("a/b", "below"), ("old", "second"), ("typed", "text")];

/// Returns a hot and a cold store with [`COLD_VALUES`], their earlier versions, and the key `hot`.
async fn used() -> (Store, Store) {
    let (hot, cold) = (memory(), memory());
    let tiered = eager(&hot, &cold).open().await.unwrap();
    let typed = Attributes::new().with("content-type", "text/plain").unwrap();
    tiered.store().put("typed", "text").attributes(typed).await.unwrap();
    tiered.store().put("a/b", "below").await.unwrap();
    for value in ["first", "second"] {
        move_without_owner(&hot, &cold, "old", value).await;
        tiered.store().put("a", value).await.unwrap();
        tiered.run().await.unwrap();
    }
    tiered.store().put("hot", "only here").await.unwrap();
    (hot, cold)
}

/// Checks all cold values, before and after a pass that deletes everything that is unused.
async fn assert_continues(hot: &Store, cold: &Store) -> Store {
    let tiered = open(hot, cold).await;
    for _ in 0..2 {
        for (key, value) in COLD_VALUES {
            assert_eq!(text(tiered.store(), key).await.unwrap(), value, "{key}");
        }
        let typed = tiered.store().head("typed").await.unwrap().unwrap();
        assert_eq!((typed.size, typed.attributes.get("content-type")), (4, Some("text/plain")));
        assert_eq!(tiered.run().await.unwrap().failed, 0);
    }
    tiered.store().clone()
}

/// Checks that the plan writes nothing and is right. Returns the result.
async fn apply(change: TierChange, stores: &[&Store]) -> TierChangeReport {
    let content = async || {
        futures_util::future::try_join_all(stores.iter().map(|store| store.list("").all().into_future()))
            .await
    };
    let before = content().await.unwrap();
    let plan = change.plan().await.unwrap();
    assert_eq!(content().await.unwrap(), before);
    assert_eq!(change.apply().await.unwrap(), plan);
    plan
}

#[tokio::test]
async fn repair_restores_stubs_without_attributes() {
    let (hot, cold) = used().await;
    let copy = copy_of(&hot, false).await;
    let report = apply(TierChange::repair(eager(&copy, &cold)), &[&copy, &cold]).await;
    assert_eq!(report, TierChangeReport { repaired: 4, ..Default::default() });
    open(&copy, &cold).await.adopt(false).await.unwrap();
    assert_eq!(text(&assert_continues(&copy, &cold).await, "hot").await.unwrap(), "only here");
}

#[tokio::test]
async fn repair_does_not_replace_a_lost_value_with_an_older_one() {
    let (hot, cold) = used().await;
    let copy = copy_of(&hot, false).await;
    let last = cold.list("a/leasehold-").await.unwrap().pop().unwrap();
    cold.delete(last.key).await.unwrap();
    let report = apply(TierChange::repair(eager(&copy, &cold)), &[&copy, &cold]).await;
    assert_eq!((report.repaired, report.missing, report.missing_keys[0].as_str()), (3, 1, "a"));
}

#[tokio::test]
async fn repair_refuses_stores_that_need_a_recovery() {
    let (hot, cold) = used().await;
    let old_copy = copy_of(&hot, true).await;
    open(&hot, &cold).await.run().await.unwrap();
    let error = TierChange::repair(eager(&old_copy, &cold)).apply().await.unwrap_err();
    assert!(error.message().contains("old copy"), "{error}");

    // Without any record, the stores look like those of a new tiered store.
    cold.delete("_leasehold/composite").await.unwrap();
    let new = memory();
    let error = TierChange::repair(eager(&new, &cold)).plan().await.unwrap_err();
    assert!(error.message().contains("tier recover"), "{error}");
    TierChange::recover(eager(&new, &cold)).apply().await.unwrap();
    assert_continues(&new, &cold).await;
}

#[tokio::test]
async fn recovery_fills_a_new_hot_store() {
    for has_record in [true, false] {
        let ((lost, cold), new) = (used().await, memory());
        if !has_record {
            cold.delete("_leasehold/composite").await.unwrap();
        }
        let other = open(&memory(), &cold.namespace("other").unwrap()).await;
        other.store().put("k", "v").await.unwrap();
        other.run().await.unwrap();
        let report = apply(TierChange::recover(eager(&new, &cold)), &[&new, &cold]).await;
        assert_eq!(report, TierChangeReport { restored: 4, ..Default::default() });
        assert_eq!(keys(&assert_continues(&new, &cold).await).await.len(), 4);
        assert_eq!(eager(&lost, &cold).open().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test]
async fn hot_store_that_was_only_unmounted_can_return() {
    let ((hot, cold), interim) = (used().await, memory());
    TierChange::recover(eager(&interim, &cold)).apply().await.unwrap();
    assert_continues(&interim, &cold).await;
    TierChange::recover(eager(&hot, &cold)).apply().await.unwrap();
    assert_eq!(text(&assert_continues(&hot, &cold).await, "hot").await.unwrap(), "only here");
}

#[tokio::test]
async fn read_only_recovery_and_detach_only_read_the_cold_store() {
    let (hot, cold) = used().await;
    let read_only = cold.clone().layer(ReadOnly);
    let (new, copy, bare) = (memory(), copy_of(&hot, true).await, copy_of(&hot, false).await);
    let recover = |store: &Store| TierChange::recover(eager(store, &read_only)).read_only(true);
    recover(&copy).apply().await.unwrap_err();
    crate::detach(&copy).await.unwrap_err();
    let detach = |store: &Store| TierChange::detach(eager(store, &read_only));
    for (store, change) in [(&new, recover(&new)), (&copy, detach(&copy)), (&bare, detach(&bare))] {
        assert_eq!(apply(change, &[store, &cold]).await.copied, 4);
        for (key, value) in COLD_VALUES {
            assert_eq!(text(store, key).await.unwrap(), value, "{key}");
        }
        let attributes = store.head("typed").await.unwrap().unwrap().attributes;
        assert_eq!(attributes, Attributes::new().with("content-type", "text/plain").unwrap());
        // A recovered store has only the record that makes it a clone.
        let is_clone = leasehold_core::safety::Identity::is_clone(store).await.unwrap();
        assert_eq!(is_clone, std::ptr::eq(store, &new));
        assert_eq!(store.list("_leasehold/").await.unwrap().len(), usize::from(is_clone));
    }
    assert_continues(&hot, &cold).await;
}

#[tokio::test]
async fn detach_with_a_missing_value_writes_nothing() {
    let (hot, cold) = used().await;
    cold.delete(cold.list("typed/").await.unwrap().remove(0).key).await.unwrap();
    let before = hot.list("").all().await.unwrap();
    let error = TierChange::detach(eager(&hot, &cold)).apply().await.unwrap_err();
    assert!(error.message().contains("\"typed\""), "{error}");
    assert_eq!(hot.list("").all().await.unwrap(), before);
}

#[tokio::test]
async fn recovery_writes_lost_records() {
    for lost in [[true, false], [false, true], [true, true]] {
        let (hot, cold) = used().await;
        for (store, _) in [&hot, &cold].into_iter().zip(lost).filter(|(_, is_lost)| *is_lost) {
            store.delete("_leasehold/composite").await.unwrap();
        }
        assert!(eager(&hot, &cold).open().await.is_err());
        assert_eq!(apply(TierChange::recover(eager(&hot, &cold)), &[&hot, &cold]).await, Default::default());
        assert_continues(&hot, &cold).await;
        assert_eq!(cold.list("a/leasehold-").await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn recovery_brings_an_old_copy_up_to_date() {
    let (hot, cold) = used().await;
    let old = copy_of(&hot, true).await;
    let tiered = open(&hot, &cold).await;
    for key in ["a", "hot", "new"] {
        tiered.store().put(key, "later").await.unwrap();
    }
    tiered.run().await.unwrap();

    // A file that is copied back receives a new time, so it seems to be the later value.
    old.put("hot", "only here").await.unwrap();
    let report = apply(TierChange::recover(eager(&old, &cold)), &[&old, &cold]).await;
    assert_eq!(report, TierChangeReport { restored: 1, replaced: 1, unchanged: 1, ..Default::default() });
    for replaced in [1, 0] {
        let change = TierChange::recover(eager(&old, &cold)).prefer_cold(true);
        assert_eq!(apply(change, &[&old, &cold]).await.replaced, replaced);
    }
    let trashed = cold.list("hot/").await.unwrap();
    assert_eq!(text(&cold, &trashed[0].key).await.unwrap(), "only here");
    let tiered = open(&old, &cold).await;
    assert_eq!(tiered.run().await.unwrap().failed, 0);
    for key in ["a", "hot", "new"] {
        assert_eq!(text(tiered.store(), key).await.unwrap(), "later");
    }
}

#[tokio::test]
async fn changes_refuse_stores_that_do_not_belong_together() {
    let ((hot, cold), (other_hot, other_cold)) = (used().await, used().await);
    let (empty, plain) = (memory(), memory());
    plain.put("a", "unrelated").await.unwrap();
    let recoveries = [
        (&cold, &hot),
        (&plain, &cold),
        (&other_hot, &cold),
        (&hot, &other_cold),
        (&hot, &empty),
        (&hot, &plain),
        (&empty, &plain),
        (&hot, &hot),
    ];
    let mut changes: Vec<_> = recoveries.map(|(hot, cold)| TierChange::recover(eager(hot, cold))).into();
    let inside = hot.namespace("new").unwrap();
    let moves = [
        (&empty, &other_hot),
        (&empty, &plain),
        (&empty, &cold),
        (&plain, &hot),
        (&hot, &hot),
        (&hot, &empty),
        (&inside, &hot),
    ];
    changes.extend(moves.map(|(new, old)| TierChange::move_hot(eager(new, &cold), old.clone())));
    for (index, change) in changes.iter().enumerate() {
        assert_eq!(change.apply().await.unwrap_err().kind(), ErrorKind::InvalidInput, "{index}");
    }
    assert_eq!(
        (empty.list("").all().await.unwrap().len(), plain.list("").all().await.unwrap().len()),
        (0, 1)
    );
    assert_continues(&hot, &cold).await;
    assert_continues(&other_hot, &other_cold).await;
}

#[tokio::test]
async fn lost_cold_store_is_replaced_only_on_request() {
    let ((hot, _), cold) = (used().await, memory());
    let report = apply(TierChange::recover(eager(&hot, &cold)).accept_empty_cold(true), &[&hot, &cold]).await;
    assert_eq!(report.missing, 4);
    let stats = open(&hot, &cold).await.run().await.unwrap();
    assert_eq!((stats.moved, stats.missing), (1, 4));
}

#[tokio::test]
async fn move_replaces_the_hot_store() {
    let ((old, cold), new) = (used().await, memory());
    let running = open(&old, &cold).await;
    let version = running.store().head("a").await.unwrap().unwrap().version;
    let report = apply(TierChange::move_hot(eager(&new, &cold), old.clone()), &[&old, &new, &cold]).await;
    assert_eq!((report.copied, report.missing), (5, 0));
    let store = assert_continues(&new, &cold).await;
    assert_eq!(text(&store, "hot").await.unwrap(), "only here");
    assert!(store.put("a", "x").if_match(version).await.unwrap_err().is_conflict());
    assert!(eager(&old, &cold).open().await.is_err() && running.run().await.is_err());
    assert!(TierChange::recover(eager(&old, &cold)).apply().await.is_err());
}

#[tokio::test]
async fn move_fails_while_a_process_writes() {
    let ((old, cold), new) = (used().await, memory());
    let (running, faults) = (open(&old, &cold).await, FaultInjection::new());
    let change = TierChange::move_hot(eager(&new, &cold.clone().layer(faults.clone())), old.clone());
    // The first `head` of the cold store follows the copy.
    let gate = faults.hold(OperationKind::Head);
    let write = async {
        gate.arrived().await;
        running.store().delete("hot").await.unwrap();
        running.store().put("late", "v").await.unwrap();
        gate.open();
    };
    let (result, ()) = tokio::join!(change.apply(), write);
    assert!(result.unwrap_err().message().contains("still writes"));
    assert!(eager(&new, &cold).open().await.unwrap_err().message().contains("tier move"));
    change.apply().await.unwrap();
    assert_eq!(keys(&assert_continues(&new, &cold).await).await, ["a", "a/b", "late", "old", "typed"]);
}

#[tokio::test]
async fn change_stopped_at_any_call_can_be_repeated() {
    for (is_move, moment) in
        [(true, Moment::Before), (true, Moment::After), (false, Moment::Before), (false, Moment::After)]
    {
        for call in 0.. {
            let ((old, cold), new) = (used().await, memory());
            let change = |[old, new, cold]: [Store; 3]| match is_move {
                true => TierChange::move_hot(eager(&new, &cold), old),
                false => TierChange::recover(eager(&new, &cold)),
            };
            let (stop, stores) = (Stop::new(moment), [old, new.clone(), cold.clone()]);
            let stopping = |store: &Store| stop.wrap(store);
            stop.at(call);
            let result = stop.run(change(stores.each_ref().map(stopping)).apply()).await;
            // Stores that open are complete.
            if eager(&new, &cold).open().await.is_err() {
                change(stores).apply().await.unwrap();
            }
            let store = assert_continues(&new, &cold).await;
            assert_eq!(text(&store, "hot").await.is_some(), is_move);
            if let Some(result) = result {
                result.unwrap();
                break;
            }
        }
    }
}
