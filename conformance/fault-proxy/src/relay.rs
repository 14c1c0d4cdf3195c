//! Forwards the requests of one client connection, and applies their faults.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Request, Response};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body, Incoming};
use tokio::sync::oneshot;

use crate::error_response::ErrorResponse;
use crate::fault::{Fault, MAX_BODY_BYTES, Until};
use crate::faulty_stream::StreamControl;
use crate::in_flight::InFlightGuard;
use crate::planted_bug::PlantedBug;
use crate::relay_body::RelayBody;
use crate::service::Profile;
use crate::state::ProxyState;
use crate::upstream::{NoResponse, ReusedConnection};

type RelayResult = Result<Response<RelayBody>, NoResponse>;

pub(crate) struct Relay {
    state: Arc<ProxyState>,
    /// The connection to the server.
    server: ReusedConnection,
    /// Controls the connection to the client.
    client: StreamControl,
}

impl Relay {
    pub(crate) fn new(state: Arc<ProxyState>, client: StreamControl) -> Self {
        let server = ReusedConnection::new(state.upstream.clone());
        Self { state, server, client }
    }

    pub(crate) async fn serve(&self, request: Request<Incoming>) -> RelayResult {
        let (mut head, body) = request.into_parts();
        // hyper stores data about the client's connection here. It must not affect the connection
        // to the server.
        head.extensions.clear();
        let guard = self.state.in_flight.enter();
        let fault = self.state.next_fault(&head);
        if let Some(latency) = self.state.latency() {
            tokio::time::sleep(latency).await;
        }
        match fault {
            Fault::Pass => self.pass(head, body).await,
            // Most requests have no fault. Boxing the rare futures keeps the future of every
            // request small.
            Fault::LoseReply => Box::pin(self.lose_reply(head, body, guard)).await,
            Fault::HoldRequest(until) => Box::pin(self.hold_request(head, body, until, guard)).await,
            Fault::HoldReply(until) => Box::pin(self.hold_reply(head, body, until, guard)).await,
            Fault::Reject(error) => reject(&head, body, &error).await,
            Fault::ReplaceReply(error) => {
                let path = head.uri.path().to_owned();
                drain(self.send(head, RelayBody::Streamed(body)).await?.into_body()).await;
                Ok(error.response(&path).map(RelayBody::buffered))
            }
            Fault::TruncateReply { bytes } => Box::pin(self.truncate_reply(head, body, bytes)).await,
            Fault::CutRequest { bytes, forward } => {
                Box::pin(self.cut_request(head, body, bytes, forward)).await
            }
            Fault::Reset => {
                self.client.reset_on_close();
                Err(NoResponse)
            }
            Fault::Duplicate(until) => Box::pin(self.duplicate(head, body, until, guard)).await,
            Fault::BlackHole => {
                drain(body).await;
                drop(guard);
                std::future::pending().await
            }
        }
    }

    async fn send(&self, head: Parts, body: RelayBody) -> Result<Response<Incoming>, NoResponse> {
        self.server.send(Request::from_parts(head, body)).await
    }

    async fn pass(&self, head: Parts, body: Incoming) -> RelayResult {
        let bug = self.state.bug.lock().clone();
        if let Some(bug) = bug.filter(|bug| bug.applies_to(&head)) {
            return Box::pin(self.misbehave(&bug, head, body)).await;
        }
        let profile = self.state.profile.lock().clone();
        match profile {
            None => self.forward(head, body).await,
            Some(profile) => Box::pin(self.imitate(&profile, head, body)).await,
        }
    }

    async fn forward(&self, head: Parts, body: Incoming) -> RelayResult {
        Ok(self.send(head, RelayBody::Streamed(body)).await?.map(RelayBody::Streamed))
    }

    async fn misbehave(&self, bug: &PlantedBug, head: Parts, body: Incoming) -> RelayResult {
        match read_body(body).await? {
            Ok(body) => Ok(bug.respond(&self.server, head, body).await?.map(RelayBody::buffered)),
            Err(too_large) => Ok(too_large),
        }
    }

    async fn imitate(&self, profile: &Profile, mut head: Parts, body: Incoming) -> RelayResult {
        match profile.admit(&mut head).await {
            Ok(admitted) => match admitted.list(&self.server).await {
                Some(page) => Ok(page),
                None => admitted.respond(self.forward(head, body).await?).await,
            },
            Err(error) => reject(&head, body, &error).await,
        }
    }

    async fn lose_reply(&self, head: Parts, body: Incoming, guard: InFlightGuard) -> RelayResult {
        let (finished, receiver) = oneshot::channel::<()>();
        let upstream = self.state.upstream.clone();
        self.spawn(guard, async move {
            let request = Request::from_parts(head, RelayBody::Streamed(body));
            if let Ok(response) = upstream.send(request, StreamControl::default()).await {
                drain(response.into_body()).await;
            }
            drop(finished);
        });
        let _ = receiver.await;
        Err(NoResponse)
    }

    async fn hold_request(
        &self,
        head: Parts,
        body: Incoming,
        until: Until,
        guard: InFlightGuard,
    ) -> RelayResult {
        let body = match read_body(body).await? {
            Ok(body) => body,
            Err(too_large) => return Ok(too_large),
        };
        let (sender, response) = oneshot::channel();
        let (client_waits, client_gone) = oneshot::channel::<()>();
        let upstream = self.state.upstream.clone();
        self.spawn(guard, async move {
            until.wait(client_gone).await;
            let request = Request::from_parts(head, RelayBody::buffered(body));
            deliver(sender, upstream.send(request, StreamControl::default()).await).await;
        });
        let response = response.await.map_err(|_| NoResponse)?;
        drop(client_waits);
        Ok(response.map(RelayBody::Streamed))
    }

    async fn hold_reply(
        &self,
        head: Parts,
        body: Incoming,
        until: Until,
        guard: InFlightGuard,
    ) -> RelayResult {
        let (sender, response) = oneshot::channel();
        let (client_waits, client_gone) = oneshot::channel::<()>();
        let upstream = self.state.upstream.clone();
        self.spawn(guard, async move {
            let request = Request::from_parts(head, RelayBody::Streamed(body));
            let response = upstream.send(request, StreamControl::default()).await;
            until.wait(client_gone).await;
            deliver(sender, response).await;
        });
        let response = response.await.map_err(|_| NoResponse)?;
        drop(client_waits);
        Ok(response.map(RelayBody::Streamed))
    }

    async fn duplicate(
        &self,
        head: Parts,
        body: Incoming,
        until: Until,
        guard: InFlightGuard,
    ) -> RelayResult {
        let body = match read_body(body).await? {
            Ok(body) => body,
            Err(too_large) => return Ok(too_large),
        };
        let first = Request::from_parts(head.clone(), RelayBody::buffered(body.clone()));
        let second = Request::from_parts(head, RelayBody::buffered(body));
        let (sender, response) = oneshot::channel();
        let (client_waits, client_gone) = oneshot::channel::<()>();
        let upstream = self.state.upstream.clone();
        self.spawn(guard, async move {
            deliver(sender, upstream.send(first, StreamControl::default()).await).await;
            until.wait(client_gone).await;
            if let Ok(response) = upstream.send(second, StreamControl::default()).await {
                drain(response.into_body()).await;
            }
        });
        let response = response.await.map_err(|_| NoResponse)?;
        drop(client_waits);
        Ok(response.map(RelayBody::Streamed))
    }

    async fn truncate_reply(&self, head: Parts, body: Incoming, bytes: u64) -> RelayResult {
        let response = self.send(head, RelayBody::Streamed(body)).await?;
        if response.body().is_end_stream() {
            return Ok(response.map(RelayBody::Streamed));
        }
        Ok(response.map(|body| RelayBody::truncated(body, bytes, self.client.clone())))
    }

    async fn cut_request(&self, head: Parts, mut body: Incoming, bytes: u64, forward: bool) -> RelayResult {
        if body.is_end_stream() {
            return Err(NoResponse);
        }
        if forward {
            let control = StreamControl::default();
            let request = Request::from_parts(head, RelayBody::truncated(body, bytes, control.clone()));
            // The server may respond before it has the whole body. The client gets no response in
            // any case.
            let _ = self.state.upstream.send(request, control).await;
            return Err(NoResponse);
        }
        let all_but_last = body.size_hint().exact().map_or(bytes, |length| length.saturating_sub(1));
        let mut remaining = bytes.min(all_but_last);
        while remaining > 0
            && let Some(Ok(frame)) = body.frame().await
        {
            let length = frame.data_ref().map_or(0, Bytes::len);
            remaining = remaining.saturating_sub(u64::try_from(length).unwrap_or(u64::MAX));
        }
        Err(NoResponse)
    }

    /// Runs `task` even if the client disconnects. The request counts as in flight until the task
    /// ends.
    fn spawn(&self, guard: InFlightGuard, task: impl Future<Output = ()> + Send + 'static) {
        self.state.upstream.tasks.spawn(async move {
            task.await;
            drop(guard);
        });
    }
}

/// Passes the response to the client.
///
/// If the client has disconnected, this reads the response to its end, so that the server does not
/// notice.
async fn deliver(
    client: oneshot::Sender<Response<Incoming>>,
    response: Result<Response<Incoming>, NoResponse>,
) {
    if let Ok(response) = response
        && let Err(undelivered) = client.send(response)
    {
        drain(undelivered.into_body()).await;
    }
}

async fn reject(head: &Parts, body: Incoming, error: &ErrorResponse) -> RelayResult {
    drain(body).await;
    Ok(error.response(head.uri.path()).map(RelayBody::buffered))
}

async fn drain(mut body: Incoming) {
    while let Some(Ok(_)) = body.frame().await {}
}

/// Reads a whole request body. The inner error is the response if the body is too large.
async fn read_body(mut body: Incoming) -> Result<Result<Bytes, Response<RelayBody>>, NoResponse> {
    match Limited::new(&mut body, MAX_BODY_BYTES).collect().await {
        Ok(body) => Ok(Ok(body.to_bytes())),
        Err(error) if error.is::<LengthLimitError>() => {
            // Closing a connection with unread data resets it, and the client would not get the
            // response.
            drain(body).await;
            let error = ErrorResponse::new(
                413,
                "EntityTooLarge",
                "the fault proxy can buffer at most 64 MiB; send a smaller body",
            );
            Ok(Err(error.response("").map(RelayBody::buffered)))
        }
        Err(_) => Err(NoResponse),
    }
}
