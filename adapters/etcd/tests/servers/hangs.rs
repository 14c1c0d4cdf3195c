//! Members that hang, and connections that are dropped without notice.

use std::{net::TcpListener, time::Duration};

use futures_util::future::{join_all, select_all};
use leasehold_coordination::{Leases, Node};
use leasehold_core::Store;
use leasehold_etcd::Etcd;
use leasehold_fault_proxy::TcpRelay;
use leasehold_testkit::{
    etcd::{Cluster, connect},
    relayed::Relayed,
};

/// Connects through a relay. `others` are the addresses of further members.
async fn start(others: &[String]) -> Option<Relayed<Cluster>> {
    let cluster = Cluster::start(1).await?;
    let direct = cluster.store().await;
    let relay = TcpRelay::start(cluster.address(0));
    let builder = Etcd::connect([&[relay.address().to_string()], others].concat());
    // Only the caller ends a call.
    let store = Store::new(connect(builder.timeout(Duration::from_secs(60))).await);
    Some(Relayed { relay, store, direct, server: cluster })
}

#[tokio::test]
async fn silent_connection_is_replaced() {
    let Some(relayed) = start(&[]).await else { return };
    relayed.check_silent_connection_is_replaced().await;
}

#[tokio::test]
async fn call_after_a_cancelled_one_avoids_a_hung_member() {
    // The kernel accepts connections, and nothing reads them.
    let hung = TcpListener::bind("127.0.0.1:0").unwrap();
    let Some(relayed) = start(&[hung.local_addr().unwrap().to_string()]).await else { return };
    relayed.check_silent_connection_is_replaced().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn leases_outlast_each_hung_member() {
    let Some(cluster) = Cluster::start(3).await else { return };
    cluster.store().await;
    // A leader remains until it hangs, so at least one of these is the leader.
    for hung in 0..3 {
        let orders = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
        let acquire = async |order: [usize; 3]| {
            let members = order.map(|member| cluster.address(member).to_string());
            let store = Store::new(connect(Etcd::connect(members)).await);
            let leases = Leases::connect(store, Node::new("holder").unwrap()).await.unwrap();
            leases.acquire(format!("lease-{hung}-{}-{}", order[0], order[1])).await.unwrap()
        };
        let leases = join_all(orders.map(acquire)).await;
        cluster.signal(hung, "STOP");
        let ended = select_all(leases.iter().map(|lease| Box::pin(lease.ended())));
        let ended = tokio::time::timeout(leases[0].ttl().get() * 3 / 2, ended).await;
        cluster.signal(hung, "CONT");
        if let Ok((reason, order, _)) = ended {
            panic!("member {hung} hangs, and the lease of {:?} has ended: {reason}", orders[order]);
        }
    }
}
