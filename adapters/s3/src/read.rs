//! Reads a value, a range of it, or only its metadata.

use std::ops::Range;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use leasehold_core::{
    Body, ByteRange, Error, ErrorKind, GetOptions, GetResult, Key, Metadata, Object, Result, Version,
};

use crate::{
    bucket,
    checksum::Checksum,
    client::S3Client,
    error_response::ErrorClass,
    headers::{self, missing_length},
    range::{RequestedRange, parse_content_range},
    request::{Content, S3Request, S3Response, SendError},
    store::S3,
};

const CHECKSUM_MODE: HeaderName = HeaderName::from_static("x-amz-checksum-mode");
const ENABLED: HeaderValue = HeaderValue::from_static("ENABLED");

/// The largest value that is read into memory before `get` returns, and read again if the
/// connection breaks.
const MAX_BUFFERED_BYTES: u64 = 256 << 10;

/// The largest number of requests for a range if the value changes meanwhile.
const MAX_RANGE_ATTEMPTS: u32 = 4;

/// Reads the metadata of a value. Returns `None` if the key does not exist.
pub(crate) async fn head(client: &S3Client, key: &Key) -> Result<Option<Metadata>> {
    match client.send_idempotent(&S3Request::new(Method::HEAD, Some(key)), 0).await {
        Ok(response) => {
            let size = headers::content_length(&response.head.headers).ok_or_else(missing_length)?;
            headers::metadata(&response.head.headers, size).map(Some)
        }
        Err(error) if error.class() == Some(ErrorClass::NoSuchKey) => {
            bucket::check_exists(client).await.map(|()| None)
        }
        // The response to a `HEAD` cannot name the reason, such as expired credentials.
        Err(SendError::Rejected(response)) if response.status == StatusCode::BAD_REQUEST => {
            let request = get_request(key, Some(HeaderValue::from_static("bytes=0-0")), None, None);
            Err(client.to_error(match Box::pin(client.send(&request)).await {
                Err(SendError::Rejected(named)) if named.status == response.status => {
                    SendError::Rejected(named)
                }
                _ => SendError::Rejected(response),
            }))
        }
        Err(error) => Err(client.to_error(error)),
    }
}

impl S3 {
    /// Reads a value or a range of it. A large body continues after a broken connection.
    pub(crate) async fn get_value(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let (result, checksum) = get(&self.client, key, options).await?;
        let result = self.client.http.link.download(self, key, result, |store, key, options| async move {
            Ok(get(&store.client, &key, options).await?.0)
        });
        match (result, checksum) {
            (GetResult::Found(mut object), Some(checksum)) if object.body.as_bytes().is_none() => {
                let (store, key, size) = (self.clone(), key.clone(), object.body.size());
                let chunks = checksum.verify_stream(object.body.into_stream());
                let chunks = chunks.map_err(move |error| store.annotate("get", &key)(error));
                object.body = Body::from_stream(chunks.boxed(), size);
                Ok(GetResult::Found(object))
            }
            (result, _) => Ok(result),
        }
    }
}

/// Reads a value or a range of it. Also returns the checksum of a body that is not in memory.
///
/// If the server cannot satisfy the range, its offsets are computed from the size of the value.
/// HTTP servers disagree about ranges at the end of a value, and about empty ones.
async fn get(client: &S3Client, key: &Key, options: GetOptions) -> Result<(GetResult, Option<Checksum>)> {
    let GetOptions { range: requested, if_none_match, .. } = options;
    // Computed offsets are valid only for the version whose size was read.
    let (mut range, mut only_version) = (requested, None);
    for _ in 0..MAX_RANGE_ATTEMPTS {
        let range_header = match RequestedRange::new(range)? {
            RequestedRange::Full => None,
            RequestedRange::Part(header) => Some(header),
            RequestedRange::Empty => {
                let result = match head(client, key).await? {
                    None => GetResult::NotFound,
                    Some(metadata) if Some(&metadata.version) == if_none_match.as_ref() => {
                        GetResult::NotModified
                    }
                    Some(metadata) => empty_object(range.resolve(metadata.size)?, metadata),
                };
                return Ok((result, None));
            }
        };
        let request = get_request(key, range_header, if_none_match.as_ref(), only_version.as_ref());
        match get_once(client, &request, range).await? {
            RangeResult::Done(result, checksum) => return Ok((*result, checksum)),
            RangeResult::VersionChanged => (range, only_version) = (requested, None),
            RangeResult::NotSatisfiable => match head(client, key).await? {
                None => return Ok((GetResult::NotFound, None)),
                Some(metadata) if Some(&metadata.version) == if_none_match.as_ref() => {
                    return Ok((GetResult::NotModified, None));
                }
                Some(metadata) => {
                    let resolved = requested.resolve(metadata.size)?;
                    if resolved.is_empty() {
                        return Ok((empty_object(resolved, metadata), None));
                    }
                    // Some servers reject a suffix that is longer than the value.
                    (range, only_version) = (resolved.into(), Some(metadata.version));
                }
            },
        }
    }
    Err(Error::new(
        ErrorKind::Unavailable,
        "the value changed several times while a range of it was read; try again",
    ))
}

/// The result of one request for a range.
enum RangeResult {
    Done(Box<GetResult>, Option<Checksum>),
    /// The server cannot satisfy the range.
    NotSatisfiable,
    /// The value no longer has the version that the request requires.
    VersionChanged,
}

impl From<GetResult> for RangeResult {
    fn from(result: GetResult) -> Self {
        Self::Done(Box::new(result), None)
    }
}

fn get_request<'a>(
    key: &'a Key,
    range: Option<HeaderValue>,
    if_none_match: Option<&Version>,
    if_match: Option<&Version>,
) -> S3Request<'a> {
    let mut request = S3Request::new(Method::GET, Some(key));
    request.headers.insert(CHECKSUM_MODE, ENABLED);
    // A version that is not valid as an ETag differs from every stored value, so its condition can
    // be left out.
    for (name, value) in [
        (header::RANGE, range),
        (header::IF_NONE_MATCH, if_none_match.and_then(headers::etag)),
        (header::IF_MATCH, if_match.and_then(headers::etag)),
    ] {
        if let Some(value) = value {
            request.headers.insert(name, value);
        }
    }
    request
}

async fn get_once(client: &S3Client, request: &S3Request<'_>, range: ByteRange) -> Result<RangeResult> {
    let response = match client.send_idempotent(request, MAX_BUFFERED_BYTES).await {
        Ok(response) => response,
        Err(SendError::Rejected(response)) if response.class() == ErrorClass::NoSuchKey => {
            // Without an error code, the 404 may come from a proxy.
            if response.code.is_empty() {
                let message = "a 404 response does not say what is missing; check the endpoint, or try again";
                return Err(Error::new(ErrorKind::Unavailable, message).with_source(response.to_string()));
            }
            return Ok(GetResult::NotFound.into());
        }
        Err(SendError::Rejected(response)) if response.status == StatusCode::RANGE_NOT_SATISFIABLE => {
            return Ok(RangeResult::NotSatisfiable);
        }
        Err(error)
            if request.headers.contains_key(header::IF_MATCH)
                && error.class() == Some(ErrorClass::PreconditionFailed) =>
        {
            return Ok(RangeResult::VersionChanged);
        }
        Err(error) => return Err(client.to_error(error)),
    };
    let is_empty = matches!(&response.content, Content::Buffered(bytes) if bytes.is_empty());
    match response.head.status {
        StatusCode::NOT_MODIFIED => Ok(GetResult::NotModified.into()),
        // Some servers send an empty part instead of status 416.
        StatusCode::PARTIAL_CONTENT if is_empty => Ok(RangeResult::NotSatisfiable),
        _ => read_object(client, range, response),
    }
}

/// Checks that the response contains `range`, and returns the object.
fn read_object(client: &S3Client, range: ByteRange, response: S3Response) -> Result<RangeResult> {
    let headers = &response.head.headers;
    let received_bytes = match &response.content {
        Content::Buffered(bytes) => bytes.len() as u64,
        Content::Streaming(_) => headers::content_length(headers).ok_or_else(missing_length)?,
    };
    let (received, size) = match response.head.status {
        StatusCode::PARTIAL_CONTENT => parse_content_range(headers).ok_or_else(|| {
            Error::new(ErrorKind::Unexpected, "the server sent a part of the value without its range")
        })?,
        _ => (0..received_bytes, received_bytes),
    };
    if received.end.checked_sub(received.start) != Some(received_bytes) {
        let message = "the server sent a part whose length does not match its range";
        return Err(Error::new(ErrorKind::Unexpected, message));
    }
    // HTTP allows a server to send the whole value instead of a range.
    let is_whole = received == (0..size);
    let requested = range.resolve(size)?;
    if received != requested && !is_whole {
        return Err(Error::new(
            ErrorKind::Unexpected,
            "the server sent another range than the requested one",
        ));
    }
    let metadata = headers::metadata(headers, size)?;
    let checksum = if is_whole { Checksum::from_headers(headers) } else { None };
    let body = match response.content {
        Content::Buffered(bytes) => {
            if let Some(checksum) = checksum {
                checksum.verify(&bytes)?;
            }
            let start = (requested.start - received.start) as usize;
            Body::from_bytes(bytes.slice(start..start + (requested.end - requested.start) as usize))
        }
        Content::Streaming(body) if received == requested => {
            let timeout = client.timeout;
            let chunks = stream::try_unfold(body, move |mut body| async move {
                Ok(body.next(timeout).await?.map(|chunk| (chunk, body)))
            });
            Body::from_stream(chunks.boxed(), Some(received_bytes))
        }
        Content::Streaming(_) => {
            let message = "the server does not support ranges of large values";
            return Err(Error::new(ErrorKind::Unexpected, message));
        }
    };
    Ok(RangeResult::Done(Box::new(GetResult::Found(Object::new(metadata, requested, body))), checksum))
}

fn empty_object(range: Range<u64>, metadata: Metadata) -> GetResult {
    GetResult::Found(Object::new(metadata, range, Body::from_bytes(Bytes::new())))
}
