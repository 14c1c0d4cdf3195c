//! One connection, and the task that reads and writes its socket.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use hyper::{
    client::conn::http1::{Builder, SendRequest},
    ext::on_informational,
    rt::{Read, Write},
};
use tokio::{
    runtime::{Handle, Id},
    task::AbortHandle,
    time,
};

use super::{Request, RequestBody};

/// The largest number of interim responses to one request, such as `100 Continue`.
const MAX_INTERIM_RESPONSES: usize = 100;

/// The largest number of headers in a response. The metadata of a value can need more than the 100
/// that hyper allows by default.
const MAX_HEADERS: usize = 1_024;

/// The time limit for a connection to finish sending the last request before it is reused.
const READY_TIMEOUT: Duration = Duration::from_millis(50);

/// An open connection. Dropping it closes the socket, also in the middle of a request or a
/// response.
pub(super) struct Connection {
    pub(super) sender: SendRequest<RequestBody>,
    /// The runtime that polls the socket.
    pub(super) runtime: Id,
    /// Whether the server has refused the last write. MinIO can then close the connection.
    pub(super) may_close: bool,
    driver: AbortHandle,
}

impl Connection {
    pub(super) async fn new(stream: impl Read + Write + Unpin + Send + 'static) -> hyper::Result<Self> {
        let (sender, driver) = Builder::new().max_headers(MAX_HEADERS).handshake(stream).await?;
        let runtime = Handle::current();
        Ok(Self {
            sender,
            runtime: runtime.id(),
            may_close: false,
            driver: runtime.spawn(driver).abort_handle(),
        })
    }

    /// Closes the connection if the server sends too many interim responses to `request`.
    ///
    /// Otherwise a faulty server could occupy a processor until the request times out.
    pub(super) fn limit_interim_responses(&self, request: &mut Request) {
        let (count, driver) = (AtomicUsize::new(0), self.driver.clone());
        on_informational(request, move |_| {
            if count.fetch_add(1, Ordering::Relaxed) == MAX_INTERIM_RESPONSES {
                driver.abort();
            }
        });
    }

    /// Returns whether the connection accepts another request.
    ///
    /// Usually it does as soon as the last response was read. It never does if the server responded
    /// before it read the whole request.
    pub(super) async fn is_reusable(&mut self) -> bool {
        matches!(time::timeout(READY_TIMEOUT, self.sender.ready()).await, Ok(Ok(())))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}
