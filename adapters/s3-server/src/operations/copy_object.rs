//! `CopyObject`.

use leasehold_core::{Attributes, ByteRange, Key, Object, Precondition, PutOptions};
use s3s::{S3Request, S3Response, S3Result, dto, s3_error};

use super::copy_source;
use crate::{
    backend::Backend,
    conditions::{ReadConditions, WriteCondition},
    etag, metadata,
    storage::keys,
};

/// The number of attempts to copy an object onto itself while other clients write to it.
const MAX_ATTEMPTS: usize = 8;

pub(super) async fn copy(
    backend: &Backend,
    request: S3Request<dto::CopyObjectInput>,
) -> S3Result<S3Response<dto::CopyObjectOutput>> {
    let input = &request.input;
    let condition = WriteCondition::from_headers(&request.headers)?;
    let target = keys::object(&input.bucket, &input.key)?;
    let _guard = backend.buckets.lock_for_write(&input.bucket).await?;
    let source_conditions = ReadConditions {
        if_match: input.copy_source_if_match.clone(),
        if_none_match: input.copy_source_if_none_match.clone(),
        if_modified_since: input.copy_source_if_modified_since.clone(),
        if_unmodified_since: input.copy_source_if_unmodified_since.clone(),
    };
    let mut remaining_attempts = MAX_ATTEMPTS;
    let version = loop {
        let (source, object) = copy_source::read(
            backend,
            &request.extensions,
            &input.copy_source,
            &source_conditions,
            ByteRange::Full,
        )
        .await?;
        let attributes = copied_attributes(backend, &request, &source, &target, &object)?;
        let condition = condition.clone().evaluate(&backend.store, &target).await?;
        // A copy of an object onto itself writes back the content that it has read. The condition
        // prevents it from overwriting a newer write.
        let must_be_unchanged = source == target
            && matches!(condition.precondition, Precondition::None)
            && backend.supports_conditional_put;
        let put_precondition = if must_be_unchanged {
            Precondition::Matches(object.metadata.version.clone())
        } else {
            condition.precondition.clone()
        };
        let options = PutOptions::from(put_precondition).attributes(attributes);
        match backend.store.adapter().put(&target, object.body, options).await {
            Ok(version) => break version,
            Err(error) if must_be_unchanged && error.is_lost_race() => {
                remaining_attempts -= 1;
                if remaining_attempts == 0 {
                    return Err(s3_error!(
                        OperationAborted,
                        "other clients keep writing to the object; nothing was copied, retry later"
                    ));
                }
            }
            Err(error) => {
                return Err(condition.write_error(&backend.store, &target, error).await);
            }
        }
    };
    // Only the store knows the time of the write. If this fails, the copy was still successful.
    let written = backend.store.head(&target).await.ok().flatten();
    let written = written.filter(|metadata| metadata.version == version);
    let result = dto::CopyObjectResult {
        e_tag: Some(etag::from_version(&version)),
        last_modified: written.as_ref().map(metadata::last_modified),
        ..Default::default()
    };
    Ok(S3Response::new(dto::CopyObjectOutput { copy_object_result: Some(result), ..Default::default() }))
}

/// Returns the attributes of the copy: those of the source, or those in the request.
fn copied_attributes(
    backend: &Backend,
    request: &S3Request<dto::CopyObjectInput>,
    source: &Key,
    target: &Key,
    object: &Object,
) -> S3Result<Attributes> {
    let directive = request.input.metadata_directive.as_ref().map(dto::MetadataDirective::as_str);
    match directive {
        None | Some(dto::MetadataDirective::COPY) if source == target => {
            Err(s3_error!(InvalidRequest, "a copy of an object onto itself must replace its metadata"))
        }
        None | Some(dto::MetadataDirective::COPY) => {
            Ok(metadata::for_copy(object.metadata.attributes.clone()))
        }
        Some(dto::MetadataDirective::REPLACE) => {
            let attributes = metadata::attributes(&request.headers, backend.max_attributes_bytes)?;
            let attributes = metadata::with_hashes_of(attributes, &object.metadata.attributes);
            Ok(metadata::within_limit(attributes, backend.max_attributes_bytes.unwrap_or_default()))
        }
        Some(_) => Err(s3_error!(InvalidArgument, "the metadata directive must be COPY or REPLACE")),
    }
}
