//! Tests the gate with deciding stores that are empty, foreign or old.

#![expect(clippy::unwrap_used, reason = "a failed call fails the test")]

use std::time::Duration;

use futures_util::TryStreamExt;
use leasehold_core::{
    Attributes, Body, DeleteOptions, ErrorKind, Key, Middleware, Precondition, PutOptions, Result,
    StorageAdapter, Store, Version, async_trait,
    safety::{Evidence, Gate, GateOptions, Identity, Origin, Refusal, StoreId, Trash},
};
use leasehold_memory::Memory;

const NO_GRACE: GateOptions = GateOptions { grace: Duration::ZERO, dry_run: false };

fn stores<const N: usize>() -> [Store; N] {
    [(); N].map(|()| Store::new(Memory::new()))
}

fn key(text: &str) -> Key {
    Key::new(text).unwrap()
}

async fn open(decider: &Store, target: &Store) -> Result<Gate> {
    Gate::open(decider, target, "test", GateOptions::default()).await
}

async fn content(store: &Store) -> Vec<(String, String)> {
    let mut content = Vec::new();
    for entry in store.list("").all().await.unwrap() {
        let text = store.get(&entry.key).await.unwrap().unwrap().text().await.unwrap();
        content.push((entry.key.as_str().to_owned(), text));
    }
    content
}

async fn copy_of(store: &Store) -> Store {
    let [clone] = stores();
    for (key, text) in content(store).await {
        clone.put(key, text).await.unwrap();
    }
    clone
}

/// Returns a copy that cannot be recognised, like an image of a disk.
async fn twin_of(store: &Store) -> Store {
    let twin = copy_of(store).await;
    Origin::new(&twin, "_leasehold/").record().await.unwrap();
    twin
}

fn refusal(result: Result<Gate>) -> Refusal {
    Refusal::of(&result.unwrap_err()).unwrap()
}

#[tokio::test]
async fn open_with_empty_or_foreign_decider_is_refused() {
    let [decider, target, empty, foreign] = &stores();
    assert!(open(decider, target).await.unwrap().is_new());
    StoreId::ensure(foreign).await.unwrap();
    for wrong in [empty, foreign] {
        let error = open(wrong, target).await.unwrap_err();
        assert!(error.to_string().contains("is not the store"), "{error}");
    }
    assert_eq!(content(empty).await, []);
    assert!(!open(decider, target).await.unwrap().is_new());
}

#[tokio::test]
async fn open_with_old_copy_is_refused() {
    let [decider, target, other_target] = &stores();
    let gate = open(decider, target).await.unwrap();
    let old = twin_of(decider).await;
    gate.checkpoint().await.unwrap();
    // Passes for another target do not make the copy look newer.
    for _ in 0..3 {
        open(&old, other_target).await.unwrap();
        let error = open(&old, target).await.unwrap_err();
        assert!(error.to_string().contains("is an old copy"), "{error}");
    }
    open(&twin_of(decider).await, target).await.unwrap();
    gate.checkpoint().await.unwrap_err();
}

#[tokio::test]
async fn open_with_clone_contests_the_target_until_adoption() {
    let [decider, target] = &stores();
    open(decider, target).await.unwrap();
    let clone = &copy_of(decider).await;
    assert!(Identity::ensure(clone).await.unwrap().is_of_clone());
    assert!(open(clone, target).await.unwrap().is_contested());
    assert!(!Gate::open(clone, clone, "own", GateOptions::default()).await.unwrap().is_contested());
    // The clone has made no checkpoint, so the original is not old.
    assert!(open(decider, target).await.unwrap().is_contested());
    assert_eq!(refusal(open(clone, target).await), Refusal::OldCopy);
    let replace = || Gate::replace_decider(clone, target, "test", GateOptions::default());
    assert_eq!(refusal(replace().await), Refusal::Clone);

    let (adopted, original) = (Identity::adopt(clone).await.unwrap(), Identity::read(decider).await.unwrap());
    assert_eq!((adopted.id(), adopted.is_of_clone()), (original.id(), false));
    assert_ne!(adopted.adoption(), original.adoption());
    replace().await.unwrap();
    assert!(!open(clone, target).await.unwrap().is_contested());
    assert_eq!(refusal(open(decider, target).await), Refusal::OldCopy);
}

#[tokio::test]
async fn open_with_detached_copy_is_foreign() {
    let [decider, target, own_target] = &stores();
    open(decider, target).await.unwrap();
    let clone = &copy_of(decider).await;
    assert!(!Identity::detach(clone).await.unwrap().is_of_clone());
    assert_eq!(refusal(open(clone, target).await), Refusal::Foreign);
    open(clone, own_target).await.unwrap();
    open(decider, target).await.unwrap();
}

#[tokio::test]
async fn twin_that_runs_first_keeps_all_values() {
    let [decider, target] = &stores();
    open(decider, target).await.unwrap();
    let twin = &twin_of(decider).await;
    open(twin, target).await.unwrap().defer(&key("deferred")).await.unwrap();
    assert_eq!(refusal(open(decider, target).await), Refusal::OldCopy);

    target.put("a", "value").await.unwrap();
    let gate = Gate::open(twin, target, "test", NO_GRACE).await.unwrap();
    gate.check_uncontested().unwrap_err();
    gate.delete(&key("a"), DeleteOptions::default(), Evidence::Superseded).await.unwrap();
    let deferred = gate.trash().deferred().try_next().await.unwrap().unwrap();
    assert!(!gate.settle(&deferred, false).await.unwrap());
    assert_eq!(gate.expire().await.unwrap(), 0);

    Gate::replace_decider(twin, target, "test", NO_GRACE).await.unwrap();
    assert_eq!(Gate::open(twin, target, "test", NO_GRACE).await.unwrap().expire().await.unwrap(), 1);
}

#[tokio::test]
async fn identity_without_origin_is_original_at_first_use() {
    let [store] = &stores();
    let id = StoreId::ensure(store).await.unwrap();
    let clone = &copy_of(store).await;
    assert!(!Identity::read(clone).await.unwrap().is_of_clone());
    assert_eq!(content(clone).await.len(), 1);
    assert_eq!(Identity::ensure(clone).await.unwrap().id(), Some(&id));

    let version = clone.head("_leasehold/origin").await.unwrap().unwrap().version;
    let records = [("_leasehold/origin", ""), ("_leasehold/origin-version", version.as_str())];
    assert_eq!(content(clone).await[1..], records.map(|(key, text)| (key.to_owned(), text.to_owned())));
    assert!(!Identity::read(clone).await.unwrap().is_of_clone());
    assert!(Identity::read(&copy_of(clone).await).await.unwrap().is_of_clone());
}

#[tokio::test]
async fn replace_decider_refuses_the_previous_one() {
    let [first, target, second] = &stores();
    open(first, target).await.unwrap();
    Gate::replace_decider(second, target, "test", GateOptions::default()).await.unwrap();
    open(second, target).await.unwrap();
    open(first, target).await.unwrap_err();
}

#[tokio::test]
async fn removal_without_proof_is_kept_for_the_grace_period() {
    let [decider, target] = &stores();
    let attributes = Attributes::new().with("owner", "ada").unwrap();
    for name in ["deleted", "overwritten", "proven"] {
        target.put(name, name).attributes(attributes.clone()).await.unwrap();
    }
    let gate = open(decider, target).await.unwrap();
    gate.delete(&key("deleted"), DeleteOptions::default(), Evidence::Unproven).await.unwrap();
    gate.put(&key("overwritten"), "new".into(), PutOptions::default(), Evidence::Unproven).await.unwrap();
    gate.delete(&key("proven"), DeleteOptions::default(), Evidence::Superseded).await.unwrap();
    assert!(target.head("deleted").await.unwrap().is_none());
    assert_eq!(gate.expire().await.unwrap(), 0);

    let values = Trash::open(target, "test").await.unwrap();
    let trashed: Vec<_> = values.list().try_collect().await.unwrap();
    assert_eq!(trashed.len(), 2);
    for trashed in trashed {
        let object = values.get(&trashed).await.unwrap().unwrap();
        assert_eq!(object.metadata.attributes, attributes);
        assert_eq!(object.text().await.unwrap(), trashed.key.as_str());
    }
    let gate = Gate::open(decider, target, "test", NO_GRACE).await.unwrap();
    assert_eq!(gate.expire().await.unwrap(), 2);
    assert_eq!(target.list("_leasehold/kept/").await.unwrap().len(), 0);
}

#[tokio::test]
async fn deferred_value_is_deleted_only_if_due_and_unused() {
    let [decider, target] = &stores();
    target.put("a", "value").await.unwrap();
    let patient = open(decider, target).await.unwrap();
    let impatient = Gate::open(decider, target, "test", NO_GRACE).await.unwrap();
    for (gate, is_needed, is_deleted, notes) in
        [(&patient, false, false, 1), (&impatient, true, false, 0), (&impatient, false, true, 0)]
    {
        gate.defer(&key("a")).await.unwrap();
        let deferred = gate.trash().deferred().try_next().await.unwrap().unwrap();
        assert_eq!(gate.settle(&deferred, is_needed).await.unwrap(), is_deleted);
        assert_eq!(target.head("a").await.unwrap().is_none(), is_deleted);
        assert_eq!(target.list("_leasehold/deferred/").await.unwrap().len(), notes);
    }
}

#[tokio::test]
async fn dry_run_writes_nothing() {
    let [decider, target] = &stores();
    target.put("a", "value").await.unwrap();
    let gate = Gate::open(decider, target, "test", GateOptions { dry_run: true, ..NO_GRACE }).await.unwrap();
    gate.delete(&key("a"), DeleteOptions::default(), Evidence::Superseded).await.unwrap();
    gate.put(&key("a"), "new".into(), PutOptions::default(), Evidence::Unproven).await.unwrap();
    gate.defer(&key("a")).await.unwrap();
    gate.checkpoint().await.unwrap();
    assert_eq!(content(decider).await, []);
    assert_eq!(content(target).await, [("a".to_owned(), "value".to_owned())]);
}

#[tokio::test]
async fn records_of_format_1_are_read_and_continued() {
    let [decider, target] = &stores();
    let (decider_id, target_id) = ("d".repeat(32), "e".repeat(32));
    let record = |generation| format!(r#"{{"format":1,"decider":"{decider_id}","generation":{generation}}}"#);
    decider.put("_leasehold/id", decider_id.clone()).await.unwrap();
    decider.put(format!("_leasehold/decides/{target_id}/test"), record(7)).await.unwrap();
    target.put("_leasehold/id", target_id).await.unwrap();
    target.put("_leasehold/gates/test", record(7)).await.unwrap();
    let note = r#"{"format":1,"key":"a","since":60}"#;
    target.put("_leasehold/kept/test/000000000060-00", note).await.unwrap();
    target.put("_leasehold/kept/test/000000000060-00.value", "old").await.unwrap();

    let gate = open(decider, target).await.unwrap();
    let sample = include_str!("../../../tests/samples/0.1.1/gate-address.json").trim_end();
    assert!(content(target).await.contains(&("_leasehold/gates/test".to_owned(), sample.to_owned())));
    let trashed = gate.trash().list().try_next().await.unwrap().unwrap();
    assert_eq!(trashed.key, key("a"));
    assert_eq!(gate.trash().get(&trashed).await.unwrap().unwrap().text().await.unwrap(), "old");

    target.put("_leasehold/gates/test", r#"{"format":2}"#).await.unwrap();
    assert_eq!(open(decider, target).await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn sample_of_a_contested_store_is_read_and_continued() {
    let sample = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/samples/0.1.1/identity.json"));
    let sample: serde_json::Value = serde_json::from_slice(&sample.unwrap()).unwrap();
    let [hot, cold] = &stores();
    for (store, name) in [(hot, "hot"), (cold, "cold")] {
        for (key, text) in sample[name].as_object().unwrap() {
            store.put(key, text.as_str().unwrap().to_owned()).await.unwrap();
        }
    }
    let open = || Gate::open(hot, cold, "tier", GateOptions::default());
    Identity::adopt(hot).await.unwrap();
    assert!(open().await.unwrap().is_contested());
    Gate::replace_decider(hot, cold, "tier", GateOptions::default()).await.unwrap();
    assert!(!open().await.unwrap().is_contested());
}

#[tokio::test]
async fn suspended_original_is_no_clone_at_any_step() {
    let [store] = stores();
    let origin = Origin::new(&store, "_leasehold/");
    let adopted = Identity::adopt(&store).await.unwrap();
    let rewrite =
        async || store.put("_leasehold/origin", adopted.adoption().unwrap().to_owned()).await.unwrap();
    origin.suspend().await.unwrap();
    rewrite().await;
    assert_eq!(Identity::read(&store).await.unwrap(), adopted);
    origin.record().await.unwrap();
    assert_eq!(Identity::read(&store).await.unwrap(), adopted);
    rewrite().await;
    assert!(origin.is_clone().await.unwrap());
}

/// Loses each write to the trash that a layer can delay, as if another task had seen its failure.
struct LosesDelayedWrites;

#[async_trait]
impl Middleware for LosesDelayedWrites {
    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        if key.contains("/kept/") && options.precondition == Precondition::None {
            return Ok(Version::new("delayed"));
        }
        inner.put(key, body, options).await
    }
}

#[tokio::test]
async fn trash_in_a_store_that_delays_writes_has_the_value() {
    let [decider, stored] = &stores();
    stored.put("a", "last copy").await.unwrap();
    let gate = open(decider, &stored.clone().layer(LosesDelayedWrites.into_layer())).await.unwrap();
    gate.delete(&key("a"), DeleteOptions::default(), Evidence::Unproven).await.unwrap();
    let trashed = Vec::from_iter(content(stored).await.into_iter().filter(|(key, _)| key.contains("/kept/")));
    assert!(trashed.len() == 2 && trashed.iter().any(|(_, text)| text == "last copy"), "{trashed:?}");
}

/// Loses the response to each delete, or already the request.
struct LostDeletes {
    is_applied: bool,
}

#[async_trait]
impl Middleware for LostDeletes {
    async fn delete(&self, inner: &dyn StorageAdapter, key: &Key, options: DeleteOptions) -> Result<()> {
        if self.is_applied {
            inner.delete(key, options).await?;
        }
        Err(leasehold_core::Error::new(ErrorKind::Unavailable, "no response").indeterminate())
    }
}

#[tokio::test]
async fn lost_conditional_delete_succeeds_if_the_key_is_gone() {
    for (is_applied, is_conditional) in [(true, true), (false, true), (true, false)] {
        let [decider, target] = stores();
        let version = target.put("k", "v").await.unwrap();
        let gate = open(&decider, &target.layer(LostDeletes { is_applied }.into_layer())).await.unwrap();
        let options =
            if is_conditional { DeleteOptions::matching(version) } else { DeleteOptions::default() };
        let result = gate.delete(&key("k"), options, Evidence::Superseded).await;
        let expected = if is_applied && is_conditional { Ok(()) } else { Err(true) };
        assert_eq!(result.map_err(|error| error.is_indeterminate()), expected);
    }
}
