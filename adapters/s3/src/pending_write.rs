//! A write of one value that is sent until its outcome is known.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use leasehold_core::{
    Attributes, ErrorKind, Key, Precondition, ReadBack, Result, SendOutcome, Version, WriteError,
    WriteResolver,
    safety::{UNFINISHED_RESTORE, is_job_key},
    transfer::Link,
};
use serde::Deserialize;

use crate::{
    client::S3Client,
    error_response::{ErrorClass, ErrorResponse, printable},
    headers::{self, header_value},
    request::{S3Request, SendError},
    resolve::{Attempt, ResolvableWrite, resolve},
    write_history::{WriteHistory, WriteId},
    xml,
};

const CHECKSUM: HeaderName = HeaderName::from_static("x-amz-checksum-crc64nvme");

/// The time limit for completing a multipart upload. The server sends white space meanwhile.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(600);

/// The `If-None-Match` value that matches every existing value.
pub(crate) const ANY_ETAG: HeaderValue = HeaderValue::from_static("*");

/// A write of one value. Every attempt sends the same request.
#[derive(Debug)]
pub(crate) struct PendingWrite<'a> {
    pub(crate) key: &'a Key,
    pub(crate) request: S3Request<'a>,
    pub(crate) precondition: &'a Precondition,
    pub(crate) id: WriteId,
    /// `true` if the request completes a multipart upload. The response can then have status 200
    /// and contain an error.
    pub(crate) completes_upload: bool,
    /// See [`ResolvableWrite::is_probe`].
    pub(crate) is_probe: bool,
}

impl<'a> PendingWrite<'a> {
    /// Creates a write that sends the whole value in one request.
    pub(crate) fn put(
        client: &S3Client,
        key: &'a Key,
        body: Bytes,
        precondition: &'a Precondition,
        attributes: &Attributes,
        previous_writes: &WriteHistory,
    ) -> Result<Self> {
        let id = WriteId::random(&client.environment);
        let mut request = S3Request::new(Method::PUT, Some(key));
        request.headers.clone_from(&client.new_value_headers);
        headers::insert_metadata(&mut request.headers, attributes, &id, previous_writes)?;
        insert_precondition(client, &mut request.headers, precondition)?;
        let checksum = crc_fast::checksum(CrcAlgorithm::Crc64Nvme, &body).to_be_bytes();
        request.headers.insert(CHECKSUM, header_value(&BASE64_STANDARD.encode(checksum))?);
        request.is_transfer = body.len() > Link::MAX_SMALL_BYTES;
        request.body = body;
        Ok(Self { key, request, precondition, id, completes_upload: false, is_probe: false })
    }

    /// Sends the write until its outcome is known. Returns the version of the value.
    pub(crate) async fn execute(&self, client: &S3Client) -> Result<Version, WriteError> {
        let resolver = match self.completes_upload {
            // An upload can be completed only once, which makes each completion conditional.
            true => WriteResolver::new(&Precondition::Absent, client.retry.max_attempts).slow(),
            false => WriteResolver::new(self.precondition, client.retry.max_attempts),
        };
        let resolver = resolver.must_not_be_late(self.key.ends_with(UNFINISHED_RESTORE));
        resolve(client, self, resolver.repeatable(is_job_key(self.key))).await
    }

    async fn read_key(&self, client: &S3Client) -> ReadBack {
        let response = match client.send(&S3Request::new(Method::HEAD, Some(self.key))).await {
            Ok(response) => response,
            Err(error) if error.class() == Some(ErrorClass::NoSuchKey) => {
                return match self.precondition {
                    Precondition::Absent => ReadBack::Expected,
                    _ => ReadBack::Other,
                };
            }
            Err(error) => return ReadBack::Failed(client.to_error(error)),
        };
        let version = match headers::version(response.headers()) {
            Ok(version) => version,
            Err(error) => return ReadBack::Failed(error),
        };
        let history = WriteHistory::from_headers(response.headers());
        if history.newest_is(&self.id) {
            ReadBack::Own(version)
        } else if history.contains(&self.id) {
            // The write was applied, and another one has replaced it since.
            ReadBack::Own(self.id.replaced_version())
        } else if *self.precondition == Precondition::Matches(version) {
            ReadBack::Expected
        } else {
            ReadBack::Other
        }
    }

    fn completion_outcome(&self, client: &S3Client, headers: &HeaderMap, document: &Bytes) -> Attempt {
        match xml::parse::<CompleteMultipartUploadResult>(document, "CompleteMultipartUploadResult") {
            Ok(result) => Attempt::Other(SendOutcome::Applied(headers::version_of_etag(&printable(
                &result.etag,
                1_024,
            )))),
            Err(_) => {
                let response = ErrorResponse::from_success_body(headers, document);
                self.failure_outcome(client, SendError::Rejected(response))
            }
        }
    }

    fn failure_outcome(&self, client: &S3Client, error: SendError) -> Attempt {
        let class = error.class();
        let has_no_response = matches!(error, SendError::NoResponse(_));
        let error = client.to_error(error);
        Attempt::Other(match class {
            Some(ErrorClass::PreconditionFailed) => SendOutcome::PreconditionFailed,
            // A missing value does not have the expected version.
            Some(ErrorClass::NoSuchKey) if matches!(self.precondition, Precondition::Matches(_)) => {
                SendOutcome::PreconditionFailed
            }
            // S3 discards the upload after this error. The caller must start a new one.
            Some(ErrorClass::ConditionalRequestConflict) if self.completes_upload => {
                SendOutcome::Rejected(error.retryable(true))
            }
            Some(ErrorClass::ConditionalRequestConflict | ErrorClass::RateLimited) => {
                return Attempt::Refused(error);
            }
            Some(ErrorClass::Throttled) => SendOutcome::Throttled(error),
            // An earlier copy of the request may have completed the upload.
            Some(ErrorClass::ServerError | ErrorClass::NoSuchUpload) => SendOutcome::ServerError(error),
            Some(ErrorClass::GatewayError) => SendOutcome::NoResponse(error),
            Some(ErrorClass::Damaged) => SendOutcome::NotApplied(error),
            Some(_) => SendOutcome::Rejected(error),
            None if has_no_response => SendOutcome::NoResponse(error),
            None if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) => {
                SendOutcome::NotApplied(error)
            }
            None => SendOutcome::Rejected(error),
        })
    }
}

impl ResolvableWrite for PendingWrite<'_> {
    fn key(&self) -> &Key {
        self.key
    }

    fn precondition(&self) -> &Precondition {
        self.precondition
    }

    fn is_probe(&self) -> bool {
        self.is_probe
    }

    fn is_transfer(&self) -> bool {
        self.request.is_transfer
    }

    async fn send(&self, client: &S3Client) -> Attempt {
        match client.send(&self.request).await {
            Ok(response) if self.completes_upload => {
                let (head, body) = response.into_parts();
                let timeout = COMPLETION_TIMEOUT.max(client.timeout);
                match client.read_document_within(body, timeout).await {
                    Ok(document) => self.completion_outcome(client, &head.headers, &document),
                    Err(error) => Attempt::Other(SendOutcome::NoResponse(client.to_error(error))),
                }
            }
            // If the response has no version, reading the key back finds it.
            Ok(response) => Attempt::Other(
                headers::version(response.headers())
                    .map_or_else(SendOutcome::NoResponse, SendOutcome::Applied),
            ),
            Err(error) => self.failure_outcome(client, error),
        }
    }

    async fn read_back(&self, client: &S3Client) -> ReadBack {
        let found = self.read_key(client).await;
        if !matches!(found, ReadBack::Other)
            || !self.completes_upload
            || *self.precondition != Precondition::None
        {
            return found;
        }
        // The parts of an upload can be listed until it is completed.
        let mut request = S3Request::new(Method::GET, Some(self.key));
        request.query = [&[("max-parts", "1")], &self.request.query[..]].concat();
        match client.send(&request).await {
            Ok(_) => ReadBack::Expected,
            Err(error) => ReadBack::Failed(client.to_error(error)),
        }
    }
}

/// Inserts the header for a precondition.
///
/// # Errors
/// [`Conflict`](ErrorKind::Conflict) if no value can have the expected version.
pub(crate) fn insert_precondition(
    client: &S3Client,
    headers: &mut HeaderMap,
    precondition: &Precondition,
) -> Result<()> {
    match precondition {
        Precondition::None => {}
        Precondition::Absent => {
            headers.insert(header::IF_NONE_MATCH, ANY_ETAG);
        }
        Precondition::Matches(version) => {
            let is_unquoted = client.server.as_ref().is_some_and(|it| it.in_memory().needs_unquoted_etag());
            let etag = if_match(version, is_unquoted)
                .ok_or_else(|| WriteError::Conflict.into_error(precondition))?;
            headers.insert(header::IF_MATCH, etag);
        }
    }
    Ok(())
}

/// Returns the value of `If-Match` for a write, or `None` if no value can have this version.
pub(crate) fn if_match(version: &Version, is_unquoted: bool) -> Option<HeaderValue> {
    match headers::etag(version)? {
        // Without quotes, these would match each value.
        _ if is_unquoted && matches!(version.as_str(), "" | "*") => None,
        _ if is_unquoted => header_value(version.as_str()).ok(),
        quoted => Some(quoted),
    }
}

#[derive(Deserialize)]
struct CompleteMultipartUploadResult {
    #[serde(rename = "ETag")]
    etag: String,
}
