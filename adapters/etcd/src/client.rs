//! Sends requests to the members of a cluster, and changes to another member after a failure.

use std::{fmt, time::Duration};

use futures_util::{
    future,
    stream::{self, StreamExt},
};
use http::uri::PathAndQuery;
use leasehold_core::{Backoff, Environment, Error, ErrorKind, RetryTimer};
use leasehold_grpc::Request;
use tokio::sync::oneshot;
use tonic::{Status, Streaming, client::Grpc, metadata::MetadataValue, transport::Channel};
use tonic_prost::ProstCodec;

use crate::{
    error::Failure,
    login::{Login, Token},
    members::Members,
    messages::{StatusRequest, WatchCreateRequest, WatchRequest, WatchResponse},
    server_version,
};

/// The delays between two attempts.
const BACKOFF: Backoff = Backoff {
    max_attempts: u32::MAX,
    initial_backoff: Duration::from_millis(5),
    max_backoff: Duration::from_millis(500),
};

/// The largest accepted response. Only a long list of large values comes close to it.
const MAX_RESPONSE_BYTES: usize = 512 << 20;

/// A client of a cluster.
pub(crate) struct Client {
    members: Members,
    pub(crate) login: Option<Login>,
    /// The time limit for one request.
    pub(crate) timeout: Duration,
    /// The time during which a failed request is retried.
    pub(crate) retry_time: Duration,
    pub(crate) environment: Environment,
}

/// The responses of a watch. Dropping them ends the watch.
pub(crate) struct WatchResponses {
    responses: Streaming<WatchResponse>,
    /// Keeps the stream of requests open.
    _requests: oneshot::Sender<()>,
}

impl WatchResponses {
    /// Waits for the next response. Returns `None` if etcd has ended the watch.
    pub(crate) async fn message(&mut self) -> Result<Option<WatchResponse>, Status> {
        self.responses.message().await
    }
}

impl Client {
    pub(crate) fn new(
        members: Members,
        login: Option<Login>,
        timeout: Duration,
        retry_time: Duration,
        environment: Environment,
    ) -> Self {
        Self { members, login, timeout, retry_time, environment }
    }

    /// Sends a request once. If the access token of the user has expired, sends it again with a new
    /// one.
    pub(crate) async fn call<R: Request + Clone>(&self, request: R) -> Result<R::Response, Failure> {
        let token = self.token(None).await?;
        match self.call_as(token.clone(), request.clone()).await {
            Err(Failure::InvalidToken(_)) if token.is_some() => {
                self.call_as(self.token(token).await?, request).await
            }
            result => result,
        }
    }

    /// Sends a request that can be retried, until it succeeds or another attempt is useless.
    pub(crate) async fn call_idempotent<R: Request + Clone>(
        &self,
        request: R,
    ) -> Result<R::Response, Failure> {
        let mut retry = self.retry();
        loop {
            match self.call(request.clone()).await {
                Err(failure) if failure.is_transient() && retry.wait().await => {}
                result => return result,
            }
        }
    }

    /// Starts a watch, and waits until etcd has confirmed it.
    pub(crate) async fn watch(&self, create: WatchCreateRequest) -> Result<WatchResponses, Failure> {
        let token = self.token(None).await?;
        match self.watch_as(token.clone(), create.clone()).await {
            Err(Failure::InvalidToken(_)) if token.is_some() => {
                self.watch_as(self.token(token).await?, create).await
            }
            result => result,
        }
    }

    /// Connects to the first member that responds. Returns its version, or `None` if the member
    /// does not report it to this user.
    pub(crate) async fn connect(&self) -> Result<Option<String>, Failure> {
        let mut result = self.server_version().await;
        for _ in 1..self.members.count() {
            if matches!(&result, Err(failure) if failure.is_transient()) {
                result = self.server_version().await;
            }
        }
        result
    }

    async fn server_version(&self) -> Result<Option<String>, Failure> {
        // A wrong password is an error, but a missing permission is not.
        self.token(None).await?;
        match self.call(StatusRequest {}).await {
            // Many versions report their status only to administrators.
            Err(failure) if !failure.is_transient() => Ok(self.public_version().await),
            result => Ok(Some(result?.version)),
        }
    }

    /// Returns the version that the current member reports without authentication.
    pub(crate) async fn public_version(&self) -> Option<String> {
        let (_, channel) = self.members.current();
        tokio::time::timeout(self.timeout, server_version::request(channel)).await.ok().flatten()
    }

    /// Returns the failure of a request that took too long.
    pub(crate) fn timed_out(&self) -> Failure {
        let message = format!("etcd did not respond within {:?}", self.timeout);
        Failure::NoResponse(Error::new(ErrorKind::Timeout, message))
    }

    /// Returns a timer for a loop that retries a request.
    pub(crate) fn retry(&self) -> RetryTimer<'_> {
        BACKOFF.timer(self.retry_time, &self.environment)
    }

    /// Returns the access token of the user, or a new one if it is `rejected`. Returns `None`
    /// without a user.
    async fn token(&self, rejected: Option<Token>) -> Result<Option<Token>, Failure> {
        match &self.login {
            Some(login) => login.token(self, rejected).await.map(Some),
            None => Ok(None),
        }
    }

    /// Sends a request once, with this access token.
    pub(crate) async fn call_as<R: Request>(
        &self,
        token: Option<Token>,
        request: R,
    ) -> Result<R::Response, Failure> {
        let codec = ProstCodec::<R, R::Response>::default();
        let path = PathAndQuery::from_static(R::PATH);
        let request = with_metadata(request, token);
        self.on_current_member(|mut member| async move {
            Ok(member.unary(request, path, codec).await?.into_inner())
        })
        .await
    }

    async fn watch_as(
        &self,
        token: Option<Token>,
        create: WatchCreateRequest,
    ) -> Result<WatchResponses, Failure> {
        let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
        let path = PathAndQuery::from_static(WatchRequest::PATH);
        // The watch ends when the stream of requests ends. Dropping the responses is not enough:
        // the connection would keep the stream open.
        let (requests_guard, dropped) = oneshot::channel::<()>();
        let end = stream::once(dropped).filter_map(|_| future::ready(None));
        let requests = stream::iter([WatchRequest { create: Some(create) }]).chain(end);
        let request = with_metadata(requests, token);
        self.on_current_member(|mut member| async move {
            let mut responses = member.streaming(request, path, codec).await?.into_inner();
            match responses.message().await? {
                Some(response) if response.created && !response.canceled => {
                    Ok(WatchResponses { responses, _requests: requests_guard })
                }
                response => Err(Failure::of_watch(&response.unwrap_or_default().cancel_reason)),
            }
        })
        .await
    }

    /// Runs `send` with the current member, and changes to the next one if it does not respond.
    async fn on_current_member<T, F>(&self, send: impl FnOnce(Grpc<Channel>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let (index, channel) = self.members.current();
        let mut member = Grpc::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let attempt = async {
            member.ready().await.map_err(|error| Status::from_error(error.into()))?;
            send(member).await
        };
        let result = tokio::time::timeout(self.timeout, attempt).await;
        let result = result.unwrap_or_else(|_| Err(self.timed_out()));
        if matches!(&result, Err(failure) if failure.is_transient()) {
            self.members.skip(index);
        }
        result
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Client({} members)", self.members.count())
    }
}

fn with_metadata<T>(message: T, token: Option<Token>) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    // Without it, a member that has lost the others would accept a watch and never notify it.
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    if let Some(token) = token {
        request.metadata_mut().insert("token", token);
    }
    request
}
