//! Checks whether the credentials of a request allow it.

use std::sync::Arc;

use http::Extensions;
use s3s::{
    S3Result,
    access::{S3Access, S3AccessContext},
    auth::{S3Auth, SecretKey},
    path::S3Path,
    s3_error,
};

use super::Credentials;
use crate::{report::OperationName, request_log::RequestLog};

/// Returns the credentials of an authenticated request, or `None` on an anonymous server.
pub(crate) fn credentials(extensions: &Extensions) -> Option<&Credentials> {
    extensions.get::<Arc<Credentials>>().map(Arc::as_ref)
}

/// Checks whether the credentials of an authenticated request allow it.
pub(crate) struct Authorizer;

#[async_trait::async_trait]
impl S3Access for Authorizer {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> S3Result<()> {
        let operation = request.s3_op().name().to_owned();
        let bucket = match request.s3_path() {
            S3Path::Root => None,
            S3Path::Bucket { bucket } | S3Path::Object { bucket, .. } => Some(bucket.clone()),
        };
        let path = request.uri().path().to_owned();
        let extensions = request.extensions_mut();
        let credentials = credentials(extensions);
        if let Some(name) = extensions.get::<OperationName>() {
            name.set(&operation);
        }
        if let Some(log) = extensions.get::<RequestLog>() {
            log.add_details(&path, &operation, credentials.map(Credentials::access_key));
        }
        let Some(credentials) = credentials else { return Ok(()) };
        if let Some(bucket) = bucket {
            credentials.check_bucket(&bucket)?;
        }
        credentials.check_operation(&operation)
    }
}

/// `s3s` calls [`S3Access`] only if there is also an `S3Auth`. No request that reaches `s3s` is
/// signed.
#[async_trait::async_trait]
impl S3Auth for Authorizer {
    async fn get_secret_key(&self, _: &str) -> S3Result<SecretKey> {
        Err(s3_error!(AccessDenied, "the signature was not verified"))
    }
}
