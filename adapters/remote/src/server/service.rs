//! Authenticates the calls of clients, and dispatches them by their path.

use std::{
    convert::Infallible,
    future::ready,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::FutureExt;
use leasehold_core::{BoxFuture, Error, ErrorKind, Result, Store};
use leasehold_grpc::{Answer, IncomingCall, Request};
use tokio::sync::watch;
use tonic::Status;
use tower::Service;

use super::{
    call::{Call, Shared},
    caller::Caller,
    credentials::Policy,
    replicated::ReplicatedStore,
    report::{self, RequestMetrics},
    role::Role,
    sessions::Sessions,
};
use crate::{
    MAX_MESSAGE_BYTES,
    errors::to_status,
    group_id,
    messages::{
        BatchRequest, ConnectRequest, DeleteRequest, FlushRequest, GetRequest, HeadRequest, IncrementRequest,
        ListRequest, OutcomeRequest, PutRequest, WatchRequest,
    },
};

/// The gRPC service `leasehold.v1.Store`.
#[derive(Clone, Debug)]
pub(super) struct StoreService(Arc<Shared>);

impl StoreService {
    pub(super) fn new(
        store: Store,
        policies: watch::Receiver<Arc<Policy>>,
        zone: String,
        sessions: Arc<Sessions>,
        replicated: Option<Arc<dyn ReplicatedStore>>,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        let metrics = RequestMetrics::register();
        Self(Arc::new(Shared { store, policies, zone, sessions, replicated, shutdown, metrics }))
    }
}

impl Service<http::Request<tonic::body::Body>> for StoreService {
    type Response = http::Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<tonic::body::Body>) -> Self::Future {
        let call = match Caller::authenticate(&request, self.0.policies.clone()) {
            Ok(caller) => Call { shared: self.0.clone(), caller: Arc::new(caller) },
            Err(status) => return Box::pin(ready(Ok(status.into_http()))),
        };
        let incoming = IncomingCall::new(request, MAX_MESSAGE_BYTES);
        let answer: BoxFuture<'static, Answer> = match incoming.has_many_calls() {
            true => Box::pin(incoming.calls(call.stopped(), move |incoming| call.clone().answer(incoming))),
            false => call.answer(incoming),
        };
        Box::pin(answer.map(|answer| Ok(answer.into_http())))
    }
}

/// Answers a call that concerns the Raft cluster, if the caller may make it.
fn answer_for_group(
    store: &dyn ReplicatedStore,
    caller: &Caller,
    call: IncomingCall,
) -> BoxFuture<'static, Answer> {
    let (call, message) = match caller.access.role() {
        Role::Member => return store.answer(call),
        Role::Administrator => match store.answer_administrator(call) {
            Ok(answer) => return answer,
            Err(call) => {
                (*call, "only members can do this; use the certificate and the access token of a member")
            }
        },
        Role::Client => (
            call,
            "clients cannot do this; use the certificate and the access token of an administrator or a member",
        ),
    };
    report::refused(caller.address(), "permission", message);
    Box::pin(ready(call.reject(to_status(&Error::new(ErrorKind::PermissionDenied, message)))))
}

impl Call {
    /// Returns the response to a call, and reports its outcome.
    fn answer(self, call: IncomingCall) -> BoxFuture<'static, Answer> {
        match self.shared.metrics.start(call.path(), self.caller.address()) {
            Some(request) => {
                let answer: BoxFuture<'static, Answer> = match self.check_group(&call) {
                    Ok(()) => self.dispatch(call),
                    Err(error) => Box::pin(ready(call.reject(to_status(&error)))),
                };
                Box::pin(answer.inspect(move |answer| request.finish(answer)))
            }
            None => self.dispatch(call),
        }
    }

    /// Checks that a client has opened the store of this server. `Connect` is how it finds out.
    fn check_group(&self, call: &IncomingCall) -> Result<()> {
        if call.path() == ConnectRequest::PATH {
            return Ok(());
        }
        let group = self.shared.replicated.as_ref().map_or(0, |store| store.group());
        group_id::check(call.headers(), group)
            .inspect_err(|error| report::refused(self.caller.address(), "group", error.message()))
    }

    /// Returns the response to a call.
    ///
    /// Each kind of call has a future of its own. A common one would be as large as the largest,
    /// and be copied and allocated for each small read.
    fn dispatch(self, call: IncomingCall) -> BoxFuture<'static, Answer> {
        match call.path() {
            ConnectRequest::PATH => Box::pin(call.unary(move |request| self.connect(request))),
            HeadRequest::PATH => Box::pin(call.unary(move |request| self.head(request))),
            GetRequest::PATH => Box::pin(call.responses(move |request| self.get(request))),
            PutRequest::PATH => Box::pin(call.requests(move |requests| self.put(requests))),
            DeleteRequest::PATH => Box::pin(call.unary(move |request| self.delete(request))),
            IncrementRequest::PATH => Box::pin(call.unary(move |request| self.increment(request))),
            BatchRequest::PATH => Box::pin(call.unary(move |request| self.batch(request))),
            OutcomeRequest::PATH => Box::pin(call.unary(move |request| self.outcome(request))),
            ListRequest::PATH => Box::pin(call.responses(move |request| self.list(request))),
            WatchRequest::PATH => Box::pin(call.responses(move |request| self.watch(request))),
            FlushRequest::PATH => Box::pin(call.unary(move |request| self.flush(request))),
            path => match &self.shared.replicated {
                Some(store) => answer_for_group(&**store, &self.caller, call),
                None => {
                    let message = format!(
                        "this server does not know the call {path:.200}; use a newer version of leasehold"
                    );
                    Box::pin(ready(call.reject(Status::unimplemented(message))))
                }
            },
        }
    }
}
