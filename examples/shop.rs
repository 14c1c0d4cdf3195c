//! Shows a shop on a bare bucket, with three uses of alarms: carts expire, each order reaches a
//! log, and points move between wallets. `routed_service` has the probes and the orderly stop.
//!
//! ```sh
//! cargo build -p leasehold --example shop --features log,s3 && leasehold init fs:cluster
//! for port in 7001 7002; do target/debug/examples/shop fs:cluster 127.0.0.1:$port & done
//! curl -d '{"add":"tea"}' 127.0.0.1:7001/acme/17
//! curl -d '"checkout"' 127.0.0.1:7002/acme/17
//! curl 127.0.0.1:7001/acme                       # prints {"acme/17":["tea"]}
//! curl -d '{"send":["bob",5]}' 127.0.0.1:7001/ada
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::{
    Router,
    body::{Body, Bytes, to_bytes},
    extract::Path,
    http::{Request, StatusCode},
    routing::post,
};
use hyper_util::{client::legacy as http, rt::TokioExecutor};
use leasehold::{
    Clock, Error, ErrorKind, Json, Result, SystemClock,
    coordination::{Cell, Node, membership::NodeMetadata, shards},
    log::{Log, Message, Writer},
};
use serde::{Deserialize, Serialize};
use shards::{Forwarded, LeaderCoordinator, LocalShard, Peer, ShardRouter};
use tokio::net::TcpListener;

const TIMEOUT: Duration = Duration::from_secs(20);
const CART_LIFETIME: Duration = Duration::from_secs(30 * 60);
const CREDIT: i64 = 100;
type Client = http::Client<http::connect::HttpConnector, Body>;

#[derive(Default, Serialize, Deserialize)]
struct Order {
    items: BTreeSet<String>,
    is_placed: bool,
    /// For a cart, its expiry. For a placed order, a past time until its event is in the log.
    due: Option<SystemTime>,
}

#[derive(Default, Serialize, Deserialize)]
struct Wallet {
    points: i64,
    sent: u64,
    /// The transfers that may not have arrived, by their numbers.
    outbox: BTreeMap<u64, (String, u32)>,
    /// The number of the last transfer from each sender.
    received: BTreeMap<String, u64>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Command {
    Add(String),
    Checkout,
    Send(String, u32),
    Receive { from: String, number: u64, points: u32 },
}

/// Runs a command on the owner of `key`.
async fn handle(shard: LocalShard, key: &str, command: Command) -> Result<()> {
    let order = shard.store().namespace("orders")?.cell::<Order>(key)?;
    let wallet = shard.store().namespace("wallets")?.cell::<Wallet>(key)?;
    let refusal = |message| Error::invalid_input(message);
    match command {
        Command::Add(item) => {
            let add = move |order: &mut Order| {
                order.items.insert(item.clone());
                order.due = Some(SystemClock.wall() + CART_LIFETIME);
                if order.is_placed { Err(refusal("the order is placed")) } else { Ok(()) }
            };
            order.try_update(add).await
        }
        Command::Checkout => {
            let place = |order: &mut Order| {
                if !order.is_placed {
                    (order.is_placed, order.due) = (true, Some(UNIX_EPOCH));
                }
            };
            order.update_existing(place).await?.ok_or_else(|| refusal("there is no such cart"))
        }
        Command::Send(to, points) => {
            // The alarm could never deliver to an invalid name.
            let to = leasehold::Key::from_name(to)?.to_string();
            let send = move |wallet: &mut Wallet| {
                (wallet.points, wallet.sent) = (wallet.points - i64::from(points), wallet.sent + 1);
                wallet.outbox.insert(wallet.sent, (to.clone(), points));
                if wallet.points < -CREDIT { Err(refusal("the wallet has too few points")) } else { Ok(()) }
            };
            wallet.try_update(send).await
        }
        Command::Receive { from, number, points } => {
            let receive = move |wallet: &mut Wallet| {
                let last = wallet.received.entry(from.clone()).or_default();
                if number > *last {
                    (*last, wallet.points) = (number, wallet.points + i64::from(points));
                }
            };
            wallet.update(receive).await
        }
    }
}

/// Erases an expired cart, or appends the event of an order at least once.
async fn expire_or_announce(events: Writer, order: Cell<Order>) -> Result<()> {
    let Some(items) = order.read(|it| it.is_placed.then(|| it.items.clone())).await? else {
        let has_expired = |it: &Order| !it.is_placed && it.due <= Some(SystemClock.wall());
        return order.erase_if(has_expired).await.map(drop);
    };
    events.append(Message::new(Json(items)).key(order.name().to_string())).await?;
    order.update(|order| order.due = None).await
}

/// Delivers the first transfer of a wallet. Its receiver ignores a second delivery.
async fn deliver(client: Client, shard: LocalShard, wallet: Cell<Wallet>) -> Result<()> {
    let first = wallet.read(|it| it.outbox.first_key_value().map(|(number, to)| (*number, to.clone())));
    let Some((number, (to, points))) = first.await? else { return Ok(()) };
    let command = Command::Receive { from: wallet.name().to_string(), number, points };
    let local = |shard| handle(shard, &to, command.clone());
    shard.call(&to, TIMEOUT, local, |owner| forward(&client, owner, &to, &command)).await?;
    wallet.update(move |wallet| drop(wallet.outbox.remove(&number))).await
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, url, address] = &Vec::from_iter(std::env::args())[..] else {
        return Err("pass the URL of a store, and an address such as 127.0.0.1:7001".into());
    };
    let store = leasehold::open(url).await?.namespace("shop")?;
    let for_clients = TcpListener::bind(address).await?;
    let address = for_clients.local_addr()?;
    let for_peers = TcpListener::bind((address.ip(), 0)).await?;
    let mut connector = http::connect::HttpConnector::new();
    connector.set_connect_timeout(Some(Duration::from_secs(2)));
    let client = http::Client::builder(TokioExecutor::new()).build(connector);
    let (events, sender) = (Log::create(&store, "orders").await?.writer(), client.clone());
    let metadata = NodeMetadata::default().address(for_peers.local_addr()?.to_string());
    let join = LeaderCoordinator::join(store.clone(), Node::new(address.to_string())?, 256);
    let has_mail = |wallet: &Wallet| wallet.outbox.first_key_value().map(|_| UNIX_EPOCH);
    let router = ShardRouter::start(join.metadata(metadata).remove_dead_nodes().await?, store.clone())
        .alarm("orders", |order: &Order| order.due, move |_, order| expire_or_announce(events.clone(), order))
        .alarm("wallets", has_mail, move |shard, wallet| deliver(sender.clone(), shard, wallet))
        .await;

    let (owner, entry) = (router.clone(), router.clone());
    let accept = async move |body: Bytes| {
        let (key, command): (String, _) = Json::from_bytes(&body).map_err(failed)?;
        let not_owner = (StatusCode::MISDIRECTED_REQUEST, String::new());
        handle(owner.local(&key).map_err(failed)?.ok_or(not_owner)?, &key, command).await.map_err(failed)
    };
    let route = async move |Path(key): Path<String>, body: Bytes| {
        let command = Json::from_bytes(&body).ok().filter(|it| !matches!(it, Command::Receive { .. }));
        let command = command.ok_or((StatusCode::BAD_REQUEST, "send add, checkout or send".into()))?;
        let local = |shard| handle(shard, &key, command.clone());
        let remote = |owner| forward(&client, owner, &key, &command);
        entry.call(&key, TIMEOUT, local, remote).await.map_err(failed)
    };
    let orders = store.namespace("orders")?;
    let list = async move |Path(tenant): Path<String>| {
        let all = Cell::<Order>::list(&orders, format!("{tenant}/")).await.map_err(failed)?.into_iter();
        let placed = all.filter(|(_, it)| it.is_placed).map(|(name, it)| (name.to_string(), it.items));
        Json(BTreeMap::from_iter(placed)).to_bytes().map_err(failed)
    };
    println!("listening on {address}");
    tokio::select! {
        served = axum::serve(for_peers, Router::new().route("/", post(accept))) => served?,
        served = axum::serve(for_clients, Router::new().route("/{*key}", post(route).get(list))) => served?,
        () = router.stopped() => return Err("this node was removed or replaced; start it again".into()),
        interrupt = tokio::signal::ctrl_c() => interrupt?,
    }
    Ok(router.shutdown().await?)
}

async fn forward(client: &Client, owner: Peer, key: &str, command: &Command) -> Result<Forwarded<()>> {
    let unknown = |problem: String| Error::new(ErrorKind::Unavailable, problem).indeterminate();
    let url = format!("http://{}/", owner.address().unwrap_or_default());
    let request = Request::post(url).body(Json((key, command)).to_bytes()?.into());
    let (head, body) = match client.request(request.map_err(|it| unknown(it.to_string()))?).await {
        Err(error) if error.is_connect() => return Ok(Forwarded::ConnectFailed),
        response => response.map_err(|error| unknown(error.to_string()))?.into_parts(),
    };
    let text = String::from_utf8_lossy(&to_bytes(Body::new(body), 1 << 16).await.unwrap_or_default()).into();
    match head.status {
        StatusCode::OK => Ok(Forwarded::Response(())),
        StatusCode::MISDIRECTED_REQUEST => Ok(Forwarded::NotOwner),
        StatusCode::BAD_REQUEST => Err(Error::invalid_input(text)),
        _ => Err(unknown(text)),
    }
}

fn failed(error: Error) -> (StatusCode, String) {
    let is_refused = error.kind() == ErrorKind::InvalidInput && !error.is_indeterminate();
    let status = if is_refused { StatusCode::BAD_REQUEST } else { StatusCode::INTERNAL_SERVER_ERROR };
    (status, error.message().into())
}
