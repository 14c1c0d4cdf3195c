//! The public API, with sockets on loopback.

use std::{net::SocketAddr, time::Duration};

use leasehold_coordination::{
    Node, Ttl, Wait,
    membership::{LeaveReason, MemberState, Membership, MembershipView, NodeMetadata, Role},
};
use leasehold_core::ErrorKind;
use leasehold_testkit::callers::{FirstRuntime, Ticks, across_runtimes, outside_tokio};
use tokio::{net::UdpSocket, time::timeout};

use crate::{Cluster, Gossip, Join};

/// Much longer than any step takes, so a test that reaches it has found a fault.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a cluster with a key. Each test has its own, because the system reuses ports.
fn cluster(key: u8, seeds: &[&Gossip]) -> Cluster {
    Cluster::new(seeds.iter().map(|seed| seed.address())).key(&[key; 32]).timeout(TIMEOUT)
}

fn join(cluster: &Cluster, name: &str) -> Join {
    cluster.join(Node::new(name).unwrap()).ttl(Ttl::new(Duration::from_secs(1)).unwrap())
}

async fn wait_for(members: &dyn Membership, is_true: impl Fn(&MembershipView) -> bool) -> MembershipView {
    let mut view = members.list().await.unwrap();
    while !is_true(&view) {
        let changed = members.changed(view.generation, Wait::For(TIMEOUT)).await.unwrap();
        view = changed.unwrap_or_else(|| panic!("no change of {view:#?}"));
    }
    view
}

#[tokio::test]
async fn members_see_joins_changes_deaths_and_departures() {
    let a = join(&cluster(1, &[]), "a").await.unwrap();
    let cluster = cluster(1, &[&a]);
    let (b, c) = (join(&cluster, "b").await.unwrap(), join(&cluster, "c").await.unwrap());
    let metadata = NodeMetadata::default().address("b:80").zone("z").weight(2).capacity(9, 4).label("k", "v");
    b.set_role(Role::Observer).unwrap();
    b.set_metadata(&metadata).unwrap();
    let view = wait_for(&a, |view| view.members.len() == 3 && view.members[1].metadata == metadata).await;
    assert_eq!((&view.members[1].node, view.members[1].role), (b.node(), Role::Observer));
    assert_eq!(cluster.list().await.unwrap().members[1].metadata, metadata);

    drop(c);
    wait_for(&a, |view| view.members[2].state == MemberState::Dead).await;
    b.leave().await.unwrap();
    wait_for(&a, |view| view.members.len() == 2).await;
    assert_eq!((b.left().await, b.list().await.unwrap_err().kind()), (LeaveReason::Left, ErrorKind::Fenced));
}

#[tokio::test]
async fn changed_without_a_change_returns_none() {
    let alone = join(&cluster(2, &[]), "a").await.unwrap();
    let generation = alone.list().await.unwrap().generation;
    assert_eq!(alone.changed(generation, Wait::Try).await.unwrap(), None);
    assert!(alone.changed(generation + 1, Wait::Try).await.unwrap().is_some());
}

#[tokio::test]
async fn changed_that_is_dropped_at_each_tick_returns_the_change() {
    let seed = join(&cluster(8, &[]), "a").await.unwrap();
    let generation = seed.list().await.unwrap().generation;
    let ticks = Ticks::all().next().unwrap();
    let changed = ticks.until_ok(TIMEOUT, async || seed.changed(generation, Wait::Forever).await);
    let (view, _other) = tokio::join!(changed, join(&cluster(8, &[&seed]), "b").into_future());
    assert_eq!(view.unwrap().members.len(), 2);
}

#[test]
fn node_whose_runtime_has_ended_has_left() {
    let first = async || join(&cluster(9, &[]), "a").await.unwrap();
    across_runtimes(first, async |node, first_runtime| {
        if first_runtime == FirstRuntime::Idle {
            node.leave().await.unwrap();
        }
        assert_eq!(node.left().await, LeaveReason::Left);
        assert_eq!(node.list().await.unwrap_err().kind(), ErrorKind::Fenced);
    });
}

#[tokio::test]
async fn outside_of_tokio_a_member_works_and_a_join_is_refused() {
    let seed = join(&cluster(10, &[]), "a").await.unwrap();
    let cluster = cluster(10, &[&seed]);
    outside_tokio(async || {
        for error in [join(&cluster, "b").await.unwrap_err(), cluster.list().await.unwrap_err()] {
            assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("Tokio"), "{error}");
        }
        let generation = seed.list().await.unwrap().generation;
        assert_eq!(seed.changed(generation, Wait::For(Duration::from_millis(1))).await.unwrap(), None);
    });
}

#[tokio::test]
async fn node_that_joins_with_the_name_of_its_seed_replaces_it() {
    let first = join(&cluster(3, &[]), "a").await.unwrap();
    let second = join(&cluster(3, &[&first]), "a").await.unwrap();
    assert_eq!(timeout(TIMEOUT, first.left()).await.unwrap(), LeaveReason::Replaced);
    assert_eq!(&second.list().await.unwrap().members[0].node, second.node());
}

#[tokio::test]
async fn other_key_and_random_datagrams_change_nothing() {
    let seed = join(&cluster(4, &[]), "a").await.unwrap();
    let before = seed.list().await.unwrap();
    let (socket, mut random) = (UdpSocket::bind("127.0.0.1:0").await.unwrap(), fastrand::Rng::with_seed(0));
    for length in (0..3000).step_by(50) {
        let mut bytes = vec![0; length];
        random.fill(&mut bytes);
        socket.send_to(&[b"LHG\x01", &bytes[..]].concat(), seed.address()).await.unwrap();
        tokio::task::yield_now().await;
    }
    for stranger in [cluster(5, &[&seed]), Cluster::new([seed.address()])] {
        let error = join(&stranger.timeout(Duration::from_millis(200)), "b").await.unwrap_err();
        assert!(error.kind() == ErrorKind::Unavailable && error.message().contains("same key"), "{error}");
    }
    // The response shows that the seed has handled all earlier datagrams.
    assert_eq!(cluster(4, &[&seed]).list().await.unwrap().members, before.members);
    assert_eq!(seed.list().await.unwrap(), before);
}

#[tokio::test]
async fn unsafe_or_useless_settings_are_refused() {
    let all: SocketAddr = "0.0.0.0:0".parse().unwrap();
    let (open, keyed) = (Cluster::new([]), cluster(6, &[]));
    let large = NodeMetadata::default().zone("z".repeat(400));
    let short = Ttl::new(Duration::from_millis(500)).unwrap();
    let cases = [
        (join(&open, "a").listen(all), "has no key"),
        (join(&open, "a").advertise(all), "has no key"),
        (join(&open.clone().key(&[0; 32]), "a").listen(all), "has no key"),
        (join(&keyed, "a").listen(all), "advertise the address"),
        (join(&keyed, "a").metadata(large), "gossip allows 384"),
        (join(&keyed, "a").ttl(short), "1s or more"),
        (join(&Cluster::new(["127.0.0.1:0".parse().unwrap()]), "a"), "not the address of a node"),
    ];
    for (join, words) in cases {
        let error = join.await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains(words), "{error}");
    }
}

#[test]
fn seed_on_another_host_needs_a_key_and_a_reachable_address() {
    // Only the check runs, so nothing is sent to this address.
    let remote = Cluster::new(["192.0.2.1:7946".parse().unwrap()]);
    let error = |cluster: &Cluster, local: &str| cluster.check_seeds(local.parse().unwrap()).unwrap_err();
    assert!(error(&remote, "192.0.2.2:1").message().contains("has no key"));
    let remote = remote.key(&[7; 32]);
    assert!(error(&remote, "127.0.0.1:1").message().contains("listen on an address"));
    assert!(error(&remote, "[::]:1").message().contains("only IPv4"));
    assert!(remote.check_seeds("192.0.2.2:1".parse().unwrap()).is_ok());
}
