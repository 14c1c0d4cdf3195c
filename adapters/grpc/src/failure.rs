//! [`ConnectionFailure`]: whether a call was sent that has no response.

use std::{error::Error as _, io};

use leasehold_core::{Error, ErrorKind};
use tonic::{ConnectError, Status, transport};

/// The failure of a call to which the server has not responded.
#[derive(Clone, Debug)]
pub enum ConnectionFailure {
    /// The server has not received the call, and will not perform it.
    NotSent(Error),
    /// The connection has failed. The server may perform the call, or may have performed it.
    NoResponse(Error),
}

impl ConnectionFailure {
    /// Interprets a status that the client itself has created. `server` names the server in
    /// messages, such as "etcd".
    pub fn new(status: &Status, server: &str) -> Self {
        if let Some(reason) = connect_error(status) {
            let advice = match find_source(status, is_failed_handshake) {
                Some(_) => "check the certificates, and whether the server uses TLS",
                None => "check that it runs, its address and the network",
            };
            let message = format!("cannot connect to {server} ({reason}); {advice}");
            return Self::NotSent(Error::new(ErrorKind::Unavailable, message));
        }
        // A server that stops names the last stream that it has received. Only later ones fail with
        // this error. Other reasons than a stop are kept, because they help to find the problem.
        let is_refused = |error: &h2::Error| {
            error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
        };
        if find_source(status, hyper::Error::is_canceled).is_some()
            || find_source(status, is_refused).is_some()
        {
            // With TLS 1.3, a server refuses the certificate of a client after the handshake.
            let message = format!(
                "{server} has closed the connection without receiving the call; check that it runs, and that \
                 it accepts the client certificate"
            );
            return Self::NotSent(Error::new(ErrorKind::Unavailable, message));
        }
        let reason = status.source().map_or_else(|| status.message().to_owned(), innermost);
        // A server that refuses a client closes the connection at once, before any response.
        let may_be_refused = find_source(status, |_: &transport::Error| true).is_some()
            && find_source(status, hyper::Error::is_timeout).is_none();
        let advice =
            if may_be_refused { "whether it requires TLS or a client certificate" } else { "the network" };
        let message =
            format!("the connection to {server} failed: {reason}; check that it runs, and {advice}");
        Self::NoResponse(Error::new(ErrorKind::Unavailable, message))
    }
}

/// Returns `true` if a server has accepted a connection, and has then not completed the handshake.
fn is_failed_handshake(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionReset, InvalidData, UnexpectedEof};
    matches!(error.kind(), InvalidData | UnexpectedEof | ConnectionReset)
}

/// Returns the reason if no connection could be established.
fn connect_error(status: &Status) -> Option<String> {
    find_source(status, |_| true).map(|ConnectError(reason)| innermost(reason.as_ref()))
}

/// Returns the first cause of `status` that has the type `E` and matches `condition`.
fn find_source<E: std::error::Error + 'static>(
    status: &Status,
    condition: impl Fn(&E) -> bool,
) -> Option<&E> {
    let mut source = status.source();
    while let Some(error) = source {
        match error.downcast_ref().filter(|error| condition(error)) {
            None => source = error.source(),
            found => return found,
        }
    }
    None
}

/// Returns the text of the error that caused all others, such as "connection refused".
fn innermost(mut error: &(dyn std::error::Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpSocket},
    };
    use tonic::transport::Endpoint;

    use super::*;
    use crate::{Calls, messages::CallRequest};

    /// Sends a call to a server that stops without a response. The server names `last` as the last
    /// stream that it has received. That of the call has the number 1.
    async fn call_stopping_server(last: u8) -> ConnectionFailure {
        const SETTINGS: u8 = 4;
        const GO_AWAY: u8 = 7;
        const HEADERS: u8 = 1;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let server = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            socket.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]).await.unwrap();
            socket.read_exact(&mut [0; b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".len()]).await.unwrap();
            let mut frame = [0; 9];
            while frame[3] != HEADERS {
                socket.read_exact(&mut frame).await.unwrap();
                let length = u32::from_be_bytes([0, frame[0], frame[1], frame[2]]);
                socket.read_exact(&mut vec![0; length as usize]).await.unwrap();
            }
            socket.write_all(&[0, 0, 8, GO_AWAY, 0, 0, 0, 0, 0, 0, 0, 0, last, 0, 0, 0, 0]).await.unwrap();
            socket.shutdown().await.unwrap();
            socket
        };
        let call = Calls::new(endpoint.connect_lazy(), 1 << 10).unary(CallRequest::default());
        let (result, _socket) = tokio::join!(call, server);
        ConnectionFailure::new(&result.unwrap_err(), "the server")
    }

    #[tokio::test]
    async fn outcome_is_unknown_only_if_server_has_received_the_call() {
        assert!(matches!(call_stopping_server(0).await, ConnectionFailure::NotSent(_)));
        assert!(matches!(call_stopping_server(1).await, ConnectionFailure::NoResponse(_)));
    }

    async fn failure_message(endpoint: Endpoint) -> String {
        let calls = Calls::new(crate::connect_lazy(&endpoint, Duration::from_secs(60)), 1 << 10);
        let status = calls.unary(CallRequest::default()).await.unwrap_err();
        let (ConnectionFailure::NotSent(error) | ConnectionFailure::NoResponse(error)) =
            ConnectionFailure::new(&status, "the server");
        error.message().to_owned()
    }

    #[tokio::test]
    async fn dead_or_paused_server_causes_no_advice_on_tls() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", socket.local_addr().unwrap())).unwrap();
        let dead = failure_message(endpoint.clone()).await;
        // The kernel accepts connections for a paused process.
        let _listener = socket.listen(1).unwrap();
        let short = Duration::from_millis(10);
        let paused =
            failure_message(endpoint.http2_keep_alive_interval(short).keep_alive_timeout(short)).await;
        for message in [dead, paused] {
            assert!(message.contains("check that it runs") && !message.contains("TLS"), "{message}");
        }
    }
}
