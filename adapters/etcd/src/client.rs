//! Sends requests to the members of a cluster, and changes to another member after a failure.

use std::{collections::BTreeSet, fmt, time::Duration};

use futures_util::{
    future,
    stream::{self, FuturesUnordered, StreamExt},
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
    members::{Member, Members},
    messages::{RangeRequest, StatusRequest, WatchCreateRequest, WatchRequest, WatchResponse},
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
/// The time before a member that has failed is tested again.
const PROBE_DELAY: Duration = Duration::from_millis(100);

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
        match self.server_version().await {
            Err(failure) if failure.is_transient() && self.members.count() > 1 => self.server_version().await,
            result => result,
        }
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
        let channel = self.members.get(self.members.last_chosen()).channel.clone();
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
        self.call_on(&self.member().await?, token, request).await
    }

    async fn call_on<R: Request>(
        &self,
        member: &Member,
        token: Option<Token>,
        request: R,
    ) -> Result<R::Response, Failure> {
        let codec = ProstCodec::<R, R::Response>::default();
        let path = PathAndQuery::from_static(R::PATH);
        let request = with_metadata(request, token);
        self.send(
            member,
            |mut member| async move { Ok(member.unary(request, path, codec).await?.into_inner()) },
        )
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
        self.send(&self.member().await?, |mut member| async move {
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

    /// Returns the member that receives the requests.
    async fn member(&self) -> Result<Member, Failure> {
        match self.members.current() {
            Some(member) => Ok(member),
            None => Box::pin(self.choose_member()).await,
        }
    }

    /// Tests all members at once, and chooses the first one that can read. The next one in the list
    /// could hang, and a renewal has no time for another timeout.
    async fn choose_member(&self) -> Result<Member, Failure> {
        let probe = |index: usize, has_failed: bool| async move {
            if has_failed {
                tokio::time::sleep(PROBE_DELAY).await;
            }
            // As in `etcdctl endpoint health`, a missing permission also shows that a member works.
            let read = RangeRequest { key: "health".into(), keys_only: true, ..RangeRequest::default() };
            let member = self.members.get(index);
            let failure = self.call_on(&member, None, read).await.err().filter(Failure::is_transient);
            (index, member, failure)
        };
        let (count, last) = (self.members.count(), self.members.last_chosen());
        let mut probes: FuturesUnordered<_> = (0..count).map(|index| probe(index, index == last)).collect();
        let mut failed = BTreeSet::new();
        loop {
            let (index, member, failure) = probes.next().await.expect("each member has a probe");
            let Some(failure) = failure else {
                self.members.choose(index, member.clone());
                return Ok(member);
            };
            failed.insert(index);
            if failed.len() == count {
                return Err(Failure::NotApplied(failure.into_error()));
            }
            // During an election, the members that work fail as well.
            probes.push(probe(index, true));
        }
    }

    /// Runs `send` with a member, and reports if it does not respond.
    async fn send<T, F>(&self, member: &Member, send: impl FnOnce(Grpc<Channel>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let mut grpc = Grpc::new(member.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let attempt = async {
            grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
            send(grpc).await
        };
        let result = tokio::time::timeout(self.timeout, member.track(attempt)).await;
        let result = result.unwrap_or_else(|_| Err(self.timed_out()));
        if matches!(&result, Err(failure) if failure.is_transient()) {
            self.members.report_failure(member);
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
