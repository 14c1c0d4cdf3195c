//! Shows a document service on a bare bucket: any process accepts a request, and the owner of its
//! tenant handles it. Each tenant is one cell. It needs `axum`, and `hyper-util` with the features
//! `client-legacy`, `http1` and `tokio`.
//!
//! ```sh
//! cargo build -p leasehold --example routed_service --features s3
//! leasehold init fs:cluster                      # for several machines: s3://my-bucket
//! for port in 7001 7002 7003; do
//!   target/debug/examples/routed_service fs:cluster 127.0.0.1:$port &
//! done
//! curl -X PUT -d hello 127.0.0.1:7001/acme/memo
//! kill %1                                        # the others take its shards over
//! curl 127.0.0.1:7002/acme/memo                  # prints "hello"
//! ```

use std::{collections::BTreeMap, time::Duration};

use axum::{
    Extension, Router,
    body::{Body, to_bytes},
    extract::{Path, Request, State},
    http::StatusCode,
    middleware::{Next, from_fn_with_state},
    response::{ErrorResponse, Response},
    routing::get,
};
use hyper_util::{client::legacy as http, rt::TokioExecutor};
use leasehold::{
    Error, ErrorKind, Result,
    coordination::{Cell, Node, membership::NodeMetadata, shards},
};
use shards::{Forwarded, LeaderCoordinator, LocalShard, Peer, ShardRouter};
use tokio::{net::TcpListener, signal::unix, sync::watch, time::sleep};

/// The time for which a load balancer, or another node, still sends requests after a change.
const OUTDATED_ROUTES: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(20);

type Documents = BTreeMap<String, String>;
type Names = Path<(String, String)>;
type Reply<T = Response> = Result<T, ErrorResponse>;
type Client = http::Client<http::connect::HttpConnector, Body>;
type App = (ShardRouter, Client);

async fn read(tenant: Extension<Cell<Documents>>, Path((_, id)): Names) -> Reply<String> {
    Ok(tenant.read(|it| it.get(&id).cloned()).await.map_err(failed)?.ok_or(StatusCode::NOT_FOUND)?)
}

async fn write(tenant: Extension<Cell<Documents>>, Path((_, id)): Names, text: String) -> Reply<()> {
    tenant.update(move |it| drop(it.insert(id.clone(), text.clone()))).await.map_err(failed)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, url, address] = &Vec::from_iter(std::env::args())[..] else {
        return Err("pass the URL of a store, and an address such as 127.0.0.1:7001".into());
    };
    let mut terminate = unix::signal(unix::SignalKind::terminate())?;
    // The namespace has the cluster, too. Otherwise another service would share its shards.
    let store = leasehold::open(url).await?.namespace("documents")?;
    let for_clients = TcpListener::bind(address).await?;
    let address = for_clients.local_addr()?;
    let for_peers = TcpListener::bind((address.ip(), 0)).await?;
    let metadata = NodeMetadata::default().address(for_peers.local_addr()?.to_string());
    let join = LeaderCoordinator::join(store.clone(), Node::new(address.to_string())?, 256);
    let shards = join.metadata(metadata).remove_dead_nodes().await?;
    let router = ShardRouter::start(shards, store.namespace("tenants")?).await;

    let documents = Router::new().route("/{tenant}/{id}", get(read).put(write));
    let peers = documents.clone().route_layer(from_fn_with_state(router.clone(), accept_forwarded));
    tokio::spawn(axum::serve(for_peers, peers).into_future());

    let mut connector = http::connect::HttpConnector::new();
    connector.set_connect_timeout(Some(Duration::from_secs(2)));
    let state = (router.clone(), http::Client::builder(TokioExecutor::new()).build(connector));
    let (probed, (stop, is_stopping)) = (router.clone(), watch::channel(false));
    let ready = async move || match probed.status().is_ready() && !*is_stopping.borrow() {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    let clients = documents.route_layer(from_fn_with_state(state, route)).route("/ready", get(ready));
    println!("listening on {address}");

    // The requests of clients need the router, and the requests of peers need a response after it.
    let clients = axum::serve(for_clients, clients).with_graceful_shutdown(async move {
        terminate.recv().await;
        stop.send_replace(true);
        sleep(OUTDATED_ROUTES).await;
    });
    tokio::select! {
        served = clients => served?,
        () = router.stopped() => return Err("this node was removed or replaced; start it again".into()),
    }
    router.shutdown().await?;
    sleep(OUTDATED_ROUTES).await;
    Ok(())
}

/// Brings the request of a client to the owner of its tenant.
async fn route(State((router, client)): State<App>, path: Names, request: Request, next: Next) -> Reply {
    let (Path((tenant, _)), (head, body)) = (path, request.into_parts());
    let body = to_bytes(body, 1 << 20).await.map_err(|_| StatusCode::PAYLOAD_TOO_LARGE)?;
    let copy = || Request::from_parts(head.clone(), Body::from(body.clone()));
    let local = |shard| handle(shard, &tenant, copy(), next);
    router.call(&tenant, TIMEOUT, local, |owner| forward(&client, owner, copy())).await.map_err(failed)
}

async fn forward(client: &Client, owner: Peer, mut request: Request) -> Result<Forwarded<Response>> {
    let uri = format!("http://{}{}", owner.address().unwrap_or_default(), request.uri());
    *request.uri_mut() = uri.parse().map_err(|_| Error::invalid_input("the path cannot be forwarded"))?;
    match client.request(request).await {
        Ok(response) if response.status() == StatusCode::MISDIRECTED_REQUEST => Ok(Forwarded::NotOwner),
        Ok(response) => Ok(Forwarded::Response(response.map(Body::new))),
        Err(error) if error.is_connect() => Ok(Forwarded::ConnectFailed),
        Err(error) => Err(Error::new(ErrorKind::Unavailable, error.to_string()).indeterminate()),
    }
}

async fn accept_forwarded(router: State<ShardRouter>, path: Names, request: Request, next: Next) -> Reply {
    let Path((tenant, _)) = path;
    let shard = router.local(&tenant).map_err(failed)?.ok_or(StatusCode::MISDIRECTED_REQUEST)?;
    handle(shard, &tenant, request, next).await.map_err(failed)
}

async fn handle(shard: LocalShard, tenant: &str, mut request: Request, next: Next) -> Result<Response> {
    request.extensions_mut().insert(shard.cell::<Documents>(tenant)?);
    Ok(next.run(request).await)
}

/// Responds with 503 only if nothing has changed, and the client can repeat the request.
fn failed(error: Error) -> ErrorResponse {
    let status = match error.kind() {
        _ if error.is_indeterminate() => StatusCode::INTERNAL_SERVER_ERROR,
        kind if kind == ErrorKind::Fenced || error.is_retryable() => StatusCode::SERVICE_UNAVAILABLE,
        ErrorKind::InvalidInput => StatusCode::BAD_REQUEST,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    eprintln!("{error}");
    (status, error.kind().name()).into()
}
