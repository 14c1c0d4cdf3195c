//! [`IncomingCall`]: answers calls without generated code.

use std::{
    future::{Future, ready},
    panic::AssertUnwindSafe,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{
    FutureExt,
    future::Either,
    stream::{self, BoxStream, Stream, StreamExt},
};
use leasehold_core::{BoxFuture, Bytes};
use prost::Message;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming, body::Body, server::Grpc};
use tower::service_fn;

use crate::{
    Request,
    codec::Codec,
    heartbeat::{self, with_heartbeats},
    messages::{CallRequest, CallResponse},
};

/// The number of calls on one stream that run at the same time.
const MAX_CALLS: usize = 1_000;

/// The size of the largest request that is answered without a task of its own, in bytes.
const MAX_INLINE_BYTES: usize = 4 << 10;

/// The responses of a call that has several.
pub type Responses<T> = BoxStream<'static, Result<T, Status>>;

/// The requests of a call that can have several.
#[derive(Debug)]
pub enum Requests<T> {
    /// The client sends them one after the other.
    Stream(Box<Streaming<T>>),
    /// There was only one, and `None` remains after it was received.
    One(Option<T>),
}

/// A call that a server has received.
#[derive(Debug)]
pub struct IncomingCall {
    source: Source,
    max_message_bytes: usize,
}

#[derive(Debug)]
enum Source {
    /// The call has an HTTP/2 stream of its own.
    Http(http::Request<Body>),
    /// The call has shared a stream with others.
    Shared { request: CallRequest, headers: Arc<http::HeaderMap> },
}

/// The response to a call.
#[derive(Debug)]
pub enum Answer {
    /// The response to a call with an HTTP/2 stream of its own.
    Http(http::Response<Body>),
    /// The response to a call that has shared a stream with others.
    Shared(Result<Bytes, Status>),
}

/// Passes the request to the function `$handle`, which runs once.
macro_rules! service {
    ($handle:ident) => {{
        let mut handle = Some($handle);
        service_fn(move |request: tonic::Request<_>| {
            let handle = handle.take().expect("a call has one request");
            let response = handle(request.into_inner());
            async { response.await.map(tonic::Response::new) }
        })
    }};
}

impl IncomingCall {
    /// Messages can have up to `max_message_bytes`.
    pub fn new(request: http::Request<Body>, max_message_bytes: usize) -> Self {
        Self { source: Source::Http(request), max_message_bytes }
    }

    /// Returns the path, to be compared with [`Request::PATH`].
    pub fn path(&self) -> &str {
        match &self.source {
            Source::Http(request) => request.uri().path(),
            Source::Shared { request, .. } => &request.path,
        }
    }

    /// Returns `true` if the client wants to send many calls on this stream. Answer them with
    /// [`calls`](Self::calls).
    pub fn has_many_calls(&self) -> bool {
        matches!(self.source, Source::Http(_)) && self.path() == CallRequest::PATH
    }

    /// Returns the headers, which contain the metadata of the call.
    pub fn headers(&self) -> &http::HeaderMap {
        match &self.source {
            Source::Http(request) => request.headers(),
            Source::Shared { headers, .. } => headers,
        }
    }

    /// Answers a call with an error.
    pub fn reject(self, status: Status) -> Answer {
        match self.source {
            Source::Http(_) => Answer::Http(status.into_http()),
            Source::Shared { .. } => Answer::Shared(Err(status)),
        }
    }

    /// Answers a call with one request and one response.
    pub async fn unary<R: Request, F>(self, handle: impl FnOnce(R) -> F) -> Answer
    where
        F: Future<Output = Result<R::Response, Status>>,
    {
        let mut grpc = self.grpc::<R>();
        match self.source {
            Source::Http(request) => Answer::Http(grpc.unary(service!(handle), request).await),
            Source::Shared { request, .. } => answer(request, handle).await,
        }
    }

    /// Answers a call with one request and a stream of responses.
    pub async fn responses<R: Request, F>(self, handle: impl FnOnce(R) -> F) -> Answer
    where
        F: Future<Output = Result<Responses<R::Response>, Status>>,
    {
        let mut grpc = self.grpc::<R>();
        match self.source {
            Source::Http(request) => Answer::Http(grpc.server_streaming(service!(handle), request).await),
            Source::Shared { request, .. } => {
                // The client needs only the first response.
                let first = async |request: R| {
                    handle(request).await?.next().await.unwrap_or_else(|| Ok(R::Response::default()))
                };
                answer(request, first).await
            }
        }
    }

    /// Answers a call with a stream of requests and one response.
    pub async fn requests<R: Request, F>(self, handle: impl FnOnce(Requests<R>) -> F) -> Answer
    where
        F: Future<Output = Result<R::Response, Status>>,
    {
        let mut grpc = self.grpc::<R>();
        match self.source {
            Source::Http(request) => {
                let handle = |requests| handle(Requests::Stream(Box::new(requests)));
                Answer::Http(grpc.client_streaming(service!(handle), request).await)
            }
            Source::Shared { request, .. } => {
                answer(request, |request: R| handle(Requests::One(Some(request)))).await
            }
        }
    }

    /// Answers the calls on this stream with `answer`, until `stopped` is ready.
    pub async fn calls(
        self,
        stopped: impl Future<Output = ()> + Send + 'static,
        answer: impl Fn(Self) -> BoxFuture<'static, Answer> + Send + 'static,
    ) -> Answer {
        let (mut grpc, max_message_bytes) = (self.grpc::<CallRequest>(), self.max_message_bytes);
        let Source::Http(request) = self.source else {
            return Answer::Shared(Err(Status::invalid_argument("a call cannot contain other calls")));
        };
        let headers = Arc::new(request.headers().clone());
        let heartbeat_interval = heartbeat::requested_interval(&headers);
        let handle = |requests: Streaming<CallRequest>| {
            let requests = requests.map(|request| request.map_or(Event::End, Event::Request));
            let requests = requests.chain(stream::iter([Event::End]));
            let events = stream::select(requests, stream::once(stopped).map(|()| Event::Stop));
            let events = events.take_while(|event| ready(!matches!(event, Event::End)));
            let (mut last, mut is_stopping) = (0, false);
            let responses = events.map(move |event| match event {
                // A heartbeat has no response.
                Event::Request(CallRequest { number: 0, .. }) => Either::Right(ready(None)),
                Event::Request(request) if !is_stopping => {
                    last = request.number;
                    let (number, is_small) = (last, request.message.len() <= MAX_INLINE_BYTES);
                    let source = Source::Shared { request, headers: headers.clone() };
                    // If a call panics, the others continue.
                    let call = AssertUnwindSafe(answer(Self { source, max_message_bytes }));
                    let mut call = call.catch_unwind().map(Result::ok);
                    // Most small calls complete immediately. The others have tasks of their own, so
                    // that they do not wait for each other.
                    match is_small.then(|| (&mut call).now_or_never()).flatten() {
                        Some(answer) => Either::Right(ready(Some(to_response(number, answer)))),
                        None => Either::Left(
                            AbortOnDropHandle::new(tokio::spawn(call))
                                .map(move |answer| Some(to_response(number, answer.ok().flatten()))),
                        ),
                    }
                }
                Event::Stop => {
                    is_stopping = true;
                    let end = CallResponse { number: last, is_last: true, ..CallResponse::default() };
                    Either::Right(ready(Some(end)))
                }
                // The client sends this request again. It must be read nevertheless: if a
                // connection is closed with unread data, the client can lose responses.
                _ => Either::Right(ready(None)),
            });
            let responses = responses.buffer_unordered(MAX_CALLS).filter_map(ready);
            let responses = match heartbeat_interval {
                Some(interval) => with_heartbeats(Box::pin(responses), interval).map(Ok).boxed(),
                None => responses.map(Ok).boxed(),
            };
            ready(Ok::<Responses<CallResponse>, Status>(responses))
        };
        Answer::Http(grpc.streaming(service!(handle), request).await)
    }

    fn grpc<R: Request>(&self) -> Grpc<Codec<R::Response, R>> {
        Grpc::new(Codec::default())
            .max_decoding_message_size(self.max_message_bytes)
            .max_encoding_message_size(self.max_message_bytes)
    }
}

/// An event of a stream with many calls.
enum Event {
    Request(CallRequest),
    /// The server is stopping.
    Stop,
    /// The client sends no more requests.
    End,
}

/// Answers a call that has shared a stream with others.
async fn answer<R: Request, F>(request: CallRequest, handle: impl FnOnce(R) -> F) -> Answer
where
    F: Future<Output = Result<R::Response, Status>>,
{
    Answer::Shared(match R::decode(request.message) {
        Ok(request) => handle(request).await.map(|response| response.encode_to_vec().into()),
        Err(error) => Err(Status::invalid_argument(format!("the request cannot be decoded: {error}"))),
    })
}

/// Returns the response to the call `number`, which has panicked if `answer` is `None`.
fn to_response(number: u64, answer: Option<Answer>) -> CallResponse {
    let result = match answer {
        Some(Answer::Shared(result)) => result,
        Some(Answer::Http(_)) => Err(Status::internal("the call was answered as another kind of call")),
        None => Err(Status::internal("the server failed while it answered; its stderr shows the reason")),
    };
    let (message, error) = match result {
        Ok(message) => (message, None),
        Err(status) => (Bytes::new(), Some((&status).into())),
    };
    CallResponse { number, message, error, is_last: false }
}

impl Answer {
    /// Returns the response to a call with an HTTP/2 stream of its own.
    pub fn into_http(self) -> http::Response<Body> {
        match self {
            Self::Http(response) => response,
            Self::Shared(_) => Status::internal("the call was answered as another kind of call").into_http(),
        }
    }
}

impl<T> Requests<T> {
    /// Returns the next request, or `None` after the last one.
    ///
    /// # Errors
    /// Returns the error of the connection.
    pub async fn message(&mut self) -> Result<Option<T>, Status> {
        match self {
            Self::Stream(requests) => requests.message().await,
            Self::One(request) => Ok(request.take()),
        }
    }
}

impl<T: Unpin> Stream for Requests<T> {
    type Item = Result<T, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match self.get_mut() {
            Self::Stream(requests) => requests.poll_next_unpin(context),
            Self::One(request) => Poll::Ready(request.take().map(Ok)),
        }
    }
}
