//! The bodies that the proxy forwards: streamed, buffered or truncated.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, Incoming, SizeHint};

use crate::faulty_stream::StreamControl;

pub(crate) enum RelayBody {
    Streamed(Incoming),
    Buffered(Full<Bytes>),
    Truncated(TruncatedBody),
}

impl RelayBody {
    pub(crate) fn buffered(bytes: Bytes) -> Self {
        Self::Buffered(Full::new(bytes))
    }

    /// Sends the first `bytes` of `body`, but at most all except the last byte. Then closes the
    /// connection of `control`.
    pub(crate) fn truncated(body: Incoming, bytes: u64, control: StreamControl) -> Self {
        let remaining = match body.size_hint().exact() {
            Some(length) => bytes.min(length.saturating_sub(1)),
            None => bytes,
        };
        Self::Truncated(TruncatedBody { body, remaining, control })
    }
}

impl Body for RelayBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        match self.get_mut() {
            Self::Streamed(body) => Pin::new(body).poll_frame(cx),
            Self::Buffered(body) => Pin::new(body).poll_frame(cx).map_err(|never| match never {}),
            Self::Truncated(body) => body.poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Streamed(body) => body.is_end_stream(),
            Self::Buffered(body) => body.is_end_stream(),
            Self::Truncated(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Streamed(body) => body.size_hint(),
            Self::Buffered(body) => body.size_hint(),
            // `Content-Length` must announce the whole body. Otherwise the truncated one looks
            // complete.
            Self::Truncated(truncated) => truncated.body.size_hint(),
        }
    }
}

pub(crate) struct TruncatedBody {
    body: Incoming,
    /// The number of bytes to send before the connection closes.
    remaining: u64,
    control: StreamControl,
}

impl TruncatedBody {
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        // Trailers also end the body, because they follow its last byte.
        if self.remaining > 0
            && let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)?)
            && let Ok(mut data) = frame.into_data()
        {
            let length = u64::try_from(data.len()).unwrap_or(u64::MAX).min(self.remaining);
            data.truncate(usize::try_from(length).unwrap_or(usize::MAX));
            self.remaining -= length;
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        // After an error, hyper would discard data that it has not written yet. Instead, the
        // connection closes after the next flush.
        self.remaining = 0;
        self.control.close_when_flushed();
        Poll::Pending
    }
}
