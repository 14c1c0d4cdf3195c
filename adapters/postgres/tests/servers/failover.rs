//! Servers that restart, and standbys that become the primary.

use std::sync::Arc;

use leasehold_core::{ErrorKind, Store};
use leasehold_postgres::Postgres;
use leasehold_testkit::postgres::Server;
use tokio::sync::Semaphore;

const WRITERS: usize = 8;
const RESTARTS: usize = 3;
/// The number of writes before each restart.
const WRITES: u32 = 200;

/// Writes until `stopped` is closed. Returns the acknowledged and the refused keys.
async fn write(store: Store, writer: usize, acknowledged: Arc<Semaphore>) -> [Vec<String>; 2] {
    let (mut written, mut refused) = (Vec::new(), Vec::new());
    for number in 0.. {
        if acknowledged.is_closed() {
            break;
        }
        let key = format!("{writer}/{number}");
        match store.put(key.as_str(), "1").if_absent().await {
            Ok(_) => {
                written.push(key);
                // A slow restart takes longer than the adapter tries to connect.
                while let Err(error) = store.increment("count", 1).await {
                    assert!(error.is_retryable(), "{error}");
                }
                acknowledged.add_permits(1);
            }
            Err(error) if !error.is_indeterminate() && error.is_retryable() => refused.push(key),
            Err(error) => panic!("{error}"),
        }
    }
    [written, refused]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_during_restarts_are_applied_once() {
    let Some(mut server) = Server::start(&[], &[]) else { return };
    let store = server.open("restarts").await;
    let acknowledged = Arc::new(Semaphore::new(0));
    let writers: Vec<_> =
        (0..WRITERS).map(|writer| tokio::spawn(write(store.clone(), writer, acknowledged.clone()))).collect();
    for _ in 0..RESTARTS {
        acknowledged.acquire_many(WRITES).await.unwrap().forget();
        server.restart();
    }
    acknowledged.acquire_many(WRITES).await.unwrap().forget();
    acknowledged.close();
    let mut count = 0;
    for writer in writers {
        let [written, refused] = writer.await.unwrap();
        for key in &written {
            assert!(store.head(key).await.unwrap().is_some(), "the acknowledged write of {key} is lost");
        }
        for key in &refused {
            assert!(store.head(key).await.unwrap().is_none(), "the refused write of {key} was applied");
        }
        count += written.len();
    }
    assert_eq!(store.increment("count", 0).await.unwrap() as usize, count);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_follows_the_primary() {
    let Some(primary) = Server::start(&[], &[]) else { return };
    let created = primary.open("followed").await;
    created.put("k", "1").await.unwrap();
    let standby = primary.start_standby();
    standby.wait_until_ready().await;
    let error = Postgres::open(standby.url("followed")).create(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("standby"), "{error}");

    let hosts = format!("127.0.0.1:{},127.0.0.1:{}", standby.port, primary.port);
    let store = Store::new(
        Postgres::open(format!("postgres://app@{hosts}/postgres?table=followed")).create(true).await.unwrap(),
    );
    store.put("k", "2").await.unwrap();
    standby.wait_until_replicated(&primary).await;
    drop(primary);
    standby.execute("SELECT pg_promote()").await;
    store.put("k", "3").await.unwrap();
    assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "3");
}
