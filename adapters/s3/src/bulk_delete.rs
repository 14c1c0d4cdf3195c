//! Deletes many values in one request (`DeleteObjects`).

use std::{
    collections::{HashMap, HashSet},
    fmt::Write as _,
};

use futures_util::stream::{self, StreamExt};
use http::Method;
use leasehold_core::{Error, ErrorKind, Key, MAX_KEY_BYTES, Precondition, Result, safety::is_job_key};
use serde::Deserialize;

use crate::{
    batch::REQUESTS_IN_FLIGHT,
    checksum::content_md5,
    client::S3Client,
    delete::delete,
    error_response::{ErrorClass, printable},
    request::{S3Request, SendError},
    xml,
};

/// The largest number of keys in one request.
pub(crate) const MAX_KEYS: usize = 1_000;

#[derive(Deserialize, Default)]
#[serde(default)]
struct DeleteResult {
    #[serde(rename = "Deleted")]
    deleted: Vec<DeletedObject>,
    #[serde(rename = "Error")]
    errors: Vec<DeleteError>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DeletedObject {
    key: String,
}

/// The reason why one key was not deleted.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DeleteError {
    key: String,
    #[serde(default)]
    code: String,
    #[serde(default)]
    message: String,
}

/// Returns whether the request can contain the key.
///
/// XML cannot represent some characters, and parsers remove white space at the ends. A key that is
/// too long would make the whole request fail.
pub(crate) fn accepts(key: &Key) -> bool {
    !key.contains(['\u{fffe}', '\u{ffff}']) && key.trim() == key.as_str() && key.len() <= MAX_KEY_BYTES
}

/// Deletes up to [`MAX_KEYS`] different keys. Returns one result for each key, in the same order.
///
/// If the server does not implement the request, each key gets its own.
pub(crate) async fn delete_objects(client: &S3Client, keys: &[Key]) -> Vec<Result<()>> {
    let request = delete_request(keys);
    let (mut attempt, mut may_be_applied) = (0, false);
    let result = loop {
        match send_once(client, &request).await {
            Err(error) if can_send_again(&error) && client.retry.allows_retry_after(attempt) => {
                // A proxy may have sent the request to the server before it responded like this.
                may_be_applied |= error.class() == Some(ErrorClass::Throttled);
                client.retry.wait(attempt, error.is_throttled(), &error, &client.environment).await;
                attempt += 1;
            }
            result => break result,
        }
    };
    let mut results = match result {
        Ok(result) => {
            let mut results = results_by_key(&result, keys);
            // A limit for single keys. A single delete waits for it.
            for (key, result) in keys.iter().zip(&mut results) {
                if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Throttled) {
                    *result = delete(client, key, &Precondition::None).await;
                }
            }
            results
        }
        Err(SendError::Rejected(response))
            if matches!(response.status.as_u16(), 405 | 501) && !may_be_applied =>
        {
            let deletes: Vec<_> = keys.iter().map(|key| delete(client, key, &Precondition::None)).collect();
            return stream::iter(deletes).buffered(REQUESTS_IN_FLIGHT).collect().await;
        }
        Err(error) => {
            // A late copy could delete a newer value.
            let may_still_apply =
                matches!(error, SendError::NoResponse(_)) || error.class() == Some(ErrorClass::GatewayError);
            let is_indeterminate = may_be_applied
                || may_still_apply
                || matches!(error.class(), Some(ErrorClass::ServerError | ErrorClass::Throttled));
            let error = client.to_error(error);
            let copy = |_| {
                let copy = Error::new(error.kind(), error.message());
                Err(if is_indeterminate { copy.indeterminate().retryable(!may_still_apply) } else { copy })
            };
            keys.iter().map(copy).collect()
        }
    };
    for (key, result) in keys.iter().zip(&mut results) {
        if result.as_ref().is_err_and(Error::is_indeterminate) && is_job_key(key) {
            *result = delete(client, key, &Precondition::None).await.map_err(Error::indeterminate);
            // In an outage, each of the other keys would use up its attempts too.
            if result.is_err() {
                break;
            }
        }
    }
    results
}

fn delete_request(keys: &[Key]) -> S3Request<'static> {
    // Without `<Quiet>`, so that the response confirms each deleted key.
    let mut document = String::from("<Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
    for key in keys {
        let _ = write!(document, "<Object><Key>{}</Key></Object>", quick_xml::escape::escape(key.as_str()));
    }
    document.push_str("</Delete>");
    let mut request = S3Request::new(Method::POST, None);
    request.query = vec![("delete", "")];
    request.headers.extend([content_md5(document.as_bytes())]);
    request.body = document.into();
    request
}

async fn send_once(client: &S3Client, request: &S3Request<'_>) -> Result<DeleteResult, SendError> {
    let document = client.read_document(client.send(request).await?.into_body()).await?;
    xml::parse(&document, "DeleteResult").map_err(SendError::NoResponse)
}

/// Returns whether the server probably deleted nothing, and may do so at the next attempt.
fn can_send_again(error: &SendError) -> bool {
    match error {
        SendError::NotSent(error) => matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout),
        SendError::NoResponse(_) => false,
        SendError::Rejected(response) => {
            matches!(
                response.class(),
                ErrorClass::RateLimited
                    | ErrorClass::Throttled
                    | ErrorClass::ConditionalRequestConflict
                    | ErrorClass::Damaged
            )
        }
    }
}

fn results_by_key(result: &DeleteResult, keys: &[Key]) -> Vec<Result<()>> {
    let deleted: HashSet<&str> = result.deleted.iter().map(|deleted| deleted.key.as_str()).collect();
    let errors: HashMap<&str, &DeleteError> =
        result.errors.iter().map(|error| (error.key.as_str(), error)).collect();
    let result_of = |key: &Key| match errors.get(key.as_str()) {
        Some(error) => error.to_result(),
        None if deleted.contains(key.as_str()) => Ok(()),
        None => {
            let message = "the server did not report whether it deleted the key; delete it again";
            Err(Error::new(ErrorKind::Unexpected, message).indeterminate().retryable(true))
        }
    };
    keys.iter().map(result_of).collect()
}

impl DeleteError {
    fn to_result(&self) -> Result<()> {
        let (kind, is_indeterminate) = match self.code.as_str() {
            "NoSuchKey" => return Ok(()),
            "AccessDenied" | "ObjectLockedByBucketPolicy" => (ErrorKind::PermissionDenied, false),
            "SlowDown" | "TooManyRequests" => (ErrorKind::Throttled, false),
            "InvalidArgument" | "KeyTooLongError" | "MalformedXML" => (ErrorKind::InvalidInput, false),
            _ => (ErrorKind::Unavailable, true),
        };
        let source = printable(&format!("{} {}", self.code, self.message), 300);
        let error = Error::new(kind, "the server did not delete the key").with_source(source);
        Err(if is_indeterminate { error.indeterminate().retryable(true) } else { error })
    }
}
