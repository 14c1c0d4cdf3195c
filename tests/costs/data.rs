//! Workloads that read and write values.

use std::time::Duration;

use futures_util::{
    TryStreamExt,
    future::{join_all, try_join_all},
};
use leasehold::{
    Change, Store,
    layers::{Batch, Cache, Compress, Limit, Mirror, Retry, Route, Timeout, Trace, mirror::MirrorStore},
    log::{Log, Message},
    snapshots::SnapshotRepository,
};
use tokio::time::sleep;

use crate::{
    served::ServedBucket,
    simulated::{Kind, Meter, Server, environment},
    table::Cost,
};

const VALUE: &[u8] = &[b'v'; 100];

/// Writes `count` keys at the same time.
pub(crate) async fn put_at_once(store: &Store, count: usize) {
    let put = |number| store.put(format!("users/{number:04}"), VALUE).into_future();
    try_join_all((0..count).map(put)).await.unwrap();
}

/// Returns a store on a new server, and its meter.
pub(crate) fn single(kind: Kind) -> (Store, Meter) {
    let meter = Meter::default();
    (meter.connect(&Server::new("store", kind, &environment())), meter)
}

/// Returns a mirror of two buckets after its first sync, and the meter of both.
pub(crate) async fn mirror() -> (MirrorStore, Meter) {
    let (primary, meter) = single(Kind::Bucket);
    let replica = meter.connect(&Server::new("replica", Kind::Bucket, primary.environment()));
    let mirror = Mirror::new(primary).copy(replica).open().await.unwrap();
    mirror.run().await.unwrap();
    (mirror, meter)
}

pub(crate) async fn documented_stack(kind: Kind) -> Cost {
    let (store, meter) = single(kind);
    let environment = store.environment().clone();
    let limit = Limit::new().max_concurrent(64).max_wait(Duration::from_secs(2));
    let store = store
        .layer(limit.with_environment(environment.clone()))
        .layer(Timeout::after(Duration::from_secs(5)).with_environment(environment.clone()))
        .layer(Retry::new().with_environment(environment.clone()))
        .layer(Batch::group_commit().with_environment(environment.clone()))
        .layer(Compress::default())
        .layer(Cache::revalidate(64 << 20).with_environment(environment))
        .layer(Trace::new());
    meter.measure(put_at_once(&store, 2000)).await
}

pub(crate) async fn batch(kind: Kind) -> Cost {
    let (store, meter) = single(kind);
    meter.measure(put_through_batch(store)).await
}

pub(crate) async fn batch_in_route() -> Cost {
    let (database, meter) = single(Kind::Database);
    let bucket = meter.connect(&Server::new("files", Kind::Bucket, database.environment()));
    let route = Route::new(database).keys("files/**", bucket).unwrap().open().await.unwrap();
    meter.measure(put_through_batch(route)).await
}

async fn put_through_batch(store: Store) {
    let batch = Batch::group_commit().with_environment(store.environment().clone());
    put_at_once(&store.layer(batch), 1024).await;
}

/// Lets each of 64 tasks make ten calls.
async fn on_hot_key(call: impl AsyncFn(&Store)) -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let task = async |_| {
        for _ in 0..10 {
            call(&store).await;
        }
    };
    meter.measure(async { drop(join_all((0..64).map(task)).await) }).await
}

pub(crate) async fn hot_counter() -> Cost {
    on_hot_key(async |store| _ = store.increment("hot", 1).await.unwrap()).await
}

pub(crate) async fn hot_value() -> Cost {
    let add = |old: Option<u32>| Change::Put(old.unwrap_or(0) + 1);
    on_hot_key(async |store| _ = store.update_json("hot", add).await.unwrap()).await
}

pub(crate) async fn appends() -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let writer = Log::create(&store, "events").await.unwrap().writer();
    let appends = (0..1000).map(|_| writer.append(Message::new(VALUE)).into_future());
    meter.measure(async { drop(try_join_all(appends).await.unwrap()) }).await
}

pub(crate) async fn slow_reader() -> Cost {
    const MIB: usize = 1 << 20;
    let (store, meter) = single(Kind::Bucket);
    store.put("video", vec![0; 64 * MIB]).await.unwrap();
    let read = async {
        let object = store.get("video").await.unwrap().unwrap();
        let (mut chunks, mut bytes) = (object.body.into_stream(), 0);
        while let Some(chunk) = chunks.try_next().await.unwrap() {
            bytes += chunk.len();
            sleep(Duration::from_secs_f64(chunk.len() as f64 / MIB as f64)).await;
        }
        assert_eq!(bytes, 64 * MIB);
    };
    meter.measure(read).await
}

pub(crate) async fn list() -> Cost {
    let bucket = ServedBucket::start().await;
    let store = leasehold::open(&bucket.url("app")).await.unwrap();
    put_at_once(&bucket.values.namespace("app").unwrap(), 2500).await;
    // The first call of a handle also reads the records of the store.
    store.head("users/0000").await.unwrap();
    bucket.measure(async { assert_eq!(store.list("users/").await.unwrap().len(), 2500) }).await
}

pub(crate) async fn folders() -> Cost {
    let bucket = ServedBucket::start().await;
    let store = leasehold::open(&bucket.url("app")).await.unwrap();
    let values = (0..60_000).map(|number| (format!("app/{:03}/{}", number % 200, number / 200), ""));
    assert!(bucket.values.put_many(values).await.iter().all(Result::is_ok));
    store.head("users/0000").await.unwrap();
    let list = store.list("").all().delimiter('/').allow_empty_prefixes();
    bucket.measure(async { assert_eq!(list.await.unwrap().len(), 200) }).await
}

pub(crate) async fn put_on_mirror() -> Cost {
    let (mirror, meter) = mirror().await;
    let put = async |key| {
        mirror.store().put(key, VALUE).await.unwrap();
        mirror.store().flush().await.unwrap();
    };
    put("first").await;
    meter.measure(put("second")).await
}

/// Measures `work` with a new client of a tested server that hides nested keys.
async fn with_nested_check(work: impl AsyncFnOnce(Store)) -> Cost {
    let bucket = ServedBucket::hiding_nested_keys().await;
    let open = async || leasehold::open(&bucket.url("app")).await.unwrap();
    open().await.put("first", "").await.unwrap();
    assert!(open().await.put("first/below", "").await.is_err());
    bucket.measure(work(open().await)).await
}

pub(crate) async fn new_keys() -> Cost {
    with_nested_check(async |store| {
        for number in 0..100 {
            store.put(format!("users/{}/{number}", number / 10), VALUE).await.unwrap();
        }
    })
    .await
}

pub(crate) async fn restore_of_new_keys() -> Cost {
    let (source, repository) =
        (leasehold::open("mem:").await.unwrap(), leasehold::open("mem:").await.unwrap());
    let values = (0..500).map(|number| (format!("users/{}/{number}", number / 50), VALUE));
    assert!(source.put_many(values).await.iter().all(Result::is_ok));
    let repository = SnapshotRepository::new(repository).unwrap();
    let snapshot = repository.create(&source).await.unwrap();
    with_nested_check(async |store| drop(repository.restore(&snapshot, &store).await.unwrap())).await
}
