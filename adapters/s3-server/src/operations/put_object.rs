//! `PutObject`.

use leasehold_core::PutOptions;
use s3s::{S3Request, S3Response, S3Result, dto};

use super::received_body::ReceivedBody;
use crate::{
    backend::Backend,
    body::checksums::{self, set_checksum_fields},
    conditions::WriteCondition,
    etag, metadata,
    storage::keys,
};

pub(super) async fn put(
    backend: &Backend,
    mut request: S3Request<dto::PutObjectInput>,
) -> S3Result<S3Response<dto::PutObjectOutput>> {
    let body = request.input.body.take();
    let input = &request.input;
    let condition = WriteCondition::new(input.if_match.as_ref(), input.if_none_match.as_ref())?;
    let key = keys::object(&input.bucket, &input.key)?;
    let mut attributes = metadata::attributes(&request.headers, backend.max_attributes_bytes)?;
    let _guard = backend.buckets.lock_for_write(&input.bucket).await?;
    let ReceivedBody { body, status, stored_checksum, stored_md5 } =
        ReceivedBody::receive(backend, body, input.content_length, &request, None).await?;
    if let Some(max_bytes) = backend.max_attributes_bytes {
        if let Some((algorithm, value)) = stored_checksum {
            attributes = metadata::with_checksum(attributes, algorithm, &value);
        }
        if let Some(md5) = stored_md5 {
            attributes = metadata::with_md5(attributes, &md5);
        }
        attributes = metadata::within_limit(attributes, max_bytes);
    }
    let condition = condition.evaluate(&backend.store, &key).await?;
    let options = PutOptions::from(condition.precondition.clone()).attributes(attributes);
    let version = match backend.store.adapter().put(&key, body, options).await {
        Ok(version) => version,
        Err(error) if status.is_rejected() => return Err(status.write_error(error)),
        Err(error) => {
            return Err(condition.write_error(&backend.store, &key, error).await);
        }
    };
    let checksum = status.checksum();
    let mut output = dto::PutObjectOutput { e_tag: Some(etag::from_version(&version)), ..Default::default() };
    output.checksum_type = checksums::preferred(&checksum).map(|_| checksums::full_object());
    set_checksum_fields!(output, checksum);
    Ok(S3Response::new(output))
}
