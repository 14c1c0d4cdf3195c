//! [`Request`] and [`Calls`]: calls without generated code.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::Stream;
use http::uri::PathAndQuery;
use prost::Message;
use tonic::{
    Status, Streaming,
    body::Body,
    client::Grpc,
    metadata::{Ascii, MetadataValue},
};
use tower::{BoxError, Service, ServiceExt, util::BoxCloneSyncService};

use crate::{call_stream::CallStream, codec::Codec, heartbeat};

/// The size of the largest request that shares a stream with others, in bytes.
const MAX_SHARED_BYTES: usize = 300 << 10;

/// A message that a client sends to start a call.
pub trait Request: Message + Default + 'static {
    /// The path of the call.
    const PATH: &'static str;
    /// The message that the server returns.
    type Response: Message + Default + 'static;
}

type Transport = Grpc<BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>>;

/// Sends calls to one server, once.
#[derive(Clone)]
pub struct Calls {
    transport: Arc<Transport>,
    metadata: Arc<Vec<(&'static str, MetadataValue<Ascii>)>>,
    /// The stream that small calls share, if they do.
    stream: Option<Arc<CallStream>>,
}

impl Calls {
    /// Sends calls over `channel`, which is a [`Channel`](tonic::transport::Channel) or the network
    /// of a simulation. Messages can have up to `max_message_bytes`.
    pub fn new<C>(channel: C, max_message_bytes: usize) -> Self
    where
        C: Service<http::Request<Body>, Response = http::Response<Body>, Error: Into<BoxError>>,
        C: Clone + Send + Sync + 'static,
        C::Future: Send + 'static,
    {
        let channel = channel.map_err(|error| Status::from_error(error.into()));
        let transport = Grpc::new(BoxCloneSyncService::new(channel))
            .max_decoding_message_size(max_message_bytes)
            .max_encoding_message_size(max_message_bytes);
        Self { transport: Arc::new(transport), metadata: Arc::default(), stream: None }
    }

    /// Sends `value` with each call, in the metadata `name`.
    #[must_use]
    pub fn with_metadata(mut self, name: &'static str, value: MetadataValue<Ascii>) -> Self {
        Arc::make_mut(&mut self.metadata).push((name, value));
        // The metadata of a stream applies to all calls on it.
        self.stream = self.stream.map(|stream| Arc::new(CallStream::new(stream.heartbeat_interval)));
        self
    }

    /// Sends small calls over one stream, which is several times as fast. Must be called in a Tokio
    /// runtime.
    ///
    /// Both sides send a heartbeat on it after each `heartbeat_interval`. That must be shorter than
    /// their keep-alive intervals, or large transfers fail on slow networks.
    ///
    /// The server must answer it with [`IncomingCall::calls`](crate::IncomingCall::calls).
    #[must_use]
    pub fn with_shared_stream(self, heartbeat_interval: Duration) -> Self {
        let milliseconds = u32::try_from(heartbeat_interval.as_millis()).unwrap_or(u32::MAX);
        let stream = Some(Arc::new(CallStream::new(heartbeat_interval)));
        Self { stream, ..self.with_metadata(heartbeat::METADATA, milliseconds.into()) }
    }

    /// Sends a request, and returns the response. If there are several, returns the first one.
    ///
    /// # Errors
    /// Returns the status of the server, or one that
    /// [`ConnectionFailure`](crate::ConnectionFailure) explains.
    pub async fn unary<R: Request>(self, request: R) -> Result<R::Response, Status> {
        if let Some(stream) = &self.stream
            && request.encoded_len() <= MAX_SHARED_BYTES
        {
            let response = stream.send(&self, R::PATH, request.encode_to_vec().into()).await?;
            return R::Response::decode(response).map_err(|error| Status::internal(error.to_string()));
        }
        let request = self.prepare(request);
        Ok(self.ready().await?.unary(request, path::<R>(), codec::<R>()).await?.into_inner())
    }

    /// Sends a request, and returns a stream of responses.
    ///
    /// # Errors
    /// The same as [`unary`](Self::unary).
    pub async fn responses<R: Request>(self, request: R) -> Result<Streaming<R::Response>, Status> {
        let request = self.prepare(request);
        Ok(self.ready().await?.server_streaming(request, path::<R>(), codec::<R>()).await?.into_inner())
    }

    /// Sends a stream of requests, and returns the response.
    ///
    /// # Errors
    /// The same as [`unary`](Self::unary).
    pub async fn requests<R: Request>(
        self,
        requests: impl Stream<Item = R> + Send + 'static,
    ) -> Result<R::Response, Status> {
        let requests = self.prepare(requests);
        Ok(self.ready().await?.client_streaming(requests, path::<R>(), codec::<R>()).await?.into_inner())
    }

    /// Sends a stream of requests, and returns a stream of responses.
    ///
    /// # Errors
    /// The same as [`unary`](Self::unary).
    pub async fn streams<R: Request>(
        self,
        requests: impl Stream<Item = R> + Send + 'static,
    ) -> Result<Streaming<R::Response>, Status> {
        let requests = self.prepare(requests);
        Ok(self.ready().await?.streaming(requests, path::<R>(), codec::<R>()).await?.into_inner())
    }

    /// Returns a copy in which each call has its own stream.
    pub(crate) fn without_shared_stream(&self) -> Self {
        Self { stream: None, ..self.clone() }
    }

    async fn ready(&self) -> Result<Transport, Status> {
        if let Some(stream) = &self.stream {
            // Calls with their own streams need its heartbeats, too.
            stream.open(self);
        }
        let mut transport = Transport::clone(&self.transport);
        transport.ready().await?;
        Ok(transport)
    }

    fn prepare<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        for (name, value) in self.metadata.iter() {
            request.metadata_mut().insert(*name, value.clone());
        }
        request
    }
}

fn path<R: Request>() -> PathAndQuery {
    PathAndQuery::from_static(R::PATH)
}

fn codec<R: Request>() -> Codec<R, R::Response> {
    Codec::default()
}

impl fmt::Debug for Calls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Calls").finish_non_exhaustive()
    }
}
