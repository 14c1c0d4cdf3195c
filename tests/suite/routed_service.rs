//! Restarts and kills the example `routed_service` on a bucket, while clients write and read.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    io,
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
    time::{sleep, timeout},
};

use crate::examples::example_path;

const SECRET: &str = "a-secret-for-this-test";
const PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(300);

/// Starts a process, and returns it with its address when it is ready.
async fn start(url: &str) -> (Child, String) {
    let mut command = Command::new(example_path("routed_service"));
    command.args([url, "127.0.0.1:0"]);
    command.env("AWS_ACCESS_KEY_ID", "key").env("AWS_SECRET_ACCESS_KEY", SECRET);
    command.env("AWS_EC2_METADATA_DISABLED", "true").env_remove("AWS_SESSION_TOKEN");
    let mut child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let line = BufReader::new(child.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
    let address = line.strip_prefix("listening on ").unwrap().to_owned();
    wait_for_readiness(&address, 200).await;
    (child, address)
}

/// Returns the status and the body of the response.
pub(crate) async fn request(address: &str, line: &str, body: &str) -> io::Result<(u16, String)> {
    let (mut connection, mut response) = (TcpStream::connect(address).await?, String::new());
    let headers = format!("Host: test\r\nConnection: close\r\nContent-Length: {}", body.len());
    connection.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).await?;
    connection.read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((head[9..12].parse().unwrap(), body.to_owned()))
}

async fn wait_for_readiness(address: &str, status: u16) {
    while request(address, "GET /ready", "").await.unwrap().0 != status {
        sleep(PAUSE).await;
    }
}

/// A client of one tenant, which checks that its last document is not lost.
struct Client {
    tenant: String,
    written: u64,
    failures: Vec<String>,
    random: fastrand::Rng,
}

impl Client {
    async fn write_and_read(&mut self, addresses: &RefCell<Vec<String>>) {
        let last = self.written.to_string();
        let stored = self.send(addresses, "GET", "").await;
        assert_eq!(
            stored,
            if self.written == 0 { (404, String::new()) } else { (200, last) },
            "{}",
            self.tenant
        );
        self.written += 1;
        assert_eq!(self.send(addresses, "PUT", &self.written.to_string()).await.0, 200);
    }

    /// Sends a request to random nodes until one handles it.
    async fn send(&mut self, addresses: &RefCell<Vec<String>>, method: &str, body: &str) -> (u16, String) {
        loop {
            let address = self.random.choice(addresses.borrow().iter()).unwrap().clone();
            match request(&address, &format!("{method} /{}/memo", self.tenant), body).await {
                Ok(response @ (200 | 404, _)) => return response,
                failure => self.failures.push(format!("{method} {} at {address}: {failure:?}", self.tenant)),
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

/// Starts a bucket, and returns it with the store of the service and its URL.
async fn bucket() -> (ServerHandle, Store, String) {
    let server = S3Server::new(Store::new(Memory::new()))
        .bucket("bucket")
        .credentials(Credentials::new("key", SECRET));
    let server = server.bind("127.0.0.1:0").await.unwrap();
    let bucket = S3::bucket("bucket").region("us-east-1").endpoint(server.url()).access_key("key", SECRET);
    let url = format!("s3://bucket?endpoint={}&region=us-east-1", server.url());
    (server, Store::new(bucket.await.unwrap()).namespace("documents").unwrap(), url)
}

/// Replaces each of three nodes, during which no request may fail. Then kills one.
async fn restart_and_kill() {
    let (_server, store, url) = bucket().await;
    let (mut children, addresses): (Vec<_>, Vec<_>) =
        join_all([(); 3].map(|()| start(&url))).await.into_iter().unzip();
    let (addresses, has_ended) = (&RefCell::new(addresses), Cell::new(false));
    let mut random = fastrand::Rng::with_seed(leasehold_testkit::effort::seed());
    let mut client = |tenant| Client { tenant, written: 0, failures: Vec::new(), random: random.fork() };
    let tenants =
        (0..5000).map(|number| format!("user-{number}")).map(|name| (ShardId::of(&name, 256), client(name)));
    let mut clients: BTreeMap<_, _> = tenants.collect();
    assert_eq!(clients.len(), 256);
    let use_each_shard = async |clients: &mut BTreeMap<_, Client>| {
        stream::iter(clients.values_mut()).for_each_concurrent(16, |it| it.write_and_read(addresses)).await;
    };
    let operate = async {
        wait_for_owners(&store, addresses).await;
        for child in &mut children {
            let terminate =
                Command::new("sh").arg("-c").arg(format!("kill {}", child.id().unwrap())).status();
            assert!(terminate.await.unwrap().success());
            // As a load balancer does, this sends requests until the node is no longer ready.
            let stopping = addresses.borrow()[0].clone();
            wait_for_readiness(&stopping, 503).await;
            addresses.borrow_mut().remove(0);
            assert!(child.wait().await.unwrap().success());
            assert_eq!(store.list("_cluster/members/nodes/").await.unwrap().len(), 2);
            let address;
            (*child, address) = start(&url).await;
            addresses.borrow_mut().push(address);
            wait_for_owners(&store, addresses).await;
        }
        has_ended.set(true);
    };
    let load = async {
        while !has_ended.get() {
            use_each_shard(&mut clients).await;
            sleep(PAUSE).await;
        }
    };
    tokio::join!(operate, load);
    assert_eq!(Vec::from_iter(clients.values().flat_map(|client| &client.failures)), [""; 0]);
    children[0].kill().await.unwrap();
    use_each_shard(&mut clients).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_and_kill_lose_no_document() {
    timeout(TIMEOUT, Box::pin(restart_and_kill())).await.unwrap();
}

#[tokio::test]
async fn removed_node_exits_with_an_error() {
    let (_server, store, url) = bucket().await;
    let (mut child, address) = start(&url).await;
    Members::observe(store).await.unwrap().remove(address).await.unwrap();
    assert_eq!(timeout(TIMEOUT, child.wait()).await.unwrap().unwrap().code(), Some(1));
}
