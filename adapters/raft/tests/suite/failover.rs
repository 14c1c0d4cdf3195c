//! Members fail while clients write.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use futures_util::{StreamExt, stream};
use leasehold_conformance::AdvancedClock;
use leasehold_conformance::Effort;
use leasehold_core::{Capability, ErrorKind, Store};
use leasehold_fault_proxy::{Cut, ReservedPort, TcpRelay};
use leasehold_grpc::{Calls, Request};
use leasehold_raft::{Node, ReadConsistency};
use leasehold_remote::{Remote, Routing};
use leasehold_testkit::raft::Cluster;
use tokio::{
    io::{self, AsyncReadExt},
    net::{TcpListener, TcpStream},
};

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_without_the_leader() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    cluster.store(other).put("a", "1").await.unwrap();
    cluster.kill(leader);
    cluster.store(other).put("b", "2").await.unwrap();
    let last = (leader + 2) % 3;
    assert_eq!(cluster.store(last).get("b").await.unwrap().unwrap().text().await.unwrap(), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn group_continues_after_all_members_were_stopped() {
    let mut cluster = Cluster::start(3).await;
    for number in 0..100 {
        cluster.store(number % 3).put(format!("key-{number}"), number.to_string()).await.unwrap();
    }
    for index in 0..3 {
        cluster.kill(index);
    }
    for index in 0..3 {
        cluster.restart(index).await;
    }
    assert_eq!(cluster.store(1).list("").all().await.unwrap().len(), 100);
}

/// The key of a cache or a snapshot could otherwise have the version of another value.
#[tokio::test(flavor = "multi_thread")]
async fn new_group_does_not_repeat_the_versions_of_another() {
    let mut versions = Vec::new();
    for _ in 0..2 {
        let cluster = Cluster::start(1).await;
        versions.push(cluster.store(0).put("key", "value").await.unwrap());
    }
    assert_ne!(versions[0], versions[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_was_away_receives_a_snapshot() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    cluster.store(other).put("old", "value").await.unwrap();
    cluster.kill(other);
    let store = cluster.store(leader);
    store.delete("old").await.unwrap();
    let put = async |number: u32| {
        store.put(format!("key-{}", number % 700), number.to_string()).await.unwrap();
    };
    stream::iter(0..1_500).for_each_concurrent(16, &put).await;
    cluster.restart(other).await;
    let keys = cluster.store(other).list("").all().await.unwrap();
    assert_eq!(keys.len(), 700);
    // The status follows a moment after the values.
    while cluster.node(other).status().snapshot == 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // It has the same versions, too.
    assert_eq!(keys, store.list("").all().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_continues_after_broken_connections() {
    let cluster = Cluster::start(1).await;
    let (store, value) = (cluster.store(0), |number: u8| vec![number; 1 << 20]);
    for number in 0..24 {
        store.put(format!("large/{number}"), value(number)).await.unwrap();
    }
    let put = async |_| drop(store.put("small", "v").await.unwrap());
    stream::iter(0..700).for_each(put).await;
    leasehold_testkit::raft::wait_until("there is a snapshot", || cluster.node(0).status().snapshot > 0)
        .await;

    // Each connection to the new member ends after a sixth of the snapshot.
    let (relay, port) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), ReservedPort::new().unwrap());
    let builder = Node::builder("far", cluster.path(1)).anonymous().observer().peer(cluster.address(0));
    let builder = builder.listen(port.address().to_string()).address(relay.local_addr().unwrap().to_string());
    let sent = &AtomicU64::new(0);
    let clients = stream::repeat(()).then(async |()| relay.accept().await.unwrap().0);
    let forward = clients.for_each_concurrent(None, async |mut client| {
        let Ok(mut server) = TcpStream::connect(port.address()).await else { return };
        let ((from_client, mut to_client), (mut from_server, mut to_server)) =
            (client.split(), server.split());
        let mut from_client = from_client.take(4 << 20);
        tokio::select! {
            _ = io::copy(&mut from_client, &mut to_server) => {}
            _ = io::copy(&mut from_server, &mut to_client) => {}
        }
        let bytes = (4 << 20) - from_client.limit();
        assert!(sent.fetch_add(bytes, Ordering::Relaxed) < 48 << 20, "the transfer does not continue");
    });
    let receive = async {
        let node = builder.start().await.unwrap();
        leasehold_testkit::raft::wait_until("it has arrived", || node.status().snapshot > 0).await;
        node
    };
    let node = tokio::select! { node = receive => node, () = forward => unreachable!() };
    println!("{sent:?} bytes were sent for 24 MiB");
    for number in 0..24 {
        let object = node.store_with(ReadConsistency::Local).get(format!("large/{number}")).await;
        assert!(object.unwrap().unwrap().bytes().await.unwrap() == value(number));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn read_after_a_write_returns_it_at_any_member() {
    let cluster = Cluster::start(3).await;
    for number in 0..Effort::from_environment().rounds(300) {
        let text = number.to_string();
        cluster.store(number % 3).put("key", text.clone()).await.unwrap();
        let object = cluster.store((number + 1) % 3).get("key").await.unwrap().unwrap();
        assert_eq!(object.text().await.unwrap(), text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn client_sends_its_writes_to_the_leader() {
    // The only voter remains the leader.
    let cluster = Cluster::start_with(1, 2, |builder| builder).await;
    let relays: Vec<_> = cluster.nodes.iter().flatten().map(|node| TcpRelay::start(node.address())).collect();
    let addresses = relays.iter().map(|relay| relay.address().to_string());
    // With this retry time, the client does not leave a member that responds slowly.
    let client = Remote::connect(addresses).routing(Routing::RoundRobin).retry_time(Duration::from_secs(7));
    let client = Store::new(client.await.unwrap());
    // The client asks one member after the other until it has found the leader.
    for _ in 0..3 {
        client.put("key", "value").await.unwrap();
    }
    // Only writes count. Idle connections to the observers carry heartbeats.
    for relay in &relays[1..] {
        relay.script("for the leader", [Cut::LoseRequest]);
    }
    for _ in 0..50 {
        client.put("key", "for the leader").await.unwrap();
    }
    assert_eq!(relays.iter().map(TcpRelay::cuts).sum::<usize>(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn client_uses_another_member_if_the_first_is_cut_off() {
    let (cluster, mut cut_off) = (Cluster::start(1).await, Cluster::start(3).await);
    cut_off.cut_off_first(Duration::from_millis(100)).await;
    let address = |cluster: &Cluster| cluster.nodes[0].as_ref().unwrap().address().to_string();
    let client = Remote::connect([address(&cut_off), address(&cluster)]);
    Store::new(client.await.unwrap()).put("key", "value").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn client_leaves_a_member_that_does_not_respond() {
    // Without a majority, a member of this group lets its clients wait for an hour.
    let mut cluster = Cluster::start(3).await;
    cluster.cut_off_first(Duration::from_secs(3_600)).await;
    let cut_off = cluster.address(0);
    let other = Cluster::start(1).await;
    let connect = Remote::connect([cut_off, other.nodes[0].as_ref().unwrap().address().to_string()]);
    let calls = async { Store::new(connect.await?).put("key", "value").await };
    tokio::time::timeout(Duration::from_secs(60), calls).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_of_another_runtime_can_end() {
    let cluster = Cluster::start(3).await;
    let store = cluster.store((cluster.leader().await + 1) % 3);
    // The first call to the leader.
    let first = store.clone();
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(first.put("a", "1").into_future()).unwrap();
    };
    tokio::task::spawn_blocking(|| std::thread::spawn(run).join().unwrap()).await.unwrap();
    store.put("b", "2").await.unwrap();
}

/// Asks the leader to perform a command.
#[derive(Clone, PartialEq, prost::Message)]
struct UnknownCommand {
    #[prost(bytes = "vec", tag = "1")]
    command: Vec<u8>,
}

impl Request for UnknownCommand {
    const PATH: &'static str = "/leasehold.v1.Member/Write";
    type Response = Self;
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_command_does_not_stop_the_members() {
    let cluster = Cluster::start(1).await;
    // Before that, every command is refused.
    cluster.leader().await;
    let address = cluster.nodes[0].as_ref().unwrap().address();
    let channel =
        tonic::transport::Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy();
    // Only the first field, the time, which is 1.
    Calls::new(channel, 1 << 20).unary(UnknownCommand { command: vec![8, 1] }).await.unwrap();
    cluster.store(0).put("key", "value").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_is_cut_off_returns_its_own_values() {
    let mut cluster = Cluster::start(3).await;
    let store = cluster.nodes[0].as_ref().unwrap().store_with(ReadConsistency::ReadYourWrites);
    for number in 0..100 {
        store.put("key", number.to_string()).await.unwrap();
        assert_eq!(store.get("key").await.unwrap().unwrap().text().await.unwrap(), number.to_string());
    }
    cluster.kill(1);
    cluster.kill(2);
    let local = cluster.nodes[0].as_ref().unwrap().store_with(ReadConsistency::Local);
    assert!(!local.capabilities().supports(Capability::Linearizable));
    assert_eq!(local.get("key").await.unwrap().unwrap().text().await.unwrap(), "99");
}

#[tokio::test(flavor = "multi_thread")]
async fn write_after_a_long_pause_starts_a_new_session() {
    let clock = AdvancedClock::default();
    let directory = tempfile::tempdir().unwrap();
    let builder = Node::builder("a", directory.path())
        .listen("127.0.0.1:0")
        .anonymous()
        .environment(clock.environment());
    builder.create_group().await.unwrap();
    let node = builder.start().await.unwrap();
    let store = node.store();
    store.put("a", "1").await.unwrap();
    clock.advance_wall(Duration::from_secs(3600));
    // A new client ends the sessions that were not used.
    let client = Store::new(Remote::connect([node.address().to_string()]).await.unwrap());
    client.put("b", "1").await.unwrap();
    store.put("a", "2").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_is_replaced_by_a_new_one() {
    let cluster = Cluster::start(3).await;
    let address = cluster.nodes[0].as_ref().unwrap().address().to_string();
    let directory = tempfile::tempdir().unwrap();
    let builder = Node::builder("new", directory.path()).listen("127.0.0.1:0").anonymous().peer(&address);
    let new = builder.start().await.unwrap();
    let client = Node::builder("", "").listen(address).client().unwrap();
    client.replace("node-1", "new").await.unwrap();
    let members = client.status().await.unwrap().members;
    let voters: Vec<_> =
        members.iter().filter(|member| member.is_voter).map(|member| &*member.name).collect();
    assert_eq!((voters, members.len()), (vec!["new", "node-0", "node-2"], 3));
    new.store().put("key", "value").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_that_has_failed_can_be_removed_at_once() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let other = cluster.nodes[(leader + 1) % 3].as_ref().unwrap();
    let client = Node::builder("", "").listen(other.address().to_string()).client().unwrap();
    cluster.kill(leader);
    client.remove(format!("node-{leader}")).await.unwrap();
    assert_eq!(client.status().await.unwrap().members.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn running_leader_can_be_removed() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let address = cluster.nodes[leader].as_ref().unwrap().address().to_string();
    let client = Node::builder("", "").listen(address).client().unwrap();
    client.remove(format!("node-{leader}")).await.unwrap();
    let other = cluster.nodes[(leader + 1) % 3].as_ref().unwrap();
    other.store().put("key", "value").await.unwrap();
    // After a read, the member has applied all earlier entries.
    other.store().get("key").await.unwrap();
    assert_eq!(other.status().members.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_majority_does_not_know_the_members() {
    let mut cluster = Cluster::start(3).await;
    let address = cluster.nodes[0].as_ref().unwrap().address().to_string();
    let client = Node::builder("", "").listen(address).client().unwrap();
    assert_eq!(client.remove("other").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    cluster.cut_off_first(Duration::from_millis(100)).await;
    // A member with this name could have joined meanwhile.
    assert_eq!(client.remove("other").await.unwrap_err().kind(), ErrorKind::Unavailable);
}

/// Otherwise its clients would wait for their time limit before they ask another member.
#[tokio::test(flavor = "multi_thread")]
async fn stopping_member_ends_the_calls_that_wait() {
    let mut cluster = Cluster::start(3).await;
    cluster.cut_off_first(Duration::from_secs(3_600)).await;
    let (store, node) = (cluster.store(0), cluster.nodes[0].take().unwrap());
    let calls = async { tokio::join!(store.get("key"), store.put("key", "value"), node.stop()) };
    let (read, write, ()) = tokio::time::timeout(Duration::from_secs(60), calls).await.unwrap();
    assert_eq!([read.unwrap_err().kind(), write.unwrap_err().kind()], [ErrorKind::Unavailable; 2]);
}
