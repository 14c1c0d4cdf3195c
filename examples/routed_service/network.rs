//! A protocol with one line for a request, and one for its response.
//!
//! A request is `count KEY`. The response is `ok COUNT`, `unavailable` if nothing was counted, or
//! `error MESSAGE` if the outcome is unknown.
//!
//! A node sends `forwarded KEY`, receives `ready`, and confirms with `go`. An owner that exits
//! resets the connections that it has not accepted. Without `ready`, their outcome is unknown.

use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::RwLock,
    time::{sleep, timeout},
};

pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const MAX_LINE_BYTES: u64 = 2048;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// The time for which clients and other nodes can still send requests to a node that has stopped.
const OUTDATED_ROUTES: Duration = Duration::from_secs(3);

pub(crate) struct Request {
    pub(crate) key: String,
    pub(crate) is_forwarded: bool,
}

pub(crate) struct Listener {
    socket: TcpListener,
    address: String,
    /// Whether requests of clients are accepted. Each running one has a read guard.
    accepts_clients: RwLock<bool>,
}

impl Listener {
    pub(crate) async fn bind(address: &str) -> Result<Self> {
        let socket = TcpListener::bind(address).await?;
        Ok(Self { address: socket.local_addr()?.to_string(), socket, accepts_clients: RwLock::new(true) })
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Refuses further requests of clients, and waits for the running ones.
    pub(crate) async fn drain_clients(&self) {
        *self.accepts_clients.write().await = false;
    }

    /// Accepts requests until shortly after `stop` has completed, and then waits for the running
    /// ones.
    pub(crate) async fn serve_until<T, F>(
        &self,
        stop: impl Future<Output = T>,
        count: impl Fn(Request) -> F,
    ) -> T
    where
        F: Future<Output = Result<Option<i64>>>,
    {
        println!("listening on {}", self.address);
        // A closed socket resets its waiting connections, and their outcome would be unknown.
        let stop = stop.then(async |stopped| sleep(OUTDATED_ROUTES).map(|()| stopped).await);
        let (mut stop, mut running) = (Box::pin(stop), FuturesUnordered::new());
        let stopped = loop {
            tokio::select! {
                stopped = &mut stop => break stopped,
                accepted = self.socket.accept() => match accepted {
                    Ok((stream, _)) => running.push(timeout(REQUEST_TIMEOUT, self.respond(stream, &count))),
                    Err(error) => eprintln!("{error}"),
                },
                Some(_) = running.next() => {}
            }
        };
        running.count().await;
        stopped
    }

    async fn respond<F>(&self, mut connection: TcpStream, count: &impl Fn(Request) -> F) -> Result<()>
    where
        F: Future<Output = Result<Option<i64>>>,
    {
        let result = match read_line(&mut connection).await?.split_once(' ') {
            Some(("forwarded", key)) => {
                connection.write_all(b"ready\n").await?;
                read_line(&mut connection).await?;
                count(Request { key: key.into(), is_forwarded: true }).await
            }
            Some(("count", key)) => match self.accepts_clients.try_read() {
                Ok(accepts) if *accepts => count(Request { key: key.into(), is_forwarded: false }).await,
                _ => Ok(None),
            },
            _ => Err("send: count KEY".into()),
        };
        let response = match result {
            Ok(Some(count)) => format!("ok {count}\n"),
            Ok(None) => "unavailable\n".into(),
            Err(error) => format!("error {error}\n"),
        };
        Ok(connection.write_all(response.as_bytes()).await?)
    }
}

/// Sends a request to another node. Returns `None` if it was certainly not executed.
pub(crate) async fn forward(address: Option<&str>, key: &str) -> Result<Option<i64>> {
    let connect = TcpStream::connect(address.ok_or("the owner has no address")?);
    let Ok(Ok(mut connection)) = timeout(CONNECT_TIMEOUT, connect).await else { return Ok(None) };
    let sent = connection.write_all(format!("forwarded {key}\n").as_bytes()).await;
    if sent.is_err() || read_line(&mut connection).await.is_err() {
        return Ok(None);
    }
    connection.write_all(b"go\n").await?;
    let response = read_line(&mut connection).await?;
    match response.split_once(' ') {
        Some(("ok", count)) => Ok(Some(count.parse()?)),
        None if response == "unavailable" => Ok(None),
        _ => Err(response.trim_start_matches("error ").into()),
    }
}

async fn read_line(connection: &mut TcpStream) -> Result<String> {
    let mut line = String::new();
    BufReader::new(connection.take(MAX_LINE_BYTES)).read_line(&mut line).await?;
    Ok(line.strip_suffix('\n').ok_or("the line is incomplete")?.trim_end().to_owned())
}

/// Returns a future that completes at the signal TERM.
#[cfg(unix)]
pub(crate) fn terminated() -> Result<impl Future<Output = ()>> {
    let mut signal = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    Ok(async move { signal.recv().await.unwrap_or_default() })
}

/// Returns a future that completes at Ctrl-C.
#[cfg(not(unix))]
pub(crate) fn terminated() -> Result<impl Future<Output = ()>> {
    Ok(async { tokio::signal::ctrl_c().await.unwrap_or_default() })
}
