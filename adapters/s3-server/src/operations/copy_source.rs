//! Reads the source object of a `CopyObject` or `UploadPartCopy` request.

use http::Extensions;
use leasehold_core::{ByteRange, ErrorKind, GetOptions, Key, Object};
use s3s::{S3Result, dto, s3_error};

use crate::{
    accepted_headers::check_version_id,
    auth,
    backend::Backend,
    conditions::ReadConditions,
    errors::{no_such_key, not_implemented, store_error},
    storage::keys,
};

/// Returns the key and the content of the source object, if it meets `conditions`.
///
/// `extensions` are those of the request. They contain the credentials.
pub(super) async fn read(
    backend: &Backend,
    extensions: &Extensions,
    source: &dto::CopySource,
    conditions: &ReadConditions,
    range: ByteRange,
) -> S3Result<(Key, Object)> {
    let dto::CopySource::Bucket { bucket, key, version_id } = source else {
        return Err(not_implemented("a copy from an access point"));
    };
    check_version_id(version_id.as_deref())?;
    // Without this check, clients could copy the server's internal records.
    if !s3s::path::check_bucket_name(bucket) {
        return Err(s3_error!(InvalidBucketName, "the bucket name of the source is invalid"));
    }
    if let Some(credentials) = auth::credentials(extensions) {
        credentials.check_bucket(bucket)?;
    }
    backend.buckets.check_exists(bucket).await?;
    let key = keys::existing_object(bucket, key)?.ok_or_else(no_such_key)?;
    let options = GetOptions::default().range(range);
    let result = backend.store.adapter().get(&key, options).await.map_err(|error| match error.kind() {
        // The only invalid input here is a range after the end of the object.
        ErrorKind::InvalidInput => {
            s3_error!(InvalidRange, "the range starts after the end of the source; nothing was copied")
        }
        _ => store_error(error),
    })?;
    let object = result.found().ok_or_else(no_such_key)?;
    conditions.check_copy_source(&object.metadata)?;
    Ok((key, object))
}
