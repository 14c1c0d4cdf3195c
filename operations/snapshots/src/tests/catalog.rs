use std::time::{Duration, SystemTime};

use leasehold_conformance::ContentVersions;
use leasehold_core::{ErrorKind, Key, Store, Version};
use leasehold_formats::snapshots::CATALOG;
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;
use leasehold_testkit::text;

use super::{repository, stores};
use crate::{
    Snapshot, UnfinishedSnapshot,
    catalog::Catalog,
    index::{IndexWriter, read_part},
    logs::placeholder,
    origin::Origin,
};

fn unfinished(id: &str) -> UnfinishedSnapshot {
    let started = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    UnfinishedSnapshot { id: id.to_owned(), source: "fs:a".to_owned(), started, base: None, origin: None }
}

fn finished(id: &str) -> Snapshot {
    Snapshot { values: 3, bytes: 2, new_bytes: 1, parts: 4, ..unfinished(id).to_snapshot() }
}

/// Returns a catalog with the snapshots `a` and `b`, and the unfinished `c`, which builds on `b`.
fn catalog() -> Catalog {
    let mut catalog = Catalog::default();
    for id in ["a", "b"] {
        assert!(catalog.start(&unfinished(id), false));
        assert!(catalog.finish(&finished(id)));
    }
    assert!(catalog.start(&unfinished("c"), false));
    catalog
}

#[test]
fn catalog_format_matches_the_sample() {
    let mut catalog = catalog();
    assert!(catalog.delete(&["a".to_owned()]));
    let format_1 = concat!(
        r#"{"format":1,"changes":0,"snapshots":[{"id":"b","source":"fs:a","started":1700000000,"#,
        r#""values":3,"bytes":2,"new_bytes":1,"parts":4,"increments":1}],"#,
        r#""unfinished":[{"id":"c","source":"fs:a","started":1700000000,"base":"b"}],"deleted":["a"]}"#,
    );
    let old = Catalog::parse(&format_1.into()).unwrap();
    assert_eq!((&old.snapshots, &old.unfinished), (&catalog.snapshots, &catalog.unfinished));
    assert_eq!(serde_json::to_string(&old).unwrap(), format_1);

    catalog.snapshots[0].origin =
        Some(Origin { id: Some("7f".to_owned()), generation: 2, is_named: true, ..Origin::default() });
    catalog.snapshots[0].omitted = 6;
    catalog.set_damaged("b", 5);
    let sample = concat!(
        r#"{"format":2,"changes":0,"snapshots":[{"id":"b","source":"fs:a","started":1700000000,"#,
        r#""values":3,"bytes":2,"new_bytes":1,"parts":4,"increments":30,"#,
        r#""origin":{"id":"7f","generation":2,"is_named":true},"missing":{"unreadable":0,"#,
        r#""first_unreadable":null,"foreign":0,"damaged":5,"is_truncated":false},"omitted":6}],"#,
        r#""unfinished":[{"id":"c","source":"fs:a","started":1700000000,"base":"b"}],"deleted":["a"]}"#,
    );
    assert_eq!(serde_json::to_string(&catalog).unwrap(), sample);
    assert_eq!(serde_json::from_str::<Catalog>(sample).unwrap(), catalog);
}

#[tokio::test]
async fn index_format_matches_the_sample() {
    let line = concat!(
        r#"{"key":"a\"b","version":"v1","size":3,"attributes":{"content-type":"text/plain"},"#,
        r#""crc64":"05e5cabb3fc1faeb","data":"1f/2e","offset":7}"#,
    );
    let header = r#"{"format":1,"crc64":"95a78a45a3aa02ab","values":1,"bytes":3,"new_bytes":0}"#;
    let [target, ..] = stores();
    target.put("_snapshots/index/a/00000000", format!("{header}\n{line}")).await.unwrap();
    let (_, mut values) = read_part(&target, "a", 0).await.unwrap();
    assert_eq!(serde_json::to_string(&values[0]).unwrap(), line);

    values[0].stamp = Some(values[0].crc64);
    let mut index = IndexWriter::open(&target, "b").await.unwrap();
    index.add(values.into_iter().map(Ok).collect()).await.unwrap();
    index.finish(finished("b")).await.unwrap();
    let part = async |number| text(&target, &format!("_snapshots/index/b/0000000{number}")).await.unwrap();
    assert!(part(0).await.ends_with("\"offset\":7,\"stamp\":\"05e5cabb3fc1faeb\"}\n"));
    let end = concat!(
        r#"{"format":2,"crc64":"0000000000000000","values":1,"bytes":3,"new_bytes":0,"after":"a\"b","#,
        r#""snapshot":{"id":"b","source":"fs:a","started":1700000000,"values":1,"bytes":3,"new_bytes":0,"#,
        r#""parts":2,"increments":0}}"#,
        "\n",
    );
    assert_eq!(part(1).await, end);
}

#[test]
fn overtaken_snapshot_is_not_the_newest() {
    let mut catalog = Catalog::default();
    for (id, source, generation) in [("later", "7f", 2), ("other", "80", 9), ("slow", "7f", 1)] {
        let origin = Some(Origin { id: Some(source.to_owned()), generation, ..Origin::default() });
        assert!(catalog.start(&unfinished(id), false));
        assert!(catalog.finish(&Snapshot { origin, ..finished(id) }));
    }
    assert_eq!(Vec::from_iter(catalog.snapshots.iter().map(|it| &*it.id)), ["slow", "later", "other"]);
}

#[test]
fn repeated_changes_have_no_effect() {
    let mut catalog = catalog();
    assert!(!catalog.start(&unfinished("c"), false));
    assert!(!catalog.finish(&finished("b")));
    assert!(catalog.delete(&["a".to_owned()]));
    assert!(!catalog.delete(&["a".to_owned()]));
    assert!(!catalog.start(&unfinished("a"), false));
}

#[test]
fn base_of_unfinished_snapshot_is_kept() {
    let mut catalog = catalog();
    assert!(!catalog.delete(&["b".to_owned()]));
    assert!(catalog.delete(&["b".to_owned(), "c".to_owned()]));
    assert!(!catalog.finish(&finished("c")));
}

#[test]
fn full_snapshot_follows_after_thirty_increments() {
    let mut catalog = Catalog::default();
    let mut full = Vec::new();
    for number in 0..64 {
        let id = number.to_string();
        catalog.start(&unfinished(&id), false);
        if catalog.unfinished[0].base.is_none() {
            full.push(number);
        }
        catalog.finish(&finished(&id));
    }
    assert_eq!(full, [0, 31, 62]);
}

#[tokio::test]
async fn change_with_unknown_outcome_is_applied_once() {
    for fault in [Fault::LoseReply, Fault::ApplyLate] {
        let (source, target) = (Store::new(Memory::new()), Store::new(ContentVersions::new(Memory::new())));
        source.put("a", "1").await.unwrap();
        let faults = FaultInjection::new();
        let faulty = repository(&target.clone().layer(faults.clone()));
        // After the last prune of a round, the catalog has the same entries as before: none.
        for _ in 0..2 {
            faulty.create(&source).await.unwrap();
            assert_eq!(faulty.complete().await.unwrap().len(), 1);
            for _ in 0..2 {
                faulty.delete_all().await.unwrap();
            }
            faults.next_on(CATALOG, OperationKind::Put, fault).unwrap();
        }
        faults.apply_late_writes().await;
        assert!(faulty.complete().await.unwrap().is_empty());
        assert!(faulty.unfinished().await.unwrap().is_empty());
    }
}

#[tokio::test]
async fn newer_format_is_refused_and_kept() {
    let [source, target, _]: [Store; 3] = stores();
    target.put(CATALOG, r#"{"format":3}"#).await.unwrap();
    let error = repository(&target).create(&source).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(error.message().contains("format 3"), "{error}");
    assert_eq!(target.list("").all().await.unwrap().len(), 1);
}

#[tokio::test]
async fn repair_keeps_the_order_of_snapshots_with_a_wrong_clock() {
    let [source, target, _] = stores();
    let mut ids = Vec::new();
    for day in [10, 11, 3, 12, 2] {
        let time = std::time::UNIX_EPOCH + Duration::from_hours(24 * day);
        let target = target.clone().with_environment(leasehold_testkit::with_wall_time(move || time));
        ids.push(repository(&target).create(&source).await.unwrap().id);
    }
    target.delete(CATALOG).await.unwrap();
    repository(&target).repair().await.unwrap();
    assert_eq!(
        Vec::from_iter(repository(&target).finished().await.unwrap().into_iter().map(|it| it.id)),
        ids
    );
}

#[tokio::test]
async fn slow_job_of_a_forgotten_snapshot_writes_no_index() {
    let [source, target, _] = stores();
    repository(&target).create(&source).await.unwrap();
    let mut index = IndexWriter::open(&target, "0123456789abcdef").await.unwrap();
    let value = placeholder(Key::new("a").unwrap(), Version::new("1"));
    assert!(index.add(vec![Ok(value)]).await.unwrap_err().is_conflict());
    repository(&target).check_catalog().await.unwrap();
}
