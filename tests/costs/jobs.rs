//! Workloads of timers, and other jobs over many values.

use std::time::Duration;

use futures_util::StreamExt;
use leasehold::{
    Layer, Stack,
    layers::Mirror,
    log::{Log, Message},
    maintenance::{self, Health},
    snapshots::SnapshotRepository,
};
use tokio::time::sleep;

use crate::{
    data::{mirror, put_at_once, single},
    served::ServedBucket,
    simulated::{Kind, Meter, Server},
    table::Cost,
};

const HOUR: Duration = Duration::from_secs(3600);

pub(crate) async fn snapshot() -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let repository = meter.connect(&Server::new("repository", Kind::Bucket, store.environment()));
    let repository = SnapshotRepository::new(repository).unwrap();
    put_at_once(&store, 2500).await;
    second_run(&meter, async || drop(repository.create(&store).await.unwrap())).await
}

pub(crate) async fn sync() -> Cost {
    let (mirror, meter) = mirror().await;
    put_at_once(mirror.store(), 2500).await;
    second_run(&meter, async || assert!(mirror.run().await.unwrap().compared >= 2500)).await
}

pub(crate) async fn first_sync() -> Cost {
    let (primary, meter) = single(Kind::Bucket);
    let replica = meter.connect(&Server::new("replica", Kind::Bucket, primary.environment()));
    put_at_once(&primary, 1000).await;
    let mirror = Mirror::new(primary).copy(replica).open().await.unwrap();
    sleep(HOUR).await;
    meter.measure(async { assert!(mirror.run().await.unwrap().copied >= 1000) }).await
}

/// Syncs after a program has overwritten all values without the mirror.
pub(crate) async fn sync_of_overwrites() -> Cost {
    let (primary, meter) = single(Kind::Bucket);
    let replica = meter.connect(&Server::new("replica", Kind::Bucket, primary.environment()));
    let mirror = Mirror::new(primary.clone()).copy(replica).open().await.unwrap();
    let sync = async |value: &'static str| {
        let values = (0..1000).map(|number| (format!("tenants/{}/users/{number}", number % 4), value));
        assert!(primary.put_many(values).await.iter().all(Result::is_ok));
        sleep(HOUR).await;
        meter.measure(async { assert!(mirror.run().await.unwrap().copied >= 1000) }).await
    };
    sync("old").await;
    sync("newer").await
}

/// Lists through a layer that must read the start of each value for its size.
pub(crate) async fn list_with_sizes(layer: impl Layer) -> Cost {
    let (store, meter) = single(Kind::Bucket);
    let store = store.layer(layer);
    put_at_once(&store, 1000).await;
    let entries = leasehold::adapter::list_with_sizes(store.adapter(), Default::default());
    meter.measure(async { assert_eq!(entries.count().await, 1000) }).await
}

/// Runs `job` after one hour and after two, and measures the second run.
async fn second_run(meter: &Meter, job: impl AsyncFn()) -> Cost {
    sleep(HOUR).await;
    job().await;
    sleep(HOUR).await;
    meter.measure(job()).await
}

pub(crate) async fn check() -> Cost {
    let (bucket, stack) = maintained_mirror().await;
    bucket
        .measure(async { assert_eq!(maintenance::check(&stack).await.unwrap().health(), Health::Good) })
        .await
}

pub(crate) async fn maintain() -> Cost {
    let (bucket, stack) = maintained_mirror().await;
    bucket.measure(run_maintenance(&stack)).await
}

async fn maintained_mirror() -> (ServedBucket, Stack) {
    let bucket = ServedBucket::start().await;
    let (primary, replica) = (bucket.url("primary"), bucket.url("replica"));
    let text = format!("store = {{ home = '{primary}', copies = ['{replica}'], read-timeout = '1h' }}");
    let stack = Stack::parse(&text).unwrap();
    let store = stack.create().await.unwrap().store;
    let values = (0..500).map(|number| (format!("users/{number:04}"), "value"));
    assert!(store.put_many(values).await.iter().all(Result::is_ok));
    let writer = Log::create(&store, "jobs").partitions(4).await.unwrap().writer();
    for partition in 0..4 {
        writer.append(Message::new("job")).partition(partition).await.unwrap();
    }
    writer.close().await;
    store.flush().await.unwrap();
    run_maintenance(&stack).await;
    (bucket, stack)
}

async fn run_maintenance(stack: &Stack) {
    assert!(maintenance::maintain(stack).await.unwrap().is_complete());
}
