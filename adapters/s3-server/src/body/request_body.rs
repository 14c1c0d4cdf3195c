//! Receives request bodies: applies a timeout, decodes them, and verifies what the client signed.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, header, request::Parts};
use http_body::{Body as _, Frame, SizeHint};
use parking_lot::Mutex;
use s3s::{HttpRequest, S3Error, S3ErrorCode, S3Result, StdError, s3_error};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, Sleep};

use super::aws_chunked::ChunkDecoder;
use crate::{
    auth::{ChunkSignatures, hex},
    errors::{not_implemented, with_status},
};

/// The longest time without a byte of the body.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The transfer of a request body, as far as the server has read it.
#[derive(Clone, Default)]
pub(crate) struct Transfer(Arc<Mutex<TransferState>>);

#[derive(Default)]
struct TransferState {
    is_complete: bool,
    trailers: HeaderMap,
    /// `s3s` passes errors of the body on only as text. This carries the original error past it.
    abort_reason: Option<S3Error>,
}

impl Transfer {
    /// Starts the transfer of `body`. It is complete if the body is empty.
    pub(crate) fn new(body: &s3s::Body) -> Self {
        let state = TransferState { is_complete: body.is_end_stream(), ..TransferState::default() };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Returns whether the server has read the whole body.
    pub(crate) fn is_complete(&self) -> bool {
        self.0.lock().is_complete
    }

    /// Returns the headers that followed the body. They are empty before the end of the body.
    pub(crate) fn take_trailers(&self) -> HeaderMap {
        std::mem::take(&mut self.0.lock().trailers)
    }

    /// Sets the reason why the rest of the body is not read.
    pub(crate) fn set_abort_reason(&self, reason: S3Error) {
        self.0.lock().abort_reason = Some(reason);
    }

    /// Returns the reason why the transfer was aborted, if it was. Further calls return `None`.
    pub(crate) fn take_abort_reason(&self) -> Option<S3Error> {
        self.0.lock().abort_reason.take()
    }
}

/// Returns the request with its decoded body, which fails if it does not arrive as signed.
///
/// `transfer` reports the state of the body, and becomes an extension of the request.
///
/// # Errors
/// Returns `MissingContentLength` if the body is encoded and its decoded length is missing.
pub(crate) fn decode(
    mut parts: Parts,
    body: s3s::Body,
    chunk_signatures: Option<ChunkSignatures>,
    transfer: &Transfer,
) -> S3Result<HttpRequest> {
    parts.extensions.insert(transfer.clone());
    let hash = parts.headers.get("x-amz-content-sha256").and_then(|hash| hash.to_str().ok());
    let hash = hash.unwrap_or_default().to_owned();
    let decoded_length = parts.headers.get("x-amz-decoded-content-length").cloned();
    // Values of another length are keywords such as `UNSIGNED-PAYLOAD`.
    let encoding = if hash.len() == 64 {
        if decoded_length.is_some() {
            return Err(not_implemented("an aws-chunked body with a hash of the whole body"));
        }
        Encoding::Hashed { hash: Sha256::new(), expected: hash.to_ascii_lowercase() }
    } else if hash.starts_with("STREAMING-") || decoded_length.is_some() {
        // `Content-Encoding` is not reliable, because some clients omit `aws-chunked` there.
        let missing = || s3_error!(MissingContentLength, "x-amz-decoded-content-length is missing");
        parts.headers.insert(header::CONTENT_LENGTH, decoded_length.ok_or_else(missing)?);
        let is_signed = hash.starts_with("STREAMING-AWS4-HMAC-SHA256-PAYLOAD");
        Encoding::AwsChunked(Box::new(ChunkDecoder::new(chunk_signatures.filter(|_| is_signed))))
    } else {
        Encoding::Plain
    };
    let body = DecodedBody {
        body,
        encoding,
        ready: VecDeque::new(),
        timer: None,
        is_waiting: false,
        is_finished: false,
        transfer: transfer.clone(),
    };
    Ok(HttpRequest::from_parts(parts, s3s::Body::http_body_unsync(body)))
}

/// The form in which the content is in the body.
enum Encoding {
    Plain,
    /// The client signed the SHA-256 hash of the body, in hexadecimal.
    Hashed {
        hash: Sha256,
        expected: String,
    },
    AwsChunked(Box<ChunkDecoder>),
}

impl Encoding {
    /// Decodes received bytes, and appends the content to `output`.
    fn push(&mut self, bytes: Bytes, output: &mut VecDeque<Bytes>) -> S3Result<()> {
        match self {
            Self::Plain => {}
            Self::Hashed { hash, .. } => hash.update(&bytes),
            Self::AwsChunked(decoder) => return decoder.push(bytes, output),
        }
        output.push_back(bytes);
        Ok(())
    }

    /// Verifies the whole body, and returns its trailers.
    fn finish(&mut self) -> S3Result<HeaderMap> {
        match self {
            Self::Plain => Ok(HeaderMap::new()),
            Self::Hashed { hash, expected } => {
                if hex(&hash.finalize_reset()) == *expected {
                    return Ok(HeaderMap::new());
                }
                let code = S3ErrorCode::Custom("XAmzContentSHA256Mismatch".into());
                let message = "x-amz-content-sha256 does not match the body; nothing was written";
                Err(with_status(S3Error::with_message(code, message), http::StatusCode::BAD_REQUEST))
            }
            Self::AwsChunked(decoder) => decoder.finish(),
        }
    }
}

/// A request body that fails if no byte arrives for [`READ_TIMEOUT`], or if it is not as signed.
struct DecodedBody {
    body: s3s::Body,
    encoding: Encoding,
    /// Decoded content that has not been read yet.
    ready: VecDeque<Bytes>,
    timer: Option<Pin<Box<Sleep>>>,
    /// `true` while the timer is running.
    is_waiting: bool,
    is_finished: bool,
    transfer: Transfer,
}

impl DecodedBody {
    fn abort(&mut self, reason: S3Error) -> StdError {
        let message = reason.message().unwrap_or_default().to_owned();
        self.transfer.0.lock().abort_reason = Some(reason);
        self.ready.clear();
        self.is_finished = true;
        message.into()
    }

    fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<StdError> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(READ_TIMEOUT)));
        if !self.is_waiting {
            self.is_waiting = true;
            timer.as_mut().reset(Instant::now() + READ_TIMEOUT);
        }
        std::task::ready!(timer.as_mut().poll(cx));
        let seconds = READ_TIMEOUT.as_secs();
        Poll::Ready(
            self.abort(s3_error!(RequestTimeout, "no byte of the body arrived for {seconds} seconds")),
        )
    }
}

impl http_body::Body for DecodedBody {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let this = self.get_mut();
        loop {
            if let Some(bytes) = this.ready.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
            if this.is_finished {
                return Poll::Ready(None);
            }
            let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx)? else {
                return this.poll_timeout(cx).map(|error| Some(Err(error)));
            };
            this.is_waiting = false;
            let decoded = match frame.map(Frame::into_data) {
                Some(Ok(bytes)) => this.encoding.push(bytes, &mut this.ready),
                // Trailers that are not part of an `aws-chunked` body have no meaning.
                Some(Err(_)) => Ok(()),
                None => {
                    this.is_finished = true;
                    let mut transfer = this.transfer.0.lock();
                    transfer.is_complete = true;
                    this.encoding.finish().map(|trailers| transfer.trailers = trailers)
                }
            };
            if let Err(reason) = decoded {
                return Poll::Ready(Some(Err(this.abort(reason))));
            }
        }
    }

    // Readers must poll until the end, because verification can fail there.
    fn is_end_stream(&self) -> bool {
        self.ready.is_empty() && self.is_finished
    }

    fn size_hint(&self) -> SizeHint {
        match self.encoding {
            Encoding::AwsChunked(_) => SizeHint::default(),
            Encoding::Plain | Encoding::Hashed { .. } => self.body.size_hint(),
        }
    }
}
