//! [`Link`]: carries the messages of one process, and loses, delays and repeats them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use http_body_util::{BodyExt, Full};
use leasehold_core::{BoxFuture, Bytes};
use leasehold_grpc::{IncomingCall, Request};
use tokio::sync::oneshot;
use tonic::{ConnectError, body::Body};
use tower::{BoxError, Service};

use super::world::World;
use crate::{
    messages::{SnapshotRequest, WriteRequest},
    peers::MAX_MESSAGE_BYTES,
};

/// The longest time after which a sender notices that its connection is dead, as in `peers.rs`.
const MAX_TIMEOUT_MILLIS: u64 = 2_000;

type Response = Result<http::Response<Body>, BoxError>;

/// The connection of a process to a machine.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) world: World,
    pub(super) from: usize,
    pub(super) to: usize,
    /// Whether the sending process runs.
    pub(super) is_running: Arc<AtomicBool>,
}

impl Service<http::Request<Body>> for Link {
    type Response = http::Response<Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Response>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}

impl Link {
    async fn send(self, request: http::Request<Body>) -> Response {
        if !self.is_running.load(Ordering::Relaxed) {
            return Err("the process has ended".into());
        }
        let (head, body) = request.into_parts();
        let content = body.collect().await?.to_bytes();
        if head.uri.path() == SnapshotRequest::PATH {
            let time = self.world.network().snapshot_time;
            tokio::time::sleep(time).await;
        }
        let (sender, response) = oneshot::channel();
        let copy = |content: Bytes| http::Request::from_parts(head.clone(), Body::new(Full::new(content)));
        let repeated = self.world.network().repeated;
        if self.world.chance(repeated) {
            // A copy arrives at another time. Its response is ignored.
            let (ignored, _) = oneshot::channel();
            self.world.spawn_detached(self.clone().deliver(copy(content.clone()), ignored));
            // A member relies on a refusal of its write, because TCP delivers no copies. A write
            // arrives twice only if its sender has no response, and sends it again.
            if head.uri.path() == WriteRequest::PATH {
                return Err("the connection is dead".into());
            }
        }
        self.world.spawn_detached(self.clone().deliver(copy(content), sender));
        match response.await {
            Ok(response) => response,
            Err(_) => {
                self.world.sleep_millis(0..MAX_TIMEOUT_MILLIS).await;
                Err("the connection is dead".into())
            }
        }
    }

    /// Performs a call at the receiver. Drops `sender` if a message is lost.
    async fn deliver(self, request: http::Request<Body>, sender: oneshot::Sender<Response>) {
        if !self.transfer(self.from, self.to).await {
            return;
        }
        let response = match self.world.process(self.to) {
            None => Err(ConnectError("connection refused".into()).into()),
            Some(process) => {
                let call = IncomingCall::new(request, MAX_MESSAGE_BYTES);
                let response = process.clone().answer(call).await.into_http();
                let is_same = |current: Arc<_>| Arc::ptr_eq(&current, &process);
                if !self.world.process(self.to).is_some_and(is_same) {
                    return;
                }
                Ok(response)
            }
        };
        if self.transfer(self.to, self.from).await {
            _ = sender.send(response);
        }
    }

    /// Waits until a message arrives. Returns `false` if it is lost.
    async fn transfer(&self, from: usize, to: usize) -> bool {
        let delayed = self.world.network().delayed;
        let millis = if self.world.chance(delayed) { 1..400 } else { 1..6 };
        self.world.sleep_millis(millis).await;
        let (is_cut, loss) = {
            let network = self.world.network();
            (network.cuts.contains(&(from, to)), network.loss)
        };
        !is_cut && !self.world.chance(loss)
    }
}
