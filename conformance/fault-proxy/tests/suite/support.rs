//! A minimal object server, and a client that never retries.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http::header::HOST;
use http::request::Parts;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// A request that has arrived completely.
#[derive(Debug, Clone)]
pub(crate) struct ReceivedRequest {
    pub(crate) head: Parts,
    pub(crate) body: Bytes,
}

#[derive(Default)]
struct ServerState {
    objects: Mutex<BTreeMap<String, Bytes>>,
    requests: Mutex<Vec<ReceivedRequest>>,
    connections: AtomicUsize,
}

/// A server that stores objects by path with `PUT`, and returns them with `GET` and `HEAD`.
pub(crate) struct ObjectServer {
    pub(crate) address: SocketAddr,
    state: Arc<ServerState>,
    task: JoinHandle<()>,
}

impl ObjectServer {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(ServerState::default());
        let server_state = Arc::clone(&state);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                server_state.connections.fetch_add(1, Ordering::Relaxed);
                let state = Arc::clone(&server_state);
                connections.spawn(async move {
                    let service = service_fn(move |request| respond(Arc::clone(&state), request));
                    let connection = hyper::server::conn::http1::Builder::new()
                        .serve_connection(TokioIo::new(stream), service);
                    let _ = connection.await;
                });
            }
        });
        Self { address, state, task }
    }

    pub(crate) fn requests(&self) -> Vec<ReceivedRequest> {
        self.state.requests.lock().clone()
    }

    /// Returns the bodies of all requests.
    pub(crate) fn bodies(&self) -> Vec<String> {
        self.requests().iter().map(|request| String::from_utf8_lossy(&request.body).into_owned()).collect()
    }

    pub(crate) fn object(&self, path: &str) -> Option<Bytes> {
        self.state.objects.lock().get(path).cloned()
    }

    pub(crate) fn set(&self, path: &str, body: impl Into<Bytes>) {
        self.state.objects.lock().insert(path.to_owned(), body.into());
    }

    /// Returns the number of connections that the server has accepted.
    pub(crate) fn connections(&self) -> usize {
        self.state.connections.load(Ordering::Relaxed)
    }
}

impl Drop for ObjectServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn respond(
    state: Arc<ServerState>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let (head, body) = request.into_parts();
    let request_body = body.collect().await?.to_bytes();
    let path = head.uri.path().to_owned();
    let mut response = Response::builder();
    let body = match head.method.as_str() {
        "PUT" => {
            state.objects.lock().insert(path, request_body.clone());
            response = response.header("etag", "\"tag\"");
            Bytes::new()
        }
        _ => match state.objects.lock().get(&path) {
            Some(object) => object.clone(),
            None => {
                response = response.status(StatusCode::NOT_FOUND);
                Bytes::new()
            }
        },
    };
    state.requests.lock().push(ReceivedRequest { head, body: request_body });
    Ok(response.body(Full::new(body)).unwrap())
}

/// A response, whose body may have failed.
#[derive(Debug)]
pub(crate) struct ClientResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Result<Bytes, hyper::Error>,
}

/// A client with one connection, which it reuses.
pub(crate) struct Client {
    address: SocketAddr,
    sender: SendRequest<Full<Bytes>>,
    connection: JoinHandle<()>,
}

impl Client {
    pub(crate) async fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        let connection = tokio::spawn(async move {
            let _ = connection.await;
        });
        Self { address, sender, connection }
    }

    pub(crate) async fn call(
        &mut self,
        method: &str,
        target: &str,
        body: impl Into<Bytes>,
    ) -> Result<ClientResponse, hyper::Error> {
        let request = Request::builder()
            .method(method)
            .uri(target)
            .header(HOST, self.address.to_string())
            .body(Full::new(body.into()))
            .unwrap();
        self.send(request).await
    }

    pub(crate) async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<ClientResponse, hyper::Error> {
        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = body.collect().await.map(|body| body.to_bytes());
        Ok(ClientResponse { status: head.status, headers: head.headers, body })
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // Closes the connection immediately, even during a request.
        self.connection.abort();
    }
}

/// Sends one request over a new connection.
pub(crate) async fn call(
    address: SocketAddr,
    method: &str,
    target: &str,
    body: impl Into<Bytes>,
) -> Result<ClientResponse, hyper::Error> {
    Client::connect(address).await.call(method, target, body).await
}
