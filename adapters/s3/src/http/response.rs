//! The body of a response.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use leasehold_core::{Error, ErrorKind, Result};
use tokio::time::{Instant, timeout_at};

use super::{BoxedError, connection::Connection, pool::Pool, timeout_error};

/// The number of bytes that a server must send within the time limit.
///
/// A limit for each chunk would not end a body that arrives byte by byte.
const MIN_BYTES_WITHIN_TIMEOUT: usize = 4 << 10;

/// The body of a response, and its connection. Dropping it before its end closes the connection.
pub(crate) struct ResponseBody {
    incoming: Incoming,
    /// `None` after the end of the body or an error.
    connection: Option<Connection>,
    /// Receives the connection at the end of the body.
    pool: Arc<Pool>,
    /// The time waited for `recent_bytes`. The time between the calls of the reader does not count.
    waited: Duration,
    recent_bytes: usize,
}

impl ResponseBody {
    pub(super) fn new(incoming: Incoming, connection: Connection, pool: Arc<Pool>) -> Self {
        let mut body =
            Self { incoming, connection: Some(connection), pool, waited: Duration::ZERO, recent_bytes: 0 };
        if body.incoming.is_end_stream() {
            body.release();
        }
        body
    }

    /// Returns the number of unread bytes, or `None` if the server sent no length.
    pub(crate) fn remaining(&self) -> Option<u64> {
        self.incoming.size_hint().exact()
    }

    /// Returns the next chunk, or `None` at the end.
    ///
    /// # Errors
    /// A retryable error if the connection breaks, or the next 4 KiB take longer than `timeout`.
    pub(crate) async fn next(&mut self, timeout: Duration) -> Result<Option<Bytes>> {
        let start = Instant::now();
        let chunk = timeout_at(start + timeout.saturating_sub(self.waited), self.next_frame()).await;
        let chunk = chunk.map_err(|_| timeout_error(timeout))?.map_err(body_error)?;
        self.waited += start.elapsed();
        self.recent_bytes += chunk.as_ref().map_or(0, Bytes::len);
        if self.recent_bytes >= MIN_BYTES_WITHIN_TIMEOUT {
            (self.waited, self.recent_bytes) = (Duration::ZERO, 0);
        }
        Ok(chunk)
    }

    async fn next_frame(&mut self) -> hyper::Result<Option<Bytes>> {
        let chunk = loop {
            match self.incoming.frame().await.transpose() {
                // Ignore trailers.
                Ok(Some(frame)) if !frame.is_data() => {}
                Ok(frame) => break frame.and_then(|frame| frame.into_data().ok()),
                Err(error) => {
                    self.connection = None;
                    return Err(error);
                }
            }
        };
        if chunk.is_none() || self.incoming.is_end_stream() {
            self.release();
        }
        Ok(chunk)
    }

    /// Reads the whole body. Copies it, because a chunk would keep the whole buffer of hyper in
    /// memory.
    ///
    /// # Errors
    /// An error if the body has more than `max_bytes` bytes or is incomplete.
    pub(crate) async fn collect(mut self, max_bytes: usize, timeout: Duration) -> Result<Bytes> {
        let announced = self.remaining().map_or(0, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        let too_long = || body_error(format!("the response has more than {max_bytes} bytes"));
        if announced > max_bytes {
            return Err(too_long());
        }
        let mut bytes = Vec::with_capacity(announced);
        while let Some(chunk) = self.next(timeout).await? {
            if chunk.len() > max_bytes - bytes.len() {
                return Err(too_long());
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes.into())
    }

    /// Puts the connection back into the pool.
    fn release(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.pool.put(connection);
        }
    }
}

/// Returns the error for a response whose body cannot be read to its end.
fn body_error(source: impl Into<BoxedError>) -> Error {
    Error::new(ErrorKind::Unavailable, "the response is incomplete; try again").with_source(source.into())
}

impl fmt::Debug for ResponseBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ResponseBody")
    }
}
