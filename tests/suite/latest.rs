//! The latest handle of each stack that has caches, replicas or delayed writes.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{future::ready, time::Duration};

use leasehold::{
    Capability, ErrorKind, Store,
    coordination::{Leases, Locks, Node},
    layers::{Batch, Cache, Compress, FaultInjection, Geo, Mirror, Tiered},
    memory::Memory,
};
use leasehold_conformance::{Effort, Fixture, Options, Subject, run};
use leasehold_testkit::coordinators;

const HOUR: Duration = Duration::from_secs(3600);
const STACKS: [&str; 5] = ["cache", "write-behind", "failover", "geo", "all"];

fn memory() -> Store {
    Store::new(Memory::new())
}

/// Opens the stack `name` for a process that is near the replica.
async fn open(name: &str, [primary, replica]: [Store; 2]) -> Store {
    let cache = Cache::bounded_staleness(1 << 20, HOUR);
    let geo = Geo::at("us").region("eu", primary.clone()).region("us", replica.clone());
    match name {
        "cache" => primary.layer(cache),
        "write-behind" => primary.layer(Batch::write_behind().wait(HOUR)),
        "failover" => {
            Mirror::new(primary).copy(replica).failover_reads().open().await.unwrap().store().clone()
        }
        "geo" => geo.open().await.unwrap().store().clone(),
        _ => {
            let store = geo.open().await.unwrap().store().clone().layer(Batch::write_behind().wait(HOUR));
            store.layer(cache).layer(Compress::default())
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn latest_handle_keeps_the_contract_of_a_linearizable_store() {
    for (name, is_latest) in STACKS.into_iter().flat_map(|name| [(name, false), (name, true)]) {
        let subject = Subject::new(name, move || {
            let stores = [memory(), memory()];
            ready(Ok(Fixture::new(move || {
                let stores = stores.clone();
                async move {
                    let store = open(name, stores).await;
                    Ok(if is_latest { store.latest() } else { store })
                }
            })))
        });
        let filter = if is_latest { "C1" } else { "latest_" };
        let report = run(&subject, &Options::default().effort(Effort::Light).filter(filter)).await;
        assert!(report.passed() && report.counts().passed >= 2, "{report}");
    }
}

#[cfg(feature = "remote")]
#[tokio::test(flavor = "multi_thread")]
async fn latest_handle_passes_the_layers_of_a_server() {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use leasehold::{Middleware, remote::StoreServer};

    /// Splits batches into single calls, which a write-behind batch can delay.
    struct Splitting;
    impl Middleware for Splitting {}

    let (stores, mut servers) = ([memory(), memory()], Vec::new());
    for _ in 0..2 {
        let store = open("all", stores.clone()).await.layer(Splitting.into_layer());
        servers.push(StoreServer::new(store).anonymous().bind("127.0.0.1:0").await.unwrap());
    }
    let (urls, opened) =
        ([0, 1].map(|it| format!("leasehold://{}", servers[it].address())), AtomicUsize::new(0));
    let subject = Subject::shared_by("servers", move || {
        let url = urls[opened.fetch_add(1, Ordering::SeqCst) % 2].clone();
        async move { leasehold::open(&url).await }
    });
    let report = run(&subject, &Options::default().effort(Effort::Light).filter("latest_")).await;
    assert!(report.passed() && report.counts().passed == 2, "{report}");
}

#[tokio::test]
async fn latest_head_needs_no_cold_store() {
    let faults = FaultInjection::new();
    let tiers = Tiered::new(memory(), memory().layer(faults.clone())).min_idle(Duration::ZERO).min_bytes(1);
    let tiers = tiers.open().await.unwrap();
    tiers.store().put("k", vec![1; 5_000]).await.unwrap();
    assert_eq!(tiers.run().await.unwrap().moved, 1);
    faults.set_disconnected(true);
    let store = open("cache", [tiers.store().clone(), memory()]).await;
    assert_eq!(store.latest().head("k").await.unwrap().unwrap().size, 5_000);
}

#[tokio::test]
async fn coordinators_accept_only_the_latest_handle() {
    for name in STACKS {
        let store = open(name, [memory(), memory()]).await;
        let error = Locks::connect(store.clone(), Node::new("a").unwrap()).await.unwrap_err();
        assert!(error.message().contains("use `store.latest()`"), "{name}: {error}");
        coordinators::check(&store.latest()).await;
    }
}

#[tokio::test]
async fn latest_read_fails_while_the_primary_is_down() {
    for name in ["cache", "failover", "geo", "all"] {
        let faults = FaultInjection::new();
        let store = open(name, [memory().layer(faults.clone()), memory()]).await;
        store.put("k", "v").await.unwrap();
        store.flush().await.unwrap();
        store.get("k").await.unwrap();
        faults.set_disconnected(true);
        assert!(store.get("k").await.unwrap().is_some(), "{name}");
        let latest = store.latest();
        assert!(latest.head("k").await.is_err() && latest.get("k").await.is_err(), "{name}");
        assert!(latest.list("").await.is_err() && latest.get_many(["k"]).await[0].is_err(), "{name}");
    }
}

#[tokio::test]
async fn fenced_store_asks_for_the_latest_by_itself() {
    let stores = [memory(), memory()];
    let [first, second] = [open("all", stores.clone()).await, open("all", stores).await];
    for (store, expected) in [(&first, 1), (&second, 2), (&first, 3)] {
        let leases = Leases::connect(store.latest(), Node::new("a").unwrap()).await.unwrap();
        let lease = leases.acquire("job").await.unwrap();
        let cell = || lease.fenced(store.clone()).cell::<u32>("runs").unwrap();
        assert_eq!(cell().read(|runs| *runs).await.unwrap(), expected - 1);
        // Fenced stores of both handles share the cell.
        let of_latest = lease.fenced(store.latest()).cell::<u32>("runs").unwrap();
        of_latest.update(|runs| *runs += 1).await.unwrap();
        assert_eq!(cell().read(|runs| *runs).await.unwrap(), expected);
        store.get("runs").await.unwrap();
        lease.release().await.unwrap();
    }
}

#[tokio::test]
async fn remaining_refusals_name_their_layer() {
    let geo = Geo::at("eu").region("eu", memory()).region("us", memory()).write_anywhere("carts/**");
    let store = geo.unwrap().open().await.unwrap().store().clone();
    let locks = Locks::connect(store.latest(), Node::new("a").unwrap()).await;
    for error in [locks.unwrap_err(), store.latest().get("k").await.unwrap_err()] {
        assert!(error.message().contains("multi-primary keys") && error.message().contains("separate store"));
    }

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("s3://bucket?anonymous=true&region=r&endpoint=http://{}", silent.local_addr().unwrap());
    let bucket = leasehold::open(&url).await.unwrap();
    let error = Tiered::new(bucket.clone(), bucket).open().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::UniqueVersions));
    assert!(error.message().contains("a directory or a database as the hot store"), "{error}");
}
