//! A small HTTP server for the status page and for health checks.

use std::{
    cell::Cell,
    collections::VecDeque,
    convert::Infallible,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{
    FutureExt, StreamExt,
    future::{AbortHandle, abortable},
    stream::FuturesUnordered,
};
use http_body_util::Full;
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use leasehold::Bytes;
use tokio::{
    net::TcpListener,
    time::{self, Instant},
};

const MAX_CONNECTIONS: usize = 128;
const MAX_HEADER_BYTES: usize = 32 << 10;
/// The time for which a connection keeps its place without a request. A burst sends them soon.
const MIN_IDLE_TIME: Duration = Duration::from_millis(500);
/// The pause after a connection could not be accepted, for example without free descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves connections until the future is dropped, which closes them.
///
/// A connection has one request, and is closed after `timeout`. Until its request has arrived, it
/// is also closed if a newer one needs its place after [`MIN_IDLE_TIME`].
pub(crate) async fn serve<F: Future<Output = Response<Full<Bytes>>>>(
    listener: TcpListener,
    timeout: Duration,
    respond: impl Fn(Request<Incoming>) -> F,
) -> Infallible {
    let mut http = http1::Builder::new();
    http.keep_alive(false).max_buf_size(MAX_HEADER_BYTES);
    let (respond, mut connections) = (&respond, FuturesUnordered::new());
    // The connections without a request, the oldest first.
    let mut idle = VecDeque::<(Weak<()>, AbortHandle, Instant)>::new();
    loop {
        idle.retain(|(is_idle, ..)| is_idle.strong_count() > 0);
        let is_full = connections.len() >= MAX_CONNECTIONS;
        let accept = async {
            if let Some((.., since)) = idle.front().filter(|_| is_full) {
                time::sleep_until(*since + MIN_IDLE_TIME).await;
            }
            listener.accept().await
        };
        let accepted = tokio::select! {
            biased;
            // The client notices a failed connection itself.
            Some(_) = connections.next() => continue,
            accepted = accept, if !is_full || !idle.is_empty() => accepted,
        };
        let Ok((stream, _)) = accepted else {
            time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if let Some((_, oldest, since)) = idle.iter().find(|(is_idle, ..)| is_idle.strong_count() > 0)
            && is_full
            && since.elapsed() >= MIN_IDLE_TIME
        {
            oldest.abort();
        }
        let token = Arc::new(());
        let (is_idle, token) = (Arc::downgrade(&token), Cell::new(Some(token)));
        let service = service_fn(move |request| {
            token.take();
            respond(request).map(Ok::<_, Infallible>)
        });
        let (connection, abort) = abortable(http.serve_connection(TokioIo::new(stream), service));
        connections.push(time::timeout(timeout, connection));
        idle.push_back((is_idle, abort, Instant::now()));
    }
}
