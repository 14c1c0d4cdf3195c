//! SlateDB on a directory: what it needs compare-and-swap for.

use std::{path::Path, process::Command, sync::Arc, time::Duration};

use leasehold::object_store::{AsObjectStore, object_store::ObjectStore};
use slatedb::{
    CloseReason, Db, ErrorKind, Settings,
    admin::Admin,
    config::{FlushOptions, FlushType, GarbageCollectorDirectoryOptions, GarbageCollectorOptions},
};

const ROUNDS: usize = 3;
const VALUES_PER_ROUND: usize = 50;

/// Opens the directory, as another process would.
async fn objects(directory: &Path) -> Arc<dyn ObjectStore> {
    Arc::new(AsObjectStore::new(leasehold::create(directory.to_str().unwrap()).await.unwrap()))
}

/// Opens a writer without background work, so that only the test creates and deletes manifests.
async fn writer(directory: &Path) -> Db {
    let settings =
        Settings { compactor_options: None, garbage_collector_options: None, ..Settings::default() };
    Db::builder("db", objects(directory).await).with_settings(settings).build().await.unwrap()
}

/// Collects garbage of any age, and returns the number of manifests that remain.
async fn collect_garbage(directory: &Path) -> usize {
    let any_age = Some(GarbageCollectorDirectoryOptions { min_age: Duration::ZERO, ..Default::default() });
    let options =
        GarbageCollectorOptions { manifest_options: any_age, wal_options: any_age, ..Default::default() };
    let objects = objects(directory).await;
    Admin::builder("db", objects.clone()).build().run_gc_once(options).await.unwrap();
    objects.list_with_delimiter(Some(&"db/manifest".into())).await.unwrap().objects.len()
}

#[tokio::test]
async fn garbage_collection_continues_and_keeps_all_values() {
    let directory = tempfile::tempdir().unwrap();
    // The first round creates SlateDB's boundary file. The others need compare-and-swap to move it.
    for round in 0..ROUNDS {
        let db = writer(directory.path()).await;
        for number in round * VALUES_PER_ROUND..(round + 1) * VALUES_PER_ROUND {
            db.put(format!("key-{number}"), number.to_string()).await.unwrap();
        }
        db.flush_with_options(FlushOptions { flush_type: FlushType::MemTable }).await.unwrap();
        db.close().await.unwrap();
        assert_eq!(collect_garbage(directory.path()).await, 1, "round {round}");
    }
    let db = writer(directory.path()).await;
    for number in 0..ROUNDS * VALUES_PER_ROUND {
        assert_eq!(db.get(format!("key-{number}")).await.unwrap().unwrap(), number.to_string());
    }
    db.close().await.unwrap();
}

#[tokio::test]
async fn second_writer_fences_the_first_also_after_a_collection() {
    let directory = tempfile::tempdir().unwrap();
    let first = writer(directory.path()).await;
    first.put("key", "first").await.unwrap();
    first.flush().await.unwrap();

    let second = writer(directory.path()).await;
    assert_eq!(second.get("key").await.unwrap().unwrap(), "first");
    second.put("key", "second").await.unwrap();
    second.flush_with_options(FlushOptions { flush_type: FlushType::MemTable }).await.unwrap();
    collect_garbage(directory.path()).await;

    let late_write = async {
        first.put("key", "late").await?;
        first.flush().await
    };
    assert_eq!(late_write.await.unwrap_err().kind(), ErrorKind::Closed(CloseReason::Fenced));
    second.close().await.unwrap();
    assert_eq!(writer(directory.path()).await.get("key").await.unwrap().unwrap(), "second");
}

#[test]
fn example_counts_its_runs() {
    let directory = tempfile::tempdir().unwrap();
    for expected in ["run 1\n", "run 2\n"] {
        let run = Command::new(env!("CARGO_BIN_EXE_slatedb-on-a-directory"))
            .arg(directory.path())
            .output()
            .unwrap();
        assert_eq!(String::from_utf8_lossy(&run.stdout), expected, "{run:?}");
    }
}
