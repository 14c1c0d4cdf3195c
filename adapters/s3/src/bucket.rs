//! Operations on the bucket itself: creating it, and checking that it exists.

use std::sync::atomic::Ordering;

use http::{Method, StatusCode};
use leasehold_core::Result;

use crate::{
    client::S3Client,
    error_response::ErrorResponse,
    request::{S3Request, SendError},
};

/// Returns an error if the bucket does not exist. Sends a request only until the bucket is found.
///
/// The response to a `HEAD` for a key does not say whether the key or the bucket is missing.
pub(crate) async fn check_exists(client: &S3Client) -> Result<()> {
    if client.bucket_exists.load(Ordering::Relaxed) {
        return Ok(());
    }
    match client.send_idempotent(&S3Request::new(Method::HEAD, None), 0).await {
        Ok(_) => {}
        Err(SendError::Rejected(response)) if response.status == StatusCode::NOT_FOUND => {
            return Err(client.to_error(SendError::Rejected(ErrorResponse::not_found("NoSuchBucket"))));
        }
        // The caller may have access to the keys but not to the bucket, and some servers do not
        // implement this request.
        Err(SendError::Rejected(response))
            if matches!(response.status.as_u16(), 400 | 401 | 403 | 405 | 501) => {}
        Err(error) => return Err(client.to_error(error)),
    }
    client.bucket_exists.store(true, Ordering::Relaxed);
    Ok(())
}

/// Creates the bucket if it does not exist.
///
/// Succeeds if another account owns a bucket of this name. The first use of the bucket fails then.
pub(crate) async fn create(client: &S3Client) -> Result<()> {
    // In us-east-1, creating an existing bucket resets its ACL.
    match client.send_idempotent(&S3Request::new(Method::HEAD, None), 0).await {
        Ok(_) => return Ok(()),
        Err(error) if error.is_transient() => return Err(client.to_error(error)),
        Err(_) => {}
    }
    let mut request = S3Request::new(Method::PUT, None);
    if client.region != "us-east-1" {
        request.body = format!(
            "<CreateBucketConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
             <LocationConstraint>{}</LocationConstraint></CreateBucketConfiguration>",
            client.region
        )
        .into();
    }
    match client.send(&request).await {
        Ok(_) => Ok(()),
        Err(SendError::Rejected(response))
            if ["BucketAlreadyOwnedByYou", "BucketAlreadyExists"].contains(&response.code.as_str()) =>
        {
            Ok(())
        }
        // The caller needs no permission to create a bucket that exists.
        Err(SendError::Rejected(response)) if response.code == "AccessDenied" => {
            check_exists(client).await.map_err(|_| client.to_error(SendError::Rejected(response)))
        }
        Err(error) => Err(client.to_error(error)),
    }
}
