//! Sends the content of a value as the body of a response.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::Stream;
use leasehold_core::{Body, BoxStream, Error, Result};
use parking_lot::Mutex;
use s3s::dto::StreamingBlob;

/// Converts the content of a value to a response body.
///
/// An error of the store closes the connection, so that the client does not take a part for the
/// whole.
pub(crate) fn from_store(body: Body) -> StreamingBlob {
    match body.try_into_bytes() {
        Ok(bytes) => s3s::Body::from(bytes).into(),
        Err(body) => StreamingBlob::wrap::<_, Error>(SyncStream(Mutex::new(body.into_stream()))),
    }
}

/// A stream that implements `Sync`, which `s3s` requires. It is never shared, so the lock never
/// blocks.
struct SyncStream(Mutex<BoxStream<'static, Result<Bytes>>>);

impl Stream for SyncStream {
    type Item = Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.get_mut().as_mut().poll_next(cx)
    }
}
