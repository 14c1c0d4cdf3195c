//! Compares a store on another host with the S3 adapter on Leasehold's own S3 endpoint.
//!
//! ```console
//! cargo bench --manifest-path benches/Cargo.toml --bench remote
//! ```
//!
//! Arguments select parts: `put` and `get`. The servers run in this process, so the CPU time is
//! that of client and server together. They have their own runtime, as in another process.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::sync::Arc;

use leasehold::{
    Store,
    memory::Memory,
    remote::{AccessToken, Remote, StoreServer},
    s3::S3,
};
use leasehold_benches::{Comparison, Metric, is_selected, on_tasks, print_summary, runtime};
use leasehold_s3_server::{Credentials, S3Server};
use tokio::{
    io::{self, AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::Mutex,
};

const VALUE: &[u8] = &[b'x'; 256];
const SECRET: &str = "secret";

fn main() {
    let (servers, clients) = (runtime().unwrap(), runtime().unwrap());
    let server = StoreServer::new(Store::new(Memory::new())).token(AccessToken::new(SECRET));
    let server = servers.block_on(server.bind("127.0.0.1:0")).unwrap();
    let endpoint = S3Server::new(Store::new(Memory::new())).credentials(Credentials::new("id", SECRET));
    let endpoint = servers.block_on(endpoint.bucket("bucket").bind("127.0.0.1:0")).unwrap();
    let (remote, bucket) = clients.block_on(async {
        let remote = Remote::connect([server.address().to_string()]).token(SECRET);
        let bucket =
            S3::bucket("bucket").region("us-east-1").endpoint(endpoint.url()).access_key("id", SECRET);
        let (remote, bucket) = (Store::new(remote.await.unwrap()), Store::new(bucket.await.unwrap()));
        remote.put("key", VALUE).await.unwrap();
        bucket.put("key", VALUE).await.unwrap();
        ([remote], [bucket])
    });
    let sockets: Vec<_> = (0..64).map(|_| connect_to_echo_server(&servers, &clients)).collect();
    let mut all_goals_met = true;
    for operation in ["put", "get"].into_iter().filter(|operation| is_selected(operation)) {
        let call = move |store: Store, task: usize| async move {
            match operation {
                "put" => drop(store.put(format!("key-{task}"), VALUE).await.unwrap()),
                _ => assert_eq!(store.get("key").await.unwrap().unwrap().bytes().await.unwrap(), VALUE),
            }
        };
        for tasks in [1, 4, 16, 64] {
            // The calls of a few tasks seldom share a system call; see decision 25.
            let max_cpu = if tasks < 16 { 1.0 } else { 0.5 };
            all_goals_met &= Comparison::new(format!("{operation} 256 bytes"), 6_400, tasks)
                .contender("remote", on_tasks(&clients, &remote, call))
                .contender("S3", on_tasks(&clients, &bucket, call))
                .contender("TCP without a protocol", on_tasks(&clients, &sockets, echo))
                .goal("S3", Metric::Rate, 1.0)
                .goal("S3", Metric::CpuTime, max_cpu)
                .run();
        }
    }
    print_summary(all_goals_met);
}

/// Returns a connection to a new server that returns all bytes.
fn connect_to_echo_server(servers: &Runtime, clients: &Runtime) -> Arc<Mutex<TcpStream>> {
    let listener = servers.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let client = clients.block_on(TcpStream::connect(listener.local_addr().unwrap())).unwrap();
    servers.spawn(async move {
        let (mut reader, mut writer) = listener.accept().await?.0.into_split();
        io::copy(&mut reader, &mut writer).await
    });
    Arc::new(Mutex::new(client))
}

/// Sends and receives a value. This is a lower bound for the cost of a call that is sent alone.
async fn echo(socket: Arc<Mutex<TcpStream>>, _: usize) {
    let mut socket = socket.lock().await;
    socket.write_all(VALUE).await.unwrap();
    // A full buffer would cause another system call.
    assert_eq!(socket.read(&mut [0; 2 * VALUE.len()]).await.unwrap(), VALUE.len());
}
