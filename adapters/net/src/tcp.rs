//! Tries the addresses of a host in turn, so that a silent one does not hide the next.

use std::{
    io,
    net::SocketAddr,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use http::{Uri, uri::Scheme};
use hyper_util::rt::TokioIo;
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};

/// The time after which the next address of a host is tried, as in RFC 8305.
///
/// Waiting for a timeout would take longer than the renewal of a lease can wait.
pub const ADDRESS_HEAD_START: Duration = Duration::from_millis(250);

/// A connector for HTTP clients that returns the first connection to any address of a host.
///
/// The connector of `hyper-util` waits for a silent address, unless the next has another family.
#[derive(Clone, Copy, Debug)]
pub struct TcpConnector {
    /// The time limit for each address.
    pub timeout: Duration,
}

impl tower_service::Service<Uri> for TcpConnector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let connector = *self;
        Box::pin(async move {
            let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
            let default_port = if server.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 };
            let addresses = lookup_host((host, server.port_u16().unwrap_or(default_port))).await?;
            connector.connect(addresses.collect()).await.map(TokioIo::new)
        })
    }
}

impl TcpConnector {
    async fn connect(self, addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
        let attempt = |address| async move { timeout(self.timeout, TcpStream::connect(address)).await? };
        let attempts = alternate_families(addresses).into_iter().map(attempt).collect();
        let connected = first_success(attempts, ADDRESS_HEAD_START).await;
        connected.map_err(|mut errors| errors.pop().unwrap_or_else(|| io::ErrorKind::NotFound.into()))
    }
}

/// Starts the attempts in order, and returns the first success, or else all errors.
///
/// The next attempt starts after a failure, or after `head_start` beside those that have no result.
pub async fn first_success<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
    head_start: Duration,
) -> Result<T, Vec<E>> {
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut errors = Vec::new();
    loop {
        running.extend(waiting.next());
        match timeout(head_start, running.next()).await {
            Ok(Some(Ok(success))) => return Ok(success),
            Ok(Some(Err(error))) => errors.push(error),
            Ok(None) => return Err(errors),
            Err(_) => {}
        }
    }
}

/// Alternates between IPv6 and IPv4, because a network can drop all packets of one family.
fn alternate_families(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    for next in 1..addresses.len() {
        let is_ipv6 = addresses[next - 1].is_ipv6();
        let distance = addresses[next..].iter().position(|it| it.is_ipv6() != is_ipv6).unwrap_or(0);
        addresses[next..=next + distance].rotate_right(1);
    }
    addresses
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Each attempt takes some milliseconds, and then succeeds or fails with its position.
    #[tokio::test(start_paused = true)]
    async fn next_attempt_starts_after_head_start_or_failure() {
        for (attempts, expected, milliseconds) in [
            (&[(60_000, true), (10, true)][..], Ok(1), 260),
            (&[(10, false), (10, true)], Ok(1), 20),
            (&[(400, true), (400, true)], Ok(0), 400),
            (&[(400, false), (10, false)], Err(vec![1, 0]), 400),
        ] {
            let attempts = attempts.iter().enumerate().map(|(position, &(time, succeeds))| async move {
                sleep(Duration::from_millis(time)).await;
                if succeeds { Ok(position) } else { Err(position) }
            });
            let start = Instant::now();
            assert_eq!(first_success(attempts.collect(), ADDRESS_HEAD_START).await, expected);
            assert_eq!(start.elapsed().as_millis(), milliseconds);
        }
    }

    /// Linux does not respond to a connection while the queue of the listener is full.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn silent_address_does_not_hide_the_next() {
        let [silent, live] = [1, 8].map(|queue| {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            socket.listen(queue).unwrap()
        });
        let addresses = [&silent, &live].map(|listener| listener.local_addr().unwrap());
        let connector = TcpConnector { timeout: Duration::from_secs(3_600) };
        let mut queued: Vec<TcpStream> = Vec::new();
        while queued.last().is_none_or(|stream| stream.peer_addr().unwrap() != addresses[1]) {
            assert!(queued.len() < 100, "the queue has no limit");
            let connected = timeout(Duration::from_secs(10), connector.connect(addresses.to_vec())).await;
            queued.push(connected.expect("the second address is tried").unwrap());
        }
    }

    #[test]
    fn families_alternate_and_keep_their_order() {
        let parse = |text: &str| text.split_whitespace().map(|it| it.parse().unwrap()).collect::<Vec<_>>();
        assert_eq!(
            alternate_families(parse("[::1]:1 [::1]:2 [::1]:3 [::1]:4 127.0.0.1:5 127.0.0.1:6")),
            parse("[::1]:1 127.0.0.1:5 [::1]:2 127.0.0.1:6 [::1]:3 [::1]:4")
        );
    }
}
