//! Restores that only read the copies, and restores that take them over.

use std::time::Duration;

use leasehold_core::{Clock, ErrorKind, Store, SystemClock, safety::Refusal};
use leasehold_layers::{FaultInjection, OperationKind, ReadOnly};
use leasehold_testkit::{Moment, Stop, TestClock};

use super::{keys, memory, mirror, open, text, trashed_texts};
use crate::{MirrorStore, Route};

/// Returns a mirror of `primary` with the keys `a` and `b`, and its complete copy.
async fn production(primary: &Store) -> (MirrorStore, Store) {
    let replica = memory();
    for key in ["a", "b"] {
        primary.put(key, "old").await.unwrap();
    }
    let mirror = open(primary, &replica).await;
    mirror.run().await.unwrap();
    (mirror, replica)
}

async fn trial(new: &Store, replica: &Store) -> leasehold_core::Result<u64> {
    Ok(Box::pin(mirror(new, &[replica]).plan_restore().await?.read_only().run()).await?.restored)
}

#[tokio::test]
async fn read_only_restore_writes_nothing_to_the_replica() {
    let (primary, new) = (memory(), memory());
    let (_, replica) = production(&primary).await;
    let read_only = replica.clone().layer(ReadOnly);
    let error = mirror(&new, &[&read_only]).restore().await.unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::Unsupported(_)), "{error}");
    assert_eq!(trial(&new, &read_only).await.unwrap(), 2);
    assert_eq!(keys(&new).await, ["a", "b"]);
    assert!(trial(&new, &read_only).await.unwrap_err().message().contains("restored already"));

    // The new store is a clone, so the copy keeps what it deletes.
    let drill = open(&new, &replica).await;
    drill.store().delete("a").await.unwrap();
    drill.run().await.unwrap();
    assert_eq!(trashed_texts(&drill).await.len(), 1);
    assert!(open(&primary, &replica).await.run().await.unwrap().is_complete());
}

#[tokio::test]
async fn read_only_restore_inside_the_replica_is_refused() {
    let (_, replica) = production(&memory()).await;
    let before = replica.list("").all().await.unwrap();
    assert!(
        trial(&replica.namespace("drill").unwrap(), &replica).await.unwrap_err().message().contains("inside")
    );
    assert_eq!(replica.list("").all().await.unwrap(), before);
}

#[tokio::test]
async fn read_only_restore_stopped_at_any_call_is_continued() {
    for call in 0.. {
        let ((_, replica), new, stop) = (production(&memory()).await, memory(), Stop::new(Moment::Before));
        let plan = mirror(&stop.wrap(&new), &[&replica]).plan_restore().await.unwrap().read_only();
        stop.at(call);
        if let Some(result) = stop.run(Box::pin(plan.run())).await {
            result.unwrap();
            return assert!(call > 10, "{call} calls");
        }
        if mirror(&new, &[&replica]).open().await.is_err() {
            trial(&new, &replica).await.unwrap();
        }
        assert_eq!(keys(open(&new, &replica).await.store()).await, ["a", "b"], "call {call}");
    }
}

#[tokio::test]
async fn takeover_after_a_read_only_restore_keeps_later_writes() {
    let ((_, replica), new) = (production(&memory()).await, memory());
    trial(&new, &replica).await.unwrap();
    new.delete("a").await.unwrap();
    new.put("b", "new").await.unwrap();
    let plan = mirror(&new, &[&replica]).plan_restore().await.unwrap();
    assert!(plan.check().unwrap_err().message().contains("--accept-changes"));
    Box::pin(plan.accept_changes().run()).await.unwrap();
    assert!(open(&new, &replica).await.run().await.unwrap().is_complete());
    assert_eq!((keys(&new).await, text(&replica, "b").await.unwrap()), (vec!["b".into()], "new".into()));
}

#[tokio::test]
async fn takeover_by_an_outdated_trial_is_refused() {
    let (primary, new) = (memory(), memory());
    let (production, replica) = production(&primary).await;
    trial(&new, &replica).await.unwrap();
    primary.put("a", "new").await.unwrap();
    production.run().await.unwrap();
    assert!(mirror(&new, &[&replica]).restore().await.unwrap_err().message().contains("have changed"));
    production.run().await.unwrap();
}

#[tokio::test]
async fn takeover_of_a_replica_that_changes_meanwhile_is_refused() {
    let (primary, new, pauses) = (memory(), memory(), FaultInjection::new());
    let (production, replica) = production(&primary).await;
    let plan = mirror(&new.clone().layer(pauses.clone()), &[&replica]).plan_restore().await.unwrap();
    let write = pauses.hold(OperationKind::Put);
    let work = async {
        write.arrived().await;
        primary.put("a", "new").await.unwrap();
        production.run().await.unwrap();
        write.open();
    };
    assert!(tokio::join!(plan.run(), work).0.unwrap_err().message().contains("--read-only"));
    open(&primary, &replica).await.run().await.unwrap();
    trial(&new, &replica).await.unwrap();
}

#[tokio::test]
async fn plan_names_the_old_primary() {
    let primary = memory();
    let (_, replica) = production(&primary).await;
    let plan = mirror(&memory(), &[&replica]).plan_restore().await.unwrap();
    assert_eq!(plan.old_homes, [primary.to_string()]);
}

#[tokio::test]
async fn primary_works_after_one_of_its_replicas_was_taken_over() {
    let (primary, taken, other, new) = (memory(), memory(), memory(), memory());
    let both = mirror(&primary, &[&taken, &other]).failover_reads();
    both.clone().open().await.unwrap().run().await.unwrap();
    let successor = mirror(&new, &[&taken]).restore().await.unwrap();

    let former = both.open().await.unwrap();
    former.store().put("a", "1").await.unwrap();
    assert_eq!(Refusal::of(&former.run().await.unwrap_err()), Some(Refusal::Foreign));
    assert_eq!((text(&taken, "a").await, text(&other, "a").await), (None, Some("1".into())));
    assert_eq!(
        former.status().await.iter().map(|replica| replica.is_complete()).collect::<Vec<_>>(),
        [false, true]
    );
    mirror(&primary, &[&other]).plan_copies().await.unwrap().run().await.unwrap().run().await.unwrap();
    successor.run().await.unwrap();
}

#[tokio::test]
async fn combined_primary_is_restored_into_a_single_store() {
    let (_, replica) = production(&Route::new(memory()).open().await.unwrap()).await;
    for _ in 0..2 {
        let new = memory();
        let restored = mirror(&new, &[&replica]).restore().await.unwrap();
        assert!(restored.run().await.unwrap().is_complete());
        assert!(new.head("a").await.unwrap().unwrap().attributes.is_empty());
        let extended = mirror(&new, &[&replica, &memory()]).plan_copies().await.unwrap().run().await.unwrap();
        assert!(extended.run().await.unwrap().is_complete());
        assert_eq!(
            (keys(extended.store()).await, trashed_texts(&extended).await.len()),
            (vec!["a".into(), "b".into()], 0)
        );
    }
}

#[tokio::test]
async fn single_primary_is_not_restored_into_a_combined_store() {
    let ((_, replica), new) = (production(&memory()).await, Route::new(memory()).open().await.unwrap());
    assert!(mirror(&new, &[&replica]).restore().await.unwrap_err().message().contains("single store"));
}

#[tokio::test(start_paused = true)]
async fn running_process_notices_a_takeover_within_a_minute() {
    let (old, replica) = production(
        &memory().with_environment(TestClock::paused().starting_at(SystemClock.wall()).environment()),
    )
    .await;
    old.store().put("before", "old").await.unwrap();
    old.store().flush().await.unwrap();
    mirror(&memory(), &[&replica]).restore().await.unwrap();
    tokio::time::sleep(Duration::from_secs(61)).await;
    old.store().put("after", "old").await.unwrap();
    _ = old.store().flush().await;
    assert!(
        replica.head("before").await.unwrap().is_some() && replica.head("after").await.unwrap().is_none()
    );
}
