//! Sends requests to the server behind the proxy.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response, request::Parts};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use parking_lot::Mutex;
use tokio::net::TcpStream;

use crate::faulty_stream::{FaultyStream, StreamControl};
use crate::relay_body::RelayBody;
use crate::tasks::Tasks;

/// There is no response, because of a fault or because the server did not send one.
///
/// The proxy closes the client's connection.
#[derive(Debug)]
pub(crate) struct NoResponse;

impl std::fmt::Display for NoResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the connection closes without a response")
    }
}

impl std::error::Error for NoResponse {}

/// The server behind the proxy.
#[derive(Debug, Clone)]
pub(crate) struct Upstream {
    pub(crate) address: SocketAddr,
    pub(crate) tasks: Arc<Tasks>,
}

impl Upstream {
    /// Sends a request over a new connection, which `control` can close.
    pub(crate) async fn send(
        &self,
        request: Request<RelayBody>,
        control: StreamControl,
    ) -> Result<Response<Incoming>, NoResponse> {
        let mut sender = self.connect(control).await?;
        sender.send_request(request).await.map_err(|_| NoResponse)
    }

    async fn connect(&self, control: StreamControl) -> Result<SendRequest<RelayBody>, NoResponse> {
        let stream = TcpStream::connect(self.address).await.map_err(|_| NoResponse)?;
        stream.set_nodelay(true).map_err(|_| NoResponse)?;
        let (sender, connection) =
            http1::handshake(FaultyStream::new(stream, control)).await.map_err(|_| NoResponse)?;
        self.tasks.spawn(async move {
            // The sender of a request gets this error too.
            let _ = connection.await;
        });
        Ok(sender)
    }
}

/// The connection to the server that belongs to one client connection. It is reused between
/// requests.
pub(crate) struct ReusedConnection {
    upstream: Upstream,
    sender: Mutex<Option<SendRequest<RelayBody>>>,
}

impl ReusedConnection {
    pub(crate) fn new(upstream: Upstream) -> Self {
        Self { upstream, sender: Mutex::new(None) }
    }

    pub(crate) async fn send(
        &self,
        mut request: Request<RelayBody>,
    ) -> Result<Response<Incoming>, NoResponse> {
        let existing = self.sender.lock().take();
        if let Some(mut sender) = existing
            && sender.ready().await.is_ok()
        {
            match sender.try_send_request(request).await {
                Ok(response) => return Ok(self.reuse(sender, response)),
                // The server can close an idle connection at any time. If hyper returns the
                // request, it was not sent, so it is safe to send it again. Otherwise the server
                // could receive it twice.
                Err(mut failed) => request = failed.take_message().ok_or(NoResponse)?,
            }
        }
        let mut sender = self.upstream.connect(StreamControl::default()).await?;
        let response = sender.send_request(request).await.map_err(|_| NoResponse)?;
        Ok(self.reuse(sender, response))
    }

    /// Sends a request, and reads the whole response.
    pub(crate) async fn exchange(&self, head: Parts, body: Bytes) -> Result<Response<Bytes>, NoResponse> {
        let (head, body) =
            self.send(Request::from_parts(head, RelayBody::buffered(body))).await?.into_parts();
        Ok(Response::from_parts(head, body.collect().await.map_err(|_| NoResponse)?.to_bytes()))
    }

    fn reuse(&self, sender: SendRequest<RelayBody>, response: Response<Incoming>) -> Response<Incoming> {
        *self.sender.lock() = Some(sender);
        response
    }
}
