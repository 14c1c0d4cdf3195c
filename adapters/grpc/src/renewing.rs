//! [`RenewingChannel`]: a connection whose certificates can change.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use leasehold_core::{BoxFuture, Result};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tonic::{
    Code, Status,
    body::Body,
    transport::{self, Channel},
};
use tower::{Service, ServiceExt};

use crate::Certificates;

type Connect = dyn Fn(&Certificates) -> Result<Channel> + Send + Sync;
type Renew = dyn Fn(bool) -> Option<Certificates> + Send + Sync;

/// A channel that connects again when its certificates have changed. Clones share the connection.
///
/// Calls in flight complete on the old connection.
#[derive(Clone)]
pub struct RenewingChannel(Arc<Inner>);

struct Inner {
    connect: Box<Connect>,
    renew: Box<Renew>,
    current: Mutex<(Certificates, Channel)>,
    /// Whether a request has failed since the last call of `renew`.
    has_failed: AtomicBool,
    /// The runtime of the connection. A call can come from another one, which may end earlier.
    runtime: Handle,
}

impl RenewingChannel {
    /// Creates a channel with `connect`. Must be called in a Tokio runtime.
    ///
    /// Calls `renew` before each HTTP request, with `true` after a request has failed. If it
    /// returns other certificates that `connect` accepts, they replace the current ones.
    ///
    /// # Errors
    /// Returns the error of `connect` for the first certificates.
    pub fn new(
        certificates: Certificates,
        connect: impl Fn(&Certificates) -> Result<Channel> + Send + Sync + 'static,
        renew: impl Fn(bool) -> Option<Certificates> + Send + Sync + 'static,
    ) -> Result<Self> {
        let channel = connect(&certificates)?;
        Ok(Self(Arc::new(Inner {
            connect: Box::new(connect),
            renew: Box::new(renew),
            current: Mutex::new((certificates, channel)),
            has_failed: AtomicBool::new(false),
            runtime: Handle::current(),
        })))
    }
}

impl Inner {
    fn channel(&self) -> Channel {
        let renewed = (self.renew)(self.has_failed.swap(false, Ordering::Relaxed));
        let mut current = self.current.lock();
        if let Some(certificates) = renewed.filter(|certificates| *certificates != current.0) {
            let _runtime = self.runtime.enter();
            // This fails if only one of a certificate and its key has been replaced so far.
            if let Ok(channel) = (self.connect)(&certificates) {
                *current = (certificates, channel);
            }
        }
        current.1.clone()
    }
}

impl Service<http::Request<Body>> for RenewingChannel {
    type Response = http::Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let inner = self.0.clone();
        Box::pin(async move {
            let response = inner.channel().oneshot(request).await;
            if response.as_ref().map_or(true, is_refusal) {
                inner.has_failed.store(true, Ordering::Relaxed);
            }
            response
        })
    }
}

/// Returns `true` if the response can mean that the server has stopped trusting the certificate.
fn is_refusal(response: &http::Response<Body>) -> bool {
    Status::from_header_map(response.headers()).is_some_and(|status| status.code() == Code::Unavailable)
}

impl fmt::Debug for RenewingChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RenewingChannel").finish_non_exhaustive()
    }
}
