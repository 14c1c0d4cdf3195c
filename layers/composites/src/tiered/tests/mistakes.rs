//! Passes over stores that an operator has copied, shared, or replaced.

use std::time::Duration;

use leasehold_core::{
    Attributes, ErrorKind, Store,
    safety::{Origin, Refusal},
};

use super::{copy_of, eager, keys, memory, move_without_owner, open, text, tiered};
use crate::{Route, TierChange, TierPassOptions, agreement::find, placeholders::placeholder_body};

async fn content(stores: [&Store; 2]) -> Vec<leasehold_core::Entry> {
    [stores[0].list("").all().await.unwrap(), stores[1].list("").all().await.unwrap()].concat()
}

/// Returns a copy that cannot be recognised, like an image of a disk.
async fn twin_of(store: &Store, has_attributes: bool) -> Store {
    let twin = copy_of(store, has_attributes).await;
    Origin::new(&twin, "_leasehold/").record().await.unwrap();
    twin
}

#[tokio::test]
async fn clone_that_runs_first_deletes_no_value_of_the_original() {
    for has_run in [false, true] {
        let (hot, cold, original) = tiered().await;
        original.store().put("k", "v").await.unwrap();
        if has_run {
            original.run().await.unwrap();
        }
        let copy = open(&copy_of(&hot, true).await, &cold).await;
        assert_eq!(text(copy.store(), "k").await.unwrap(), "v");
        copy.store().put("k", "scrubbed").await.unwrap();
        for tiered in [&copy, &original] {
            let stats = tiered.run().await.unwrap();
            assert_eq!((stats.swept, stats.failed), (0, 0));
        }
        assert_eq!(text(original.store(), "k").await.unwrap(), "v");
        assert_eq!(text(copy.store(), "k").await.unwrap(), "scrubbed");
    }
}

#[tokio::test]
async fn twin_that_runs_first_deletes_no_value_of_the_original() {
    let (hot, cold, original) = tiered().await;
    original.store().put("k", "v").await.unwrap();
    original.run().await.unwrap();
    let twin = twin_of(&hot, true).await;
    let patient = eager(&twin, &cold).open().await.unwrap();
    patient.store().put("k", "scrubbed").await.unwrap();
    assert_eq!(patient.run().await.unwrap().kept, 1);
    assert_eq!(Refusal::of(&original.run().await.unwrap_err()), Some(Refusal::OldCopy));

    let twin = open(&twin, &cold).await;
    assert_eq!(twin.run().await.unwrap().swept, 0);
    assert!(twin.contested_store().is_some());
    assert_eq!(text(twin.store(), "k").await.unwrap(), "scrubbed");
    original.adopt(false).await.unwrap_err();
    original.adopt(true).await.unwrap();
    assert_eq!(original.run().await.unwrap().swept, 1);
    twin.run().await.unwrap_err();
    assert_eq!(text(original.store(), "k").await.unwrap(), "v");
}

#[tokio::test]
async fn old_copy_of_a_routed_part_stops_the_run() {
    let [rest, routed, cold] = [(); 3].map(|()| memory());
    let combine = async |routed: &Store| {
        let hot = Route::new(rest.clone()).keys("a/*", routed.clone()).unwrap().open().await.unwrap();
        eager(&hot, &cold).hot_parts([routed.clone(), rest.clone()]).grace(Duration::ZERO)
    };
    let tiered = combine(&routed).await.open().await.unwrap();
    tiered.run().await.unwrap();
    let old = combine(&twin_of(&routed, true).await).await;
    tiered.store().put("a/new", "v").await.unwrap();
    tiered.run().await.unwrap();

    let error = old.clone().open().await.unwrap().run().await.unwrap_err();
    assert_eq!(Refusal::of(&error), Some(Refusal::OldCopy));
    assert_eq!(TierChange::recover(old.clone()).apply().await.unwrap().restored, 1);
    let recovered = old.open().await.unwrap();
    assert!(recovered.run_with(TierPassOptions::default()).await.unwrap().is_complete());
    assert_eq!(text(recovered.store(), "a/new").await.unwrap(), "v");
}

#[tokio::test]
async fn hot_store_without_attributes_loses_nothing() {
    let (hot, cold, original) = tiered().await;
    original.store().put("k", "0123456789".repeat(10)).await.unwrap();
    original.run().await.unwrap();

    let copied = open(&twin_of(&hot, false).await, &cold).await;
    let store = copied.store();
    let reads = [
        store.get("k").await.err(),
        store.get("k").range(1..5).await.err(),
        store.get("k").range(90..).await.err(),
    ];
    for error in reads.into_iter().chain([store.head("k").await.err(), store.increment("k", 1).await.err()]) {
        assert!(error.unwrap().message().contains("tier repair"));
    }
    assert_eq!(keys(store).await, ["k"]);
    let stats = copied.run().await.unwrap();
    assert_eq!((stats.moved, stats.swept, stats.damaged, stats.failed), (0, 0, 1, 1));
    assert_eq!(copied.usage().await.unwrap().damaged, 1);
    // The original can return.
    assert_eq!(original.run().await.unwrap().failed, 0);
    assert_eq!(text(original.store(), "k").await.unwrap().len(), 100);
}

#[tokio::test]
async fn stub_with_only_the_attribute_of_a_migration_is_damaged() {
    let (hot, _, tiered) = tiered().await;
    tiered.store().put("k", "0123456789".repeat(10)).await.unwrap();
    tiered.run().await.unwrap();
    let stub = hot.get("k").await.unwrap().unwrap().body;
    let attributes = Attributes::new().with("leasehold-copied-from", "0123456789ab 7").unwrap();
    hot.put("k", stub).attributes(attributes).await.unwrap();

    assert_eq!(tiered.store().get("k").await.unwrap_err().kind(), ErrorKind::Corrupt);
    assert_eq!(tiered.run().await.unwrap().damaged, 1);
}

#[tokio::test]
async fn value_that_looks_like_a_stub_is_a_value() {
    let (hot, _, tiered) = tiered().await;
    let value = placeholder_body(hot.environment()).try_into_bytes().unwrap();
    tiered.store().put("k", value.clone()).await.unwrap();
    for _ in 0..2 {
        let object = tiered.store().get("k").await.unwrap().unwrap();
        assert!(object.metadata.attributes.is_empty());
        assert_eq!(object.bytes().await.unwrap(), value);
        assert_eq!(tiered.run().await.unwrap().failed, 0);
    }
}

#[tokio::test]
async fn values_of_another_application_are_never_swept() {
    let (_, bucket, outer) = tiered().await;
    let (hot, cold) = (memory(), bucket.namespace("app").unwrap());
    let inner = open(&hot, &cold).await;
    move_without_owner(&hot, &cold, "old", "1").await;
    inner.store().put("k", "2").await.unwrap();
    inner.run().await.unwrap();
    outer.store().put("app/k", "3").await.unwrap();

    let run = outer.run_with(TierPassOptions::default().sweep_unowned(true)).await.unwrap();
    assert_eq!((run.stats.moved, run.stats.swept, inner.run().await.unwrap().swept), (1, 0, 0));
    for (tiered, key, value) in [(&inner, "old", "1"), (&inner, "k", "2"), (&outer, "app/k", "3")] {
        assert_eq!(text(tiered.store(), key).await.unwrap(), value);
    }
}

#[tokio::test]
async fn new_hot_store_does_not_receive_a_cold_store_with_values() {
    let (_, cold, tiered) = tiered().await;
    tiered.store().put("k", "v").await.unwrap();
    tiered.run().await.unwrap();
    for advice in ["leasehold tier", "would hide keys"] {
        let error = eager(&memory(), &cold).open().await.unwrap_err();
        assert!(error.message().contains(advice), "{error}");
        cold.delete("_leasehold/composite").await.unwrap();
    }
}

#[tokio::test]
async fn old_copy_of_the_hot_store_stops_the_run() {
    let (hot, cold, tiered) = tiered().await;
    tiered.run().await.unwrap();
    let old = copy_of(&hot, true).await;
    tiered.store().put("k", "v").await.unwrap();
    tiered.run().await.unwrap();

    let (old, before) = (open(&old, &cold).await, cold.list("").all().await.unwrap());
    old.store().put("other", "v").await.unwrap();
    let error = old.run().await.unwrap_err();
    assert!(error.message().contains("old copy") && error.message().contains("tier recover"), "{error}");
    assert_eq!(cold.list("").all().await.unwrap(), before);
    assert_eq!(old.last_pass().await.unwrap().unwrap().problems, [error.to_string()]);
}

#[tokio::test]
async fn unused_value_stays_for_its_grace_period() {
    let (hot, cold, impatient) = tiered().await;
    let tiered = eager(&hot, &cold).open().await.unwrap();
    tiered.store().put("k", "v").await.unwrap();
    tiered.run().await.unwrap();
    tiered.store().delete("k").await.unwrap();
    for _ in 0..2 {
        let stats = tiered.run().await.unwrap();
        assert_eq!((stats.kept, stats.swept, keys(&cold).await.len()), (1, 0, 1));
    }
    let stats = impatient.run().await.unwrap();
    assert_eq!((stats.kept, stats.swept, keys(&cold).await.len()), (0, 1, 0));
    assert_eq!(cold.list("_leasehold/deferred/").await.unwrap(), []);
}

#[tokio::test]
async fn values_without_an_owner_are_swept_only_on_request() {
    let (hot, cold, tiered) = tiered().await;
    move_without_owner(&hot, &cold, "k", "1").await;
    move_without_owner(&hot, &cold, "k", "2").await;
    let stats = tiered.run().await.unwrap();
    assert_eq!((stats.unowned, stats.swept, stats.failed), (1, 0, 0));
    let run = tiered.run_with(TierPassOptions::default().sweep_unowned(true)).await.unwrap();
    assert_eq!((run.stats.unowned, run.stats.swept), (0, 1));
    assert_eq!(text(tiered.store(), "k").await.unwrap(), "2");
}

#[tokio::test]
async fn only_a_move_raises_the_format() {
    let (hot, cold) = (memory(), memory());
    let tiered = eager(&hot, &cold).open().await.unwrap();
    for format in [1, 2] {
        tiered.run().await.unwrap();
        for store in [&hot, &cold] {
            let record = text(store, &find(store).await.unwrap().0).await.unwrap();
            assert!(record.starts_with(&format!("{{\"format\":{format},")), "{record}");
        }
        tiered.store().put("k", "v").await.unwrap();
    }
}

#[tokio::test]
async fn dry_run_counts_the_same_and_writes_nothing() {
    let (hot, cold, tiered) = tiered().await;
    let patient = eager(&hot, &cold).grace(Duration::MAX).open().await.unwrap();
    for key in ["a", "b"] {
        tiered.store().put(key, "v").await.unwrap();
    }
    tiered.run().await.unwrap();
    tiered.store().delete("a").await.unwrap();
    patient.run().await.unwrap();
    tiered.store().put("b", "new").await.unwrap();

    let before = content([&hot, &cold]).await;
    let planned = tiered.run_with(TierPassOptions::default().dry_run(true)).await.unwrap().stats;
    assert_eq!(content([&hot, &cold]).await, before);
    assert_eq!((planned.moved, planned.swept), (1, 2));
    assert_eq!(tiered.run().await.unwrap(), planned);
}

#[tokio::test]
async fn missing_cold_value_is_reported_and_stored() {
    let (hot, cold, tiered) = tiered().await;
    assert_eq!(tiered.last_pass().await.unwrap(), None);
    tiered.store().put("early", "v").await.unwrap();
    tiered.run().await.unwrap();
    let old_cold = copy_of(&cold, true).await;
    tiered.store().put("late", "v").await.unwrap();
    tiered.run().await.unwrap();
    assert!(tiered.last_pass().await.unwrap().unwrap().is_complete());

    let damaged = open(&hot, &old_cold).await;
    assert_eq!(damaged.store().get("late").await.unwrap_err().kind(), ErrorKind::Corrupt);
    let stats = damaged.run().await.unwrap();
    assert_eq!((stats.missing, stats.failed), (1, 1));
    let run = tiered.last_pass().await.unwrap().unwrap();
    assert!(run.stats == stats && run.problems[0].contains("\"late\""), "{run:?}");
}
