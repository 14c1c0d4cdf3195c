//! Transfers over a slow network with large buffers, in simulated time.

use std::{convert::Infallible, future::pending, io, time::Duration};

use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use hyper_util::rt::TokioIo;
use leasehold_core::Bytes;
use prost::Message;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex, split},
    time::{sleep, timeout},
};
use tonic::transport::{Endpoint, Server};
use tower::service_fn;

use crate::{Answer, Calls, ConnectionFailure, IncomingCall, Request};

const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// The size of a message that takes 10 seconds.
const LARGE: usize = 1_000_000;
const MAX_BYTES: usize = 2 * LARGE;

#[derive(Clone, PartialEq, Message)]
struct Transfer {
    #[prost(bytes = "bytes", tag = "1")]
    content: Bytes,
    /// The number of large responses to send.
    #[prost(uint32, tag = "2")]
    responses: u32,
}

impl Request for Transfer {
    const PATH: &'static str = "/test/Transfer";
    type Response = Self;
}

#[tokio::test(start_paused = true)]
async fn slow_upload_succeeds() {
    connect(Duration::MAX).unary(large()).await.unwrap();
    connect(Duration::MAX).requests(stream::iter([large()])).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn slow_download_succeeds() {
    let calls = connect(Duration::MAX);
    let responses = calls.clone().responses(Transfer { responses: 5, ..Transfer::default() }).await.unwrap();
    assert_eq!(responses.try_collect::<Vec<_>>().await.unwrap().len(), 1 + 5);
}

#[tokio::test(start_paused = true)]
async fn network_failure_during_upload_is_detected() {
    let upload = connect(5 * KEEP_ALIVE).unary(large());
    let status = timeout(8 * KEEP_ALIVE, upload).await.unwrap().unwrap_err();
    assert!(matches!(ConnectionFailure::new(&status, "the server"), ConnectionFailure::NoResponse(_)));
}

fn large() -> Transfer {
    Transfer { content: vec![0; LARGE].into(), responses: 0 }
}

/// Connects to a new server. After `uptime`, the network delivers nothing.
fn connect(uptime: Duration) -> Calls {
    let connector = service_fn(move |_| async move {
        let ((client, client_end), (server, server_end)) = (duplex(MAX_BYTES), duplex(MAX_BYTES));
        tokio::spawn(serve(server));
        tokio::spawn(async move {
            let (mut client, mut server) = (split(client_end), split(server_end));
            let network = async {
                tokio::join!(forward(&mut client.0, &mut server.1), forward(&mut server.0, &mut client.1))
            };
            _ = timeout(uptime, network).await;
            pending::<()>().await;
        });
        Ok::<_, Infallible>(TokioIo::new(client))
    });
    let channel = Endpoint::from_static("http://server")
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .connect_with_connector_lazy(connector);
    Calls::new(channel, MAX_BYTES).with_shared_stream(KEEP_ALIVE / 2)
}

/// Copies 100 kB each second.
async fn forward(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut packet = [0; 1_000];
    while let length @ 1.. = from.read(&mut packet).await? {
        sleep(Duration::from_millis(10)).await;
        to.write_all(&packet[..length]).await?;
    }
    to.shutdown().await
}

async fn serve(connection: DuplexStream) {
    let service = service_fn(async |request| {
        let call = IncomingCall::new(request, MAX_BYTES);
        let answer = match call.has_many_calls() {
            true => call.calls(pending(), |call| answer(call).boxed()).await,
            false => answer(call).await,
        };
        Ok::<_, Infallible>(answer.into_http())
    });
    Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .serve_with_incoming(service, stream::iter([io::Result::Ok(connection)]).chain(stream::pending()))
        .await
        .expect("the server runs");
}

/// Sends an empty response, and then the large ones.
async fn answer(call: IncomingCall) -> Answer {
    let respond = async |request: Transfer| {
        let large = stream::repeat(large()).take(request.responses as usize);
        Ok(stream::iter([Transfer::default()]).chain(large).map(Ok).boxed())
    };
    call.responses(respond).await
}
