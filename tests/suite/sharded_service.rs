//! Kills the hosts of the example `sharded_service` while clients write and shards move.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{
    path::Path,
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use leasehold::Store;
use leasehold_testkit::effort;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    process::{Child, Command},
    sync::Notify,
};

use crate::examples::example_path;

const HOSTS: [&str; 3] = ["a", "b", "c"];

/// Starts a host. Its data is in a directory with its name.
fn start(directory: &Path, cluster: &str, host: &str, coordinator: &str) -> Child {
    let data = format!("fs:{}", directory.join(host).display());
    let mut command = Command::new(example_path("sharded_service"));
    command.args([cluster, host, &data, coordinator]).stdout(Stdio::null());
    command.kill_on_drop(true).spawn().unwrap()
}

/// Sends a request to all hosts. Returns the result of the one that owns the shard.
async fn request(cluster: &Store, request: &str) -> Option<u64> {
    for host in HOSTS {
        let Ok(Some(address)) = cluster.get(format!("services/{host}")).await else { continue };
        let Ok(mut connection) = TcpStream::connect(address.text().await.unwrap()).await else { continue };
        let mut response = String::new();
        let sent = connection.write_all(format!("{request}\n").as_bytes()).await;
        let received = connection.read_to_string(&mut response).await;
        if let (Ok(()), Ok(_), Some(count)) = (sent, received, response.strip_prefix("ok ")) {
            return Some(count.trim_end().parse().unwrap());
        }
    }
    None
}

/// Increments a counter until `has_ended`. Each result must be greater than all earlier ones.
async fn count(cluster: &Store, key: &str, has_ended: &AtomicBool, counted: &Notify) -> u64 {
    let (mut last, mut attempts) = (0, 0);
    while !has_ended.load(Ordering::Relaxed) {
        // A request can be sent to several hosts. Only the owner applies it.
        attempts += HOSTS.len() as u64;
        match request(cluster, &format!("add {key}")).await {
            Some(count) => {
                assert!((last + 1..=attempts).contains(&count), "{key}: {count} after {last}");
                last = count;
                counted.notify_one();
            }
            None => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
    // All hosts are running, so the shard becomes available.
    loop {
        if let Some(count) = request(cluster, &format!("get {key}")).await {
            assert!((last..=attempts).contains(&count), "{key}: {count} after {last}");
            return last;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn kill_hosts_while_clients_count(url: &str, coordinator: &str) {
    let directory = tempfile::tempdir().unwrap();
    let cluster = leasehold::create(url).await.unwrap();
    let mut hosts = HOSTS.map(|host| start(directory.path(), url, host, coordinator));
    let (has_ended, counted) = (AtomicBool::new(false), Notify::new());
    let keys: Vec<_> = (0..8).map(|client| format!("client-{client}")).collect();
    let clients =
        futures_util::future::join_all(keys.iter().map(|key| count(&cluster, key, &has_ended, &counted)));
    let kill = async {
        // On a busy machine, the hosts can need longer for their start than a whole round takes.
        tokio::time::timeout(Duration::from_secs(120), counted.notified())
            .await
            .expect("no host has counted");
        let mut random = fastrand::Rng::with_seed(effort::seed());
        for _ in effort::first(3, 0..5) {
            tokio::time::sleep(Duration::from_millis(random.u64(500..3_000))).await;
            let killed = random.usize(..HOSTS.len());
            hosts[killed].kill().await.unwrap();
            // Sometimes other hosts take over the shards before it returns.
            tokio::time::sleep(Duration::from_millis(random.u64(0..4_000))).await;
            hosts[killed] = start(directory.path(), url, HOSTS[killed], coordinator);
        }
        has_ended.store(true, Ordering::Relaxed);
    };
    let (counts, ()) = futures_util::future::join(clients, kill).await;
    println!("{coordinator}: {counts:?}");
}

#[tokio::test]
async fn killed_hosts_lose_no_write_with_leased_shards() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("fs:{}", directory.path().join("cluster").display());
    leasehold::create(&url).await.unwrap();
    kill_hosts_while_clients_count(&url, "lease").await;
}

#[tokio::test]
async fn killed_hosts_lose_no_write_with_a_leader() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("fs:{}", directory.path().join("cluster").display());
    leasehold::create(&url).await.unwrap();
    kill_hosts_while_clients_count(&url, "leader").await;
}

#[cfg(feature = "raft")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_hosts_lose_no_write_with_consensus() {
    let cluster = leasehold_testkit::raft::Cluster::start(3).await;
    let members = cluster.nodes.iter().map(|node| node.as_ref().unwrap().address().to_string());
    let url = format!("leasehold://{}", members.collect::<Vec<_>>().join(","));
    kill_hosts_while_clients_count(&url, "leader").await;
}
