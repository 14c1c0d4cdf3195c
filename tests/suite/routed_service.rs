//! Restarts and kills the example `routed_service` on a bucket, while clients count.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    process::Stdio,
    time::Duration,
};

use futures_util::{StreamExt, future::join_all, stream};
use leasehold::{
    Store,
    coordination::{
        membership::Members,
        shards::{ShardId, owners},
    },
    memory::Memory,
    s3::S3,
};
use leasehold_s3_server::{Credentials, S3Server, ServerHandle};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    process::{Child, Command},
    time::{Instant, sleep, timeout},
};

use crate::examples::example_path;

const SECRET: &str = "a-secret-for-this-test";
const PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(300);

/// Starts a process, and returns it with its address.
async fn start(url: &str, flags: &[&str]) -> (Child, String) {
    let mut command = Command::new(example_path("routed_service"));
    command.args([url, "127.0.0.1:0"]).args(flags);
    command.env("AWS_ACCESS_KEY_ID", "key").env("AWS_SECRET_ACCESS_KEY", SECRET);
    command.env("AWS_EC2_METADATA_DISABLED", "true").env_remove("AWS_SESSION_TOKEN");
    let mut child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let line = BufReader::new(child.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
    (child, line.strip_prefix("listening on ").unwrap().to_owned())
}

/// A client of one key, which checks that no count is lost or repeated.
struct Client {
    key: String,
    last: u64,
    /// The requests since the last success that may have been executed.
    unknown: u64,
    /// The responses without a count and their times, from nodes that were not asked to stop.
    failures: Vec<String>,
}

impl Client {
    /// Sends requests to random nodes until one succeeds.
    async fn count(&mut self, addresses: &RefCell<Vec<String>>) {
        loop {
            let address = fastrand::choice(addresses.borrow().iter()).unwrap().clone();
            let (mut response, start) = (String::new(), Instant::now());
            if let Ok(mut connection) = TcpStream::connect(&address).await {
                let _ = connection.write_all(format!("count {}\n", self.key).as_bytes()).await;
                let _ = connection.read_to_string(&mut response).await;
                if let Some(count) = response.strip_prefix("ok ") {
                    let count = count.trim_end().parse().unwrap();
                    let expected = self.last + 1..=self.last + 1 + self.unknown;
                    assert!(expected.contains(&count), "{}: {count} is not in {expected:?}", self.key);
                    // A request with an unknown outcome can still be executed.
                    (self.last, self.unknown) = (count, expected.end() - count);
                    return;
                }
                self.unknown += u64::from(response != "unavailable\n");
            }
            // A node that stops refuses a request which reaches it after the signal.
            if response != "unavailable\n" || addresses.borrow().contains(&address) {
                self.failures.push(format!(
                    "{} at {address} after {:?}: {response}",
                    self.key,
                    start.elapsed()
                ));
            }
            sleep(PAUSE).await;
        }
    }
}

/// Waits until each node owns shards.
async fn wait_for_owners(store: &Store, addresses: &RefCell<Vec<String>>) {
    loop {
        let assignments = owners(store).await.unwrap();
        if addresses.borrow().iter().all(|address| assignments.per_node().contains_key(&**address)) {
            return;
        }
        sleep(PAUSE).await;
    }
}

/// Starts a bucket, and returns it with its store and its URL.
async fn bucket() -> (ServerHandle, Store, String) {
    let server = S3Server::new(Store::new(Memory::new()))
        .bucket("bucket")
        .credentials(Credentials::new("key", SECRET));
    let server = server.bind("127.0.0.1:0").await.unwrap();
    let bucket = S3::bucket("bucket").region("us-east-1").endpoint(server.url()).access_key("key", SECRET);
    let url = format!("s3://bucket?endpoint={}&region=us-east-1", server.url());
    (server, Store::new(bucket.await.unwrap()), url)
}

/// Replaces each of three nodes, during which no request may fail. With `kills`, then kills one.
async fn restart(flags: &[&str], kills: bool) {
    let (_server, store, url) = bucket().await;
    let (mut children, addresses): (Vec<_>, Vec<_>) =
        join_all([(); 3].map(|()| start(&url, flags))).await.into_iter().unzip();
    let (addresses, has_ended) = (&RefCell::new(addresses), Cell::new(false));
    let client = |key| Client { key, last: 0, unknown: 0, failures: Vec::new() };
    let keys =
        (0..5000).map(|number| format!("user-{number}")).map(|key| (ShardId::of(&key, 256), client(key)));
    let mut clients: BTreeMap<_, _> = keys.collect();
    assert_eq!(clients.len(), 256);
    let count_in_each_shard = async |clients: &mut BTreeMap<_, Client>| {
        stream::iter(clients.values_mut()).for_each_concurrent(16, |client| client.count(addresses)).await;
    };
    let operate = async {
        wait_for_owners(&store, addresses).await;
        for child in &mut children {
            addresses.borrow_mut().remove(0);
            let terminate =
                Command::new("sh").arg("-c").arg(format!("kill {}", child.id().unwrap())).status();
            assert!(terminate.await.unwrap().success() && child.wait().await.unwrap().success());
            assert_eq!(store.list("_cluster/members/nodes/").await.unwrap().len(), 2);
            let address;
            (*child, address) = start(&url, flags).await;
            addresses.borrow_mut().push(address);
            wait_for_owners(&store, addresses).await;
        }
        has_ended.set(true);
    };
    let load = async {
        while !has_ended.get() {
            count_in_each_shard(&mut clients).await;
            sleep(PAUSE).await;
        }
    };
    tokio::join!(operate, load);
    assert_eq!(Vec::from_iter(clients.values().flat_map(|client| &client.failures)), [""; 0]);
    if kills {
        children[0].kill().await.unwrap();
    }
    count_in_each_shard(&mut clients).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_and_kill_lose_no_count() {
    timeout(TIMEOUT, Box::pin(restart(&[], true))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_with_leases_fails_no_request() {
    timeout(TIMEOUT, Box::pin(restart(&["--leases"], false))).await.unwrap();
}

#[tokio::test]
async fn removed_node_exits_with_an_error() {
    let (_server, store, url) = bucket().await;
    let (mut child, address) = start(&url, &[]).await;
    Members::observe(store).await.unwrap().remove(address).await.unwrap();
    assert_eq!(timeout(TIMEOUT, child.wait()).await.unwrap().unwrap().code(), Some(1));
}
