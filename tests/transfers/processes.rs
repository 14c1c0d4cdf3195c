//! Clients that are processes, on each kind of store.

use std::{path::Path, sync::Arc, time::Duration};

use leasehold::{Capability, Store, layers::Atomic, memory::Memory};
use leasehold_conformance::Effort;
use leasehold_s3_server::S3Server;
use leasehold_sqlite::Sqlite;
use leasehold_testkit::processes::{Lines, Process, role, send_line};
use tokio::sync::mpsc::unbounded_channel;

use crate::{
    bank::CLIENTS,
    client::{Client, with_layer},
    rounds::{AFTER_AN_INTENT, Clients, Rounds, Start},
};

/// Shorter than the default, because most rounds wait for it.
pub(crate) const ABORT_AFTER: Duration = Duration::from_millis(500);

struct Processes {
    url: String,
    starts: usize,
    running: Vec<Process>,
    lines: Lines,
    /// The number of killed processes whose end is not received yet.
    killed: usize,
}

impl Processes {
    fn start(&mut self, client: usize) -> Process {
        self.starts += 1;
        Process::start(&format!("{client} {} {}", self.starts, self.url), Path::new("."), client, &self.lines)
    }
}

impl Clients for Processes {
    fn send(&mut self, client: usize, command: &str) {
        self.running[client].send_line(command);
    }

    async fn restart(&mut self, client: usize) {
        let started = self.start(client);
        std::mem::replace(&mut self.running[client], started).kill();
        self.killed += 1;
    }

    async fn receive(&mut self) -> (usize, String) {
        loop {
            match self.lines.next() {
                (_, line) if line.is_empty() && self.killed > 0 => self.killed -= 1,
                report => return report,
            }
        }
    }
}

/// Runs the client that the parent of this process has chosen.
pub(crate) fn run_child() {
    let (role, _) = role();
    let [number, seed, url] = role.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{role}") };
    let (sender, commands) = unbounded_channel();
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|line| sender.send(line.unwrap())));
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let store = open(url).await;
        let (number, seed, layer) = (number.parse().unwrap(), seed.parse().unwrap(), layer_for(&store));
        let client =
            Client { number, store, layer, latency: Duration::ZERO, seed, report: Arc::new(send_line) };
        client.run(commands).await;
    });
}

async fn open(url: &str) -> Store {
    match url.strip_prefix("sqlite:") {
        // The tests of the workspace run without the feature for this URL.
        Some(path) => Store::new(Sqlite::open(path).create(true).durable(false).await.unwrap()),
        None => leasehold::create(url).await.unwrap(),
    }
}

fn layer_for(store: &Store) -> Option<Atomic> {
    let is_needed = !store.capabilities().supports(Capability::AtomicBatch);
    is_needed.then(|| Atomic::new().abort_after(ABORT_AFTER))
}

/// Runs the rounds. It blocks its thread, so servers need other threads.
async fn check(url: String) {
    let store = open(&url).await;
    let layer = layer_for(&store);
    // A stop after a request is also one before the next request, unless they are parallel.
    let moments = match (&layer, Effort::from_environment()) {
        (Some(_), Effort::Light) => vec![AFTER_AN_INTENT],
        (Some(_), _) => (1..32).step_by(2).collect(),
        (None, Effort::Light) => vec![3],
        (None, _) => vec![1, 3],
    };
    let mut processes = Processes { url, starts: 0, running: Vec::new(), lines: Lines::default(), killed: 0 };
    processes.running = (0..CLIENTS).map(|client| processes.start(client)).collect();
    Rounds::new(processes, with_layer(store, layer)).run(moments, Start::AfterTheStop).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sum_is_kept_in_a_directory() {
    let directory = tempfile::tempdir().unwrap();
    check(format!("fs:{}?durable=false", directory.path().display())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sum_is_kept_in_a_bucket() {
    let server = S3Server::new(Store::new(Memory::new())).anonymous().bucket("bucket");
    let server = server.bind("127.0.0.1:0").await.unwrap();
    check(format!("s3://bucket?endpoint={}&region=us-east-1&anonymous=true", server.url())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sum_is_kept_in_sqlite() {
    let directory = tempfile::tempdir().unwrap();
    check(format!("sqlite:{}/bank.db", directory.path().display())).await;
}

#[cfg(feature = "postgres")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sum_is_kept_in_postgres() {
    let Some(server) = leasehold_testkit::postgres::Server::shared() else { return };
    server.wait_until_ready().await;
    check(server.url("bank")).await;
}

#[cfg(feature = "etcd")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sum_is_kept_in_etcd() {
    let Some(cluster) = leasehold_testkit::etcd::Cluster::start(1).await else { return };
    // This waits until the server can write.
    cluster.store().await;
    check(format!("etcd://{}/bank", cluster.address(0))).await;
}

#[cfg(feature = "raft")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sum_is_kept_in_a_group() {
    let cluster = leasehold_testkit::raft::Cluster::start(3).await;
    check(format!("leasehold://{}", [0, 1, 2].map(|member| cluster.address(member)).join(","))).await;
}
