//! Receives the body of an object or a part, and verifies its length and checksums.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use leasehold_core::{Body, Error};
use parking_lot::Mutex;
use s3s::{
    S3Error, S3Result,
    dto::{Checksum, StreamingBlob},
    s3_error,
    stream::ByteStream as _,
};

use super::{checksums::ChecksumVerifier, request_body::Transfer};
use crate::errors::store_error;

/// The largest body that is buffered before it is written to the store. Stores write buffered
/// values with less effort than streams.
pub(crate) const MAX_BUFFERED_BYTES: u64 = 256 << 10;

/// The result of verifying a body: its checksums or the reason for rejecting it.
///
/// The store reads the body while it is being verified. If verification fails, the store only
/// reports that its input failed, and this contains the reason. It is empty until verification has
/// ended.
#[derive(Clone, Default)]
pub(crate) struct BodyStatus(Arc<Mutex<Option<S3Result<Checksum>>>>);

impl BodyStatus {
    fn set(&self, result: S3Result<Checksum>) {
        *self.0.lock() = Some(result);
    }

    /// Returns the checksums that were computed from the body.
    pub(crate) fn checksum(&self) -> Checksum {
        match &*self.0.lock() {
            Some(Ok(checksum)) => checksum.clone(),
            _ => Checksum::default(),
        }
    }

    /// Takes the reason why the body was rejected, if it was.
    pub(crate) fn take_error(&self) -> Option<S3Error> {
        self.0.lock().take().and_then(Result::err)
    }

    /// Returns the error for a failed write.
    ///
    /// This is the reason for rejecting the body, or else the error of the store.
    pub(crate) fn write_error(&self, error: Error) -> S3Error {
        match self.0.lock().take() {
            Some(Err(reason)) if !error.is_indeterminate() => reason,
            _ => store_error(error),
        }
    }

    /// Returns whether the body was rejected.
    pub(crate) fn is_rejected(&self) -> bool {
        matches!(*self.0.lock(), Some(Err(_)))
    }
}

/// Returns the size of a body, from the transfer or from the header.
///
/// # Errors
/// - `MissingContentLength` if the size is unknown
/// - `EntityTooLarge` if the body is larger than `max_bytes`
pub(crate) fn checked_size(
    blob: &StreamingBlob,
    content_length: Option<i64>,
    max_bytes: u64,
) -> S3Result<u64> {
    let announced = content_length.and_then(|length| u64::try_from(length).ok());
    let exact = blob.remaining_length().exact().map(|length| length as u64);
    let size = exact.or(announced).ok_or_else(|| {
        s3_error!(
            MissingContentLength,
            "the length of the body is missing; send Content-Length or x-amz-decoded-content-length"
        )
    })?;
    if size > max_bytes {
        return Err(s3_error!(
            EntityTooLarge,
            "a body of {size} bytes is over the limit of {max_bytes} bytes; nothing was written"
        ));
    }
    Ok(size)
}

/// Receives a body of `size` bytes, and verifies it like [`verify`].
pub(crate) async fn receive(
    blob: StreamingBlob,
    size: u64,
    checksums: ChecksumVerifier,
    transfer: Transfer,
) -> S3Result<(Body, BodyStatus)> {
    verify(with_exact_size(blob, size, transfer), size, checksums).await
}

/// Returns the `size` bytes in `chunks` as a body for the store.
///
/// A small body is returned after it has arrived and been verified. A large body is returned as a
/// stream, which fails before its last chunk if verification fails.
pub(crate) async fn verify(
    chunks: BoxStream<'static, S3Result<Bytes>>,
    size: u64,
    checksums: ChecksumVerifier,
) -> S3Result<(Body, BodyStatus)> {
    let status = BodyStatus::default();
    let chunks = with_checksums(chunks, checksums, status.clone());
    if size > MAX_BUFFERED_BYTES {
        let to_store_error =
            |rejected: BodyRejected| Error::invalid_input("the body was rejected").with_source(rejected);
        let chunks = chunks.map(move |chunk| chunk.map_err(to_store_error)).boxed();
        return Ok((Body::from_stream(chunks, Some(size)), status));
    }
    match collect(chunks, size).await {
        Ok(bytes) => Ok((bytes.into(), status)),
        Err(BodyRejected) => Err(status.take_error().unwrap_or_else(|| s3_error!(IncompleteBody))),
    }
}

/// Returns `body`, and whether the store can treat it as a counter and increment it.
///
/// Checksums must not be stored with a counter, because they would be wrong after an increment.
pub(crate) fn check_counter(body: Body) -> (Body, bool) {
    const MAX_BYTES: usize = 64;
    match body.try_into_bytes() {
        Ok(bytes) => {
            let text = std::str::from_utf8(&bytes).ok().filter(|text| text.len() <= MAX_BYTES);
            let is_counter = text.is_some_and(|text| text.trim_ascii().parse::<i64>().is_ok());
            (bytes.into(), is_counter)
        }
        Err(body) => (body, false),
    }
}

/// The body was rejected. [`BodyStatus`] has the reason.
#[derive(Debug)]
pub(crate) struct BodyRejected;

impl std::fmt::Display for BodyRejected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the length or a checksum of the body is wrong")
    }
}

impl std::error::Error for BodyRejected {}

/// Collects a small body. Most of them arrive in one chunk, which is then not copied.
async fn collect(
    mut chunks: BoxStream<'static, Result<Bytes, BodyRejected>>,
    size: u64,
) -> Result<Bytes, BodyRejected> {
    let first = match chunks.next().await {
        None => return Ok(Bytes::new()),
        Some(first) => first?,
    };
    let Some(second) = chunks.next().await else { return Ok(first) };
    let mut buffer = BytesMut::with_capacity(size as usize);
    buffer.extend_from_slice(&first);
    buffer.extend_from_slice(&second?);
    while let Some(chunk) = chunks.next().await {
        buffer.extend_from_slice(&chunk?);
    }
    Ok(buffer.freeze())
}

/// Returns the chunks of `blob`, followed by an error if it does not have exactly `size` bytes.
pub(crate) fn with_exact_size(
    blob: StreamingBlob,
    size: u64,
    transfer: Transfer,
) -> BoxStream<'static, S3Result<Bytes>> {
    stream::try_unfold((blob, size, transfer), |(mut blob, remaining, transfer)| async move {
        let Some(chunk) = blob.next().await else {
            return if remaining == 0 {
                Ok(None)
            } else {
                Err(s3_error!(
                    IncompleteBody,
                    "the body ended {remaining} bytes too early; nothing was written"
                ))
            };
        };
        let chunk = chunk.map_err(|_| {
            transfer.take_abort_reason().unwrap_or_else(|| {
                s3_error!(
                    IncompleteBody,
                    "the connection failed before the end of the body; nothing was written"
                )
            })
        })?;
        let remaining = remaining.checked_sub(chunk.len() as u64).ok_or_else(|| {
            s3_error!(IncompleteBody, "the body is longer than announced; nothing was written")
        })?;
        Ok(Some((chunk, (blob, remaining, transfer))))
    })
    .boxed()
}

/// Verifies the checksums of `chunks`.
///
/// The last chunk is returned only after verification. A reader that has received the whole body
/// can therefore be sure that it is correct.
pub(crate) fn with_checksums(
    chunks: BoxStream<'static, S3Result<Bytes>>,
    checksums: ChecksumVerifier,
    status: BodyStatus,
) -> BoxStream<'static, Result<Bytes, BodyRejected>> {
    let body = VerifiedBody { chunks, checksums: Some(checksums), status, delayed: None };
    stream::unfold(body, |mut body| async move {
        let chunk = body.next().await?;
        Some((chunk, body))
    })
    .boxed()
}

struct VerifiedBody {
    chunks: BoxStream<'static, S3Result<Bytes>>,
    /// `None` after the end of the body or an error.
    checksums: Option<ChecksumVerifier>,
    status: BodyStatus,
    /// The latest chunk, which is returned when the next one has arrived.
    delayed: Option<Bytes>,
}

impl VerifiedBody {
    async fn next(&mut self) -> Option<Result<Bytes, BodyRejected>> {
        loop {
            let checksums = self.checksums.as_mut()?;
            match self.chunks.next().await {
                Some(Ok(chunk)) if chunk.is_empty() => {}
                Some(Ok(chunk)) => {
                    checksums.update(&chunk);
                    if let Some(previous) = self.delayed.replace(chunk) {
                        return Some(Ok(previous));
                    }
                }
                Some(Err(error)) => {
                    self.checksums = None;
                    self.status.set(Err(error));
                    return Some(Err(BodyRejected));
                }
                None => {
                    let result = self.checksums.take().map(ChecksumVerifier::finish)?;
                    let is_rejected = result.is_err();
                    self.status.set(result);
                    return if is_rejected { Some(Err(BodyRejected)) } else { self.delayed.take().map(Ok) };
                }
            }
        }
    }
}
