//! A service that counts things on several hosts, which share no storage.
//!
//! Each host has some of the shards, with their data in its own directory. Hosts are added and
//! removed while clients write, and the data moves between them.
//!
//! ```sh
//! cargo run -p leasehold --features remote,shard-data --example sharded_service
//!
//! # One host. Start others in other terminals, such as: /tmp/cluster b /tmp/b
//! leasehold init /tmp/cluster    # once
//! cargo run -p leasehold --features remote,shard-data --example sharded_service -- \
//!   /tmp/cluster a /tmp/a
//! # With the port that a host printed. Try the next host if another one has the shard.
//! echo add apples | nc localhost PORT
//! ```

use std::{
    collections::HashMap,
    future::{Future, pending},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use leasehold::{
    Change, Error, ErrorKind, Result, Store,
    coordination::{
        Node,
        shards::{LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent, ShardGuard, ShardId},
    },
    remote::StoreServer,
    shard_data::{ShardStores, locations},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::oneshot,
};

const SHARDS: u32 = 8;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    if let [cluster, name, directory, coordinator @ ..] = &arguments[..] {
        let (cluster, local) = (leasehold::open(cluster).await?, leasehold::create(directory).await?);
        let coordinator = coordinator.first().map_or("leader", String::as_str);
        return run_host(cluster, name, local, coordinator, pending::<()>()).await;
    }
    let cluster = leasehold::open("mem:").await?;
    let (stop_a, a) = start_host(&cluster, "a").await?;
    let _b = start_host(&cluster, "b").await?;
    let clients: Vec<_> = (0..4).map(|client| tokio::spawn(count(cluster.clone(), client))).collect();

    let _c = start_host(&cluster, "c").await?;
    while locations(&cluster).await?.iter().filter(|data| data.host == "c").count() < 2 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    println!("host c has taken over shards");
    drop(stop_a);
    a.await.expect("the host does not panic")?;
    println!("host a has no data any more");

    for client in clients {
        client.await.expect("the client does not panic")?;
    }
    println!("all writes are there");
    Ok(())
}

/// Starts a host in this process. It leaves the cluster when the sender is dropped.
async fn start_host(
    cluster: &Store,
    name: &'static str,
) -> Result<(oneshot::Sender<()>, tokio::task::JoinHandle<Result<()>>)> {
    let (cluster, local) = (cluster.clone(), leasehold::open("mem:").await?);
    let (sender, stop) = oneshot::channel();
    Ok((sender, tokio::spawn(async move { run_host(cluster, name, local, "leader", stop).await })))
}

/// Increments a counter 500 times, and checks that it has each value once.
async fn count(cluster: Store, client: u32) -> Result<()> {
    for expected in 1..=500 {
        let response = loop {
            match request(&cluster, &format!("add client-{client}")).await {
                Ok(response) => break response,
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        };
        assert_eq!(response, expected.to_string());
    }
    Ok(())
}

/// Sends a request to all hosts until one of them owns the shard.
async fn request(cluster: &Store, request: &str) -> Result<String> {
    for host in cluster.list("services/").await? {
        let Some(address) = cluster.get(host.key).await? else { continue };
        let Ok(mut connection) = TcpStream::connect(address.text().await?).await else { continue };
        let mut response = String::new();
        let sent = connection.write_all(format!("{request}\n").as_bytes()).await;
        if sent.is_ok()
            && connection.read_to_string(&mut response).await.is_ok()
            && let Some(response) = response.strip_prefix("ok ")
        {
            return Ok(response.trim_end().to_owned());
        }
    }
    Err(Error::new(ErrorKind::Unavailable, "no host serves the shard at the moment"))
}

/// The shards that this host serves.
struct Service {
    stores: ShardStores,
    guards: Mutex<HashMap<ShardId, Arc<ShardGuard>>>,
}

/// Runs a host until `stop` is ready. Then it leaves the cluster, and waits until the other hosts
/// have its data.
async fn run_host(
    cluster: Store,
    name: &str,
    local: Store,
    coordinator: &str,
    stop: impl Future,
) -> Result<()> {
    // The other hosts copy data from here.
    let server = StoreServer::new(local.clone()).anonymous().bind("127.0.0.1:0").await?;
    cluster.put(format!("stores/{name}"), server.address().to_string()).await?;
    let addresses = cluster.clone();
    let connect = move |host: String| {
        let addresses = addresses.clone();
        async move {
            let address = addresses.get(format!("stores/{host}")).await?;
            let address = address.ok_or_else(|| Error::invalid_input("the host has never started"))?;
            leasehold::open(&format!("leasehold://{}", address.text().await?)).await
        }
    };
    let stores = ShardStores::connect(cluster.clone(), name, local, connect)?;
    let service = Arc::new(Service { stores, guards: Mutex::default() });

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let address = listener.local_addr().expect("the socket is bound").to_string();
    println!("{name} listens on {address}");
    cluster.put(format!("services/{name}"), address).await?;
    let (store, node, ttl) = (cluster.clone(), Node::new(name)?, "2s".parse()?);
    let shards: Arc<dyn ShardCoordinator> = match coordinator {
        "lease" => Arc::new(LeaseCoordinator::join(store, node, SHARDS).ttl(ttl).await?),
        _ => Arc::new(LeaderCoordinator::join(store, node, SHARDS).ttl(ttl).await?),
    };
    tokio::select! {
        () = own_shards(&*shards, &service) => {}
        () = accept(listener, &service) => {}
        _ = stop => {}
    }
    cluster.delete(format!("services/{name}")).await?;
    shards.leave().await?;
    // Dropping the guards releases the shards.
    service.guards().clear();
    service.stores.wait_until_drained().await
}

/// Serves the shards that the coordinator assigns to this host.
async fn own_shards(shards: &dyn ShardCoordinator, service: &Arc<Service>) {
    while let Some(event) = shards.next_event().await {
        match event {
            ShardEvent::Assigned(guard) => {
                let (guard, service) = (Arc::new(guard), service.clone());
                service.guards().insert(guard.shard(), guard.clone());
                // Starts to copy the data to this host. If that fails, the next request tries
                // again. A task that starts after this host has left finds no guard.
                let guard = Arc::downgrade(&guard);
                tokio::spawn(async move { service.stores.open(&*guard.upgrade()?).await.ok() });
            }
            ShardEvent::Revoked(shard) => drop(service.guards().remove(&shard)),
            ShardEvent::Failed(error) => eprintln!("{error}"),
            _ => {}
        }
    }
}

async fn accept(listener: TcpListener, service: &Arc<Service>) {
    while let Ok((mut connection, _)) = listener.accept().await {
        let service = service.clone();
        tokio::spawn(async move {
            let (receiver, mut sender) = connection.split();
            let mut request = String::new();
            BufReader::new(receiver.take(1_000)).read_line(&mut request).await?;
            let response = match service.respond(request.trim_end()).await {
                Ok(count) => format!("ok {count}\n"),
                Err(error) => format!("error {error}\n"),
            };
            sender.write_all(response.as_bytes()).await
        });
    }
}

impl Service {
    fn guards(&self) -> MutexGuard<'_, HashMap<ShardId, Arc<ShardGuard>>> {
        self.guards.lock().expect("no thread panics while it holds the lock")
    }

    async fn respond(&self, request: &str) -> Result<u64> {
        let (command, key) = request.split_once(' ').unwrap_or((request, ""));
        let shard = ShardId::new(key.bytes().map(u32::from).sum::<u32>() % SHARDS);
        let guard = self.guards().get(&shard).cloned();
        let guard = guard.ok_or_else(|| Error::new(ErrorKind::Unavailable, "another host has this shard"))?;
        // This returns the same store each time, unless the data has become unavailable.
        let store = self.stores.open(&guard).await?;
        let count = match command {
            "add" => store.update_json(key, |count| Change::Put(count.unwrap_or(0) + 1)).await?,
            "get" => store.get_json(key).await?,
            _ => return Err(Error::invalid_input("use `add KEY` or `get KEY`")),
        };
        Ok(count.unwrap_or(0))
    }
}
