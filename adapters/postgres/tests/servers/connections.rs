//! The number of connections that a store uses.

use std::{future::IntoFuture, thread, time::Duration};

use futures_util::future::{join_all, try_join_all};
use leasehold_conformance::AdvancedClock;
use leasehold_coordination::{Locks, Node};
use leasehold_core::Store;
use leasehold_fault_proxy::{Cut, Gate, TcpRelay, Until};
use leasehold_postgres::Postgres;
use leasehold_testkit::{
    callers::across_runtimes,
    postgres::{Server, open_when_ready},
};

/// Waits until the number of connections of the application `name` satisfies `condition`.
async fn wait_for_connections(server: &Server, name: &str, condition: impl Fn(usize) -> bool) {
    let wait = async {
        while !condition(processes(server, name).await.len()) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let result = tokio::time::timeout(Duration::from_secs(30), wait).await;
    assert!(result.is_ok(), "there are {} connections", processes(server, name).await.len());
}

/// Returns the ids of the server's processes for the application `name`.
async fn processes(server: &Server, name: &str) -> Vec<String> {
    server.execute(&format!("SELECT pid FROM pg_stat_activity WHERE application_name = '{name}'")).await
}

async fn burst(store: &Store) {
    try_join_all((0..50).map(|key| store.put(key.to_string(), "1").into_future())).await.unwrap();
}

/// Lets `count` puts wait for a locked table, so that each of them needs a connection.
async fn use_connections(server: &Server, store: &Store, name: &str, count: usize) {
    let other = server.connect().await.unwrap();
    other.batch_execute(&format!("BEGIN; LOCK {name}")).await.unwrap();
    let puts = try_join_all((0..count).map(|key| store.put(key.to_string(), "1").into_future()));
    let unlock = async {
        wait_for_connections(server, name, |open| open >= count).await;
        other.batch_execute("COMMIT").await.unwrap();
    };
    tokio::join!(puts, unlock).0.unwrap();
}

#[test]
fn runtimes_share_the_connections() {
    let Some(server) = Server::shared() else { return };
    let first = async || {
        let name = format!("shared_{}", fastrand::u32(..));
        let store = server.open(&format!("{name}&application_name={name}&max_connections=3")).await;
        use_connections(server, &store, &name, 3).await;
        (store, name)
    };
    across_runtimes(first, async |(store, name), _| {
        burst(&store).await;
        assert!(processes(server, &name).await.len() <= 3);
        let threads = [(); 3].map(|()| {
            let store = store.clone();
            thread::spawn(move || tokio::runtime::Runtime::new().unwrap().block_on(burst(&store)))
        });
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        assert!((1..=3).contains(&processes(server, &name).await.len()));
        drop(store);
        wait_for_connections(server, &name, |open| open == 0).await;
    });
}

#[tokio::test]
async fn idle_connections_close_without_a_further_call() {
    let Some(server) = Server::shared() else { return };
    server.open("idle").await;
    let clock = AdvancedClock::default();
    let open = Postgres::open(server.url("idle&application_name=idle"))
        .create(true)
        .environment(clock.environment());
    let store = Store::new(open.await.unwrap());
    use_connections(server, &store, "idle", 6).await;
    clock.advance(Duration::from_secs(10));
    wait_for_connections(server, "idle", |open| open == 1).await;
    // The closed ones have deleted the records of their writes.
    assert!(server.execute("SELECT FROM idle_operations").await.len() < 6);
}

/// The Python package has this shape: a runtime with workers, and the thread that renews leases.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_and_waiter_of_a_lock_settle_at_two_connections() {
    let Some(server) = Server::shared() else { return };
    let connect = async |name: &str, notify: bool| {
        let store = server.open(&format!("settling&application_name={name}&notify={notify}")).await;
        Locks::connect(store, Node::new(name).unwrap()).await.unwrap()
    };
    let (holder, waiter) = (connect("holder", false).await, connect("waiter", true).await);
    let _guard = holder.exclusive("lock").await.unwrap();
    let settle = async {
        wait_for_connections(server, "holder", |open| open <= 2).await;
        wait_for_connections(server, "waiter", |open| open <= 3).await;
    };
    tokio::select! {
        result = waiter.exclusive("lock").into_future() => panic!("the lock is held: {:?}", result.err()),
        () = settle => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_behind_ten_holders_keeps_two_connections() {
    let Some(server) = Server::shared() else { return };
    let connect = async |name: &str, application: &str| {
        let store = server.open(&format!("ten&application_name={application}&max_connections=10")).await;
        Locks::connect(store, Node::new(name).unwrap()).await.unwrap()
    };
    let mut held = Vec::new();
    for number in 0..10 {
        let locks = connect(&format!("holder-{number}"), "ten_holders").await;
        held.push((locks.semaphore("pool", 10).await.unwrap(), locks));
    }
    let waiter = connect("waiter", "ten_waiter").await;
    let measure = async {
        tokio::time::sleep(Duration::from_secs(15)).await;
        processes(server, "ten_waiter").await.len()
    };
    tokio::select! {
        result = waiter.semaphore("pool", 10).into_future() => panic!("no permit is free: {result:?}"),
        open = measure => assert!(open <= 2, "{open} connections"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn forty_holders_that_start_together_fit_into_a_default_server() {
    let Some(server) = Server::start(&["-A", "trust"], &["-c", "max_connections=100"]) else { return };
    server.open("forty").await;
    let hold = async |number: usize| {
        let store = Store::new(
            Postgres::open(server.url("forty&application_name=forty")).create(true).await.unwrap(),
        );
        let locks = Locks::connect(store, Node::new(format!("node-{number}")).unwrap()).await.unwrap();
        (locks.exclusive(format!("lock-{number}")).await.unwrap(), locks)
    };
    let _holders = join_all((0..40).map(hold)).await;
    tokio::time::sleep(Duration::from_secs(15)).await;
    let open = processes(&server, "forty").await.len();
    println!("{open} connections");
    assert!(open <= 80);
}

#[tokio::test]
async fn calls_use_the_open_connections_if_the_server_refuses_more() {
    let Some(server) = Server::shared() else { return };
    server.open("refused").await;
    server
        .execute("CREATE ROLE one LOGIN CONNECTION LIMIT 1; GRANT ALL ON refused, refused_operations TO one")
        .await;
    burst(&open_when_ready(&server.url("refused").replace("app@", "one@")).await).await;
}

#[tokio::test]
async fn connection_attempt_that_hangs_blocks_no_other_call() {
    let Some(server) = Server::shared() else { return };
    let relay = TcpRelay::start(([127, 0, 0, 1], server.port).into());
    let url = server.url_through(relay.address().port(), "hung_attempt&connect_timeout=600&timeout=600");
    let store = open_when_ready(&url).await;
    // The first call keeps the only connection, and the second one never completes its login.
    let gate = Gate::new();
    for text in ["first", "application_name"] {
        relay.script(text, [Cut::LoseResponse(Until::Gate(gate.clone()))]);
    }
    let third = async {
        gate.arrived(2).await;
        tokio::time::timeout(Duration::from_secs(60), store.get("third")).await.unwrap().unwrap();
    };
    tokio::select! {
        _ = join_all(["first", "second"].map(|key| store.get(key).into_future())) => panic!("no call hangs"),
        () = third => {}
    }
}

#[tokio::test]
async fn slow_cancelled_call_closes_the_idle_connections() {
    let Some(server) = Server::shared() else { return };
    server.open("silent").await;
    let (relay, clock) = (TcpRelay::start(([127, 0, 0, 1], server.port).into()), AdvancedClock::default());
    let url = server.url_through(relay.address().port(), "silent&application_name=silent");
    let store = Store::new(Postgres::open(url).create(true).environment(clock.environment()).await.unwrap());
    use_connections(server, &store, "silent", 4).await;
    let old = processes(server, "silent").await;

    let gate = Gate::new();
    relay.script("lost", [Cut::LoseResponse(Until::Gate(gate.clone()))]);
    let limit = async {
        gate.arrived(1).await;
        clock.advance(Duration::from_secs(1));
    };
    tokio::select! {
        _ = store.get("lost").into_future() => panic!("the response is lost"),
        () = limit => {}
    }
    store.get("next").await.unwrap();
    assert!(processes(server, "silent").await.iter().any(|id| !old.contains(id)), "no new connection");
}
