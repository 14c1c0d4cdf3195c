//! Tables of locks, and periodic jobs.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{TryStreamExt, future::join_all};
use leasehold_coordination::{Deadlock, Locks, Node, TokioClock, Wait, shards::ShardId};
use leasehold_core::{Error, ErrorKind, Key, Result, Store};
use tokio::time::sleep;

use crate::{
    cluster::{Bucket, Kind, SECOND},
    service::Service,
};

fn service() -> Service {
    Service::new(Kind::Leader, 1, Bucket::default())
}

async fn connect(store: Store) -> Locks {
    Locks::connect(store, Node::new("node").unwrap()).await.unwrap()
}

/// Returns names that share a record.
fn neighbours<const N: usize>() -> [String; N] {
    let mut names = (0..).map(|number: u32| number.to_string()).filter(|it| ShardId::of(it, 1024).get() == 0);
    [(); N].map(|()| names.next().unwrap())
}

#[tokio::test(start_paused = true)]
async fn names_leave_no_entry_and_exclude_only_themselves() {
    let (service, [first, second]) = (service(), neighbours());
    let (a, b) = (connect(service.store()).await, connect(service.store()).await);
    let held = a.table("t").all([&first, "jobs", "jobs/nightly", ".env"]).await.unwrap();
    assert!(b.table("t").shared(&first).try_now().await.unwrap().is_none());
    for (locks, name) in [(b.table("t"), &second), (b.table("u"), &first), (b.clone(), &first)] {
        locks.exclusive(name).try_now().await.unwrap().unwrap().release().await.unwrap();
    }
    assert_eq!(b.table("t").names().try_collect::<Vec<_>>().await.unwrap().len(), 4);
    assert_eq!((held[0].table(), held[0].name()), (Some("t"), &*first));
    let token = held[0].token();
    join_all(held.into_iter().map(async |lock| lock.release().await.unwrap())).await;
    assert!(b.table("t").observe(&first).await.unwrap().is_none());
    assert_eq!(b.names().try_collect::<Vec<_>>().await.unwrap(), [&*first]);
    assert!(b.table("t").exclusive(&first).await.unwrap().token() > token);
    for request in [b.table("a/b").exclusive("c"), b.exclusive(".tables/t/jobs")] {
        assert_eq!(request.await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test(start_paused = true)]
async fn fenced_value_of_a_plain_lock_needs_an_adoption() {
    let store = service().store();
    let locks = connect(store.clone()).await;
    locks.exclusive("a").await.unwrap().fenced(store.clone()).unwrap().put("k", "v").await.unwrap();
    let lock = locks.table("t").exclusive("a").await.unwrap();
    let fenced = lock.fenced(store).unwrap();
    assert_eq!(fenced.get("k").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(fenced.adopt("k").await.unwrap().unwrap(), "v");
}

#[tokio::test(start_paused = true)]
async fn deadlock_between_a_table_and_a_plain_lock_is_found() {
    let service = service();
    let (a, b) = (connect(service.store()).await.owner(), connect(service.store()).await.owner());
    let _held = (a.exclusive("p").await.unwrap(), b.table("t").exclusive("q").await.unwrap());
    let stored = async {
        sleep(2 * SECOND).await;
        let record = service.store().get("_locks/p").await.unwrap().unwrap().text().await.unwrap();
        assert!(
            record.contains(r#""waiting_in_table":"t/q""#) && !record.contains(r#""waiting":"#),
            "{record}"
        );
        // Release 0.2.0 drops the member when it writes the record.
        service
            .store()
            .put(Key::new("_locks/p").unwrap(), record.replace(r#","waiting_in_table":"t/q""#, ""))
            .await
            .unwrap();
        b.exclusive("p").await
    };
    let result = tokio::select! {
        result = a.table("t").exclusive("q") => result,
        result = stored => panic!("release 0.2.0 can be the one that waits for a plain lock: {result:?}"),
    };
    assert_eq!(Deadlock::of(&result.unwrap_err()).unwrap().cycle.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn dead_holders_are_removed_by_a_neighbour_or_a_cleanup() {
    let (service, [first, second]) = (service(), neighbours());
    let (store, network) = service.bucket.connect(&TokioClock::new());
    let _held = connect(store).await.table("t").all([&first, &second, "far"]).await.unwrap();
    let table = connect(service.store()).await.table("t");
    let _alive = table.exclusive("alive").await.unwrap();
    network.set_disconnected(true);
    table.exclusive(&first).await.unwrap().release().await.unwrap();
    let names = async || table.names().try_collect::<BTreeSet<_>>().await.unwrap();
    assert!(names().await.iter().eq(["alive", "far"]));
    service.store().put("_locks/.tables/damaged/000", "{").await.unwrap();
    assert_eq!(table.clean_tables().await.unwrap(), 1);
    assert!(names().await.iter().eq(["alive"]));
    table.break_lock("alive", Wait::Try).await.unwrap().unwrap();
    assert!(names().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn full_record_lets_requests_wait_and_holders_release() {
    let (service, names) = (service(), neighbours::<4>());
    let table = connect(service.store()).await.table("t");
    // Filling the record by requests would take seconds.
    let first = table.shared(&names[0]).await.unwrap();
    let key = Key::new("_locks/.tables/t/000").unwrap();
    let mut record: serde_json::Value = service.store().get_json(&key).await.unwrap().unwrap();
    let lock = record["state"]["locks"][&names[0]].clone();
    for (name, count) in [(&names[1], 1024), (&names[2], 1023)] {
        let mut other = lock.clone();
        other["holders"][0]["shared"] = false.into();
        other["queue"] = vec![other["holders"][0].clone(); count - 1].into();
        record["state"]["locks"][name] = other;
    }
    service.store().put_json(&key, &record).await.unwrap();
    let error = table.exclusive(&names[3]).within(SECOND).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Throttled);
    let release = async {
        sleep(SECOND).await;
        first.release().await
    };
    tokio::try_join!(table.exclusive(&names[3]).into_future(), release).map(drop).unwrap();
    let session = lock["holders"][0]["session"].as_str().unwrap();
    service.store().put(&key, record.to_string().replace(session, "dead")).await.unwrap();
    assert!(table.exclusive(&names[3]).within(60 * SECOND).await.unwrap().is_some(), "dead claims make room");
}

#[tokio::test(start_paused = true)]
async fn job_runs_once_in_its_period_unless_it_fails() {
    const PERIOD: Duration = Duration::from_secs(100);
    let (service, succeed) = (service(), async || Ok::<_, Error>(()));
    let locks = connect(service.store()).await;
    let mut lock = locks.exclusive("job").await.unwrap();
    lock.once_per(PERIOD, async { Err::<(), _>(Error::conflict("no")) }).await.unwrap_err();
    for (seconds, runs) in [(0, true), (85, false), (10, true), (0, false)] {
        sleep(seconds * SECOND).await;
        assert_eq!(lock.once_per(PERIOD, succeed()).await.unwrap().is_some(), runs);
    }
    for mut other in [locks.shared("other").await.unwrap(), locks.table("t").exclusive("job").await.unwrap()]
    {
        assert_eq!(other.once_per(PERIOD, succeed()).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    sleep(PERIOD).await;
    let outlasts_its_lock = async {
        service.bucket.pause(20 * SECOND);
        std::future::pending::<Result<()>>().await
    };
    assert_eq!(lock.once_per(PERIOD, outlasts_its_lock).await.unwrap_err().kind(), ErrorKind::Fenced);
}
