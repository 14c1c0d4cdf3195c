//! Receives the body of a `PutObject` or `UploadPart` request.

use leasehold_core::Body;
use s3s::{S3Request, S3Result, dto};

use crate::{
    backend::Backend,
    body::{
        checksums::{self, Algorithm, ChecksumVerifier},
        request_body::Transfer,
        verified_body::{self, BodyStatus},
    },
};

/// A request body that is ready to be written to the store.
pub(super) struct ReceivedBody {
    pub(super) body: Body,
    /// Has the computed checksums after the body was written.
    pub(super) status: BodyStatus,
    /// The checksum to store with the object: its algorithm and value.
    pub(super) stored_checksum: Option<(Algorithm, String)>,
    /// The MD5 hash to store with the object, if the client sent it.
    pub(super) stored_md5: Option<String>,
}

impl ReceivedBody {
    /// Receives `body`. If `algorithm` is given, its checksum is computed in any case.
    pub(super) async fn receive<T>(
        backend: &Backend,
        body: Option<dto::StreamingBlob>,
        content_length: Option<i64>,
        request: &S3Request<T>,
        algorithm: Option<Algorithm>,
    ) -> S3Result<Self> {
        let transfer = request.extensions.get::<Transfer>().cloned().unwrap_or_default();
        let blob = body.unwrap_or_else(|| dto::StreamingBlob::from(s3s::Body::empty()));
        let size = verified_body::checked_size(&blob, content_length, backend.max_value_bytes)?;
        let is_buffered = size <= verified_body::MAX_BUFFERED_BYTES;
        let mut verifier = ChecksumVerifier::from_headers(&request.headers, transfer.clone())?;
        if let Some(algorithm) = algorithm {
            verifier.compute(algorithm);
        } else if backend.max_attributes_bytes.is_some() && !verifier.has_checksum() && is_buffered {
            verifier.compute(Algorithm::DEFAULT);
        }
        let expected = verifier.expected_checksum().map(|(algorithm, value)| (algorithm, value.to_owned()));
        let (body, status) = verified_body::receive(blob, size, verifier, transfer).await?;
        let (body, is_counter) = verified_body::check_counter(body);
        let stored_checksum = if is_counter {
            None
        } else if is_buffered {
            let computed = status.checksum();
            checksums::preferred(&computed).map(|(algorithm, value)| (algorithm, value.to_owned()))
        } else {
            // The store needs the attributes before the body. A trailer arrives too late.
            expected
        };
        let md5 = request.headers.get("content-md5").and_then(|md5| md5.to_str().ok());
        let stored_md5 = md5.filter(|_| !is_counter).map(str::to_owned);
        Ok(Self { body, status, stored_checksum, stored_md5 })
    }
}
