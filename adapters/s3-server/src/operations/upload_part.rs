//! `UploadPart` and `UploadPartCopy`.

use futures_util::StreamExt;
use s3s::{S3Request, S3Response, S3Result, dto, s3_error};

use super::{copy_source, get_object::byte_range, received_body::ReceivedBody};
use crate::{
    backend::Backend,
    body::{
        checksums::{ChecksumVerifier, set_checksum_fields},
        verified_body,
    },
    conditions::ReadConditions,
    errors::store_error,
    metadata,
    storage::{upload_parts::NewPart, uploads::MAX_PART_NUMBER},
};

pub(super) async fn upload(
    backend: &Backend,
    mut request: S3Request<dto::UploadPartInput>,
) -> S3Result<S3Response<dto::UploadPartOutput>> {
    let body = request.input.body.take();
    let input = &request.input;
    check_part_number(input.part_number)?;
    backend.buckets.check_exists(&input.bucket).await?;
    let upload = backend.uploads.get(&input.bucket, &input.key, &input.upload_id).await?;
    let algorithm = upload.checksum_algorithm();
    let ReceivedBody { body, status, .. } =
        ReceivedBody::receive(backend, body, input.content_length, &request, algorithm).await?;
    let dto::UploadPartInput { bucket, upload_id, part_number, .. } = request.input;
    let part = NewPart { bucket, upload_id, number: part_number, body, status: status.clone(), algorithm };
    let tag = put_part(backend, part).await?;
    let mut output = dto::UploadPartOutput { e_tag: Some(dto::ETag::Strong(tag)), ..Default::default() };
    set_checksum_fields!(output, status.checksum());
    Ok(S3Response::new(output))
}

pub(super) async fn copy(
    backend: &Backend,
    request: S3Request<dto::UploadPartCopyInput>,
) -> S3Result<S3Response<dto::UploadPartCopyOutput>> {
    let input = &request.input;
    check_part_number(input.part_number)?;
    backend.buckets.check_exists(&input.bucket).await?;
    let upload = backend.uploads.get(&input.bucket, &input.key, &input.upload_id).await?;
    let range = match input.copy_source_range.as_deref().map(dto::Range::parse) {
        None => None,
        Some(Ok(range @ dto::Range::Int { last: Some(_), .. })) => Some(range),
        Some(_) => {
            return Err(s3_error!(
                InvalidArgument,
                "the range of the source must have the form bytes=FIRST-LAST"
            ));
        }
    };
    let conditions = ReadConditions {
        if_match: input.copy_source_if_match.clone(),
        if_none_match: input.copy_source_if_none_match.clone(),
        if_modified_since: input.copy_source_if_modified_since.clone(),
        if_unmodified_since: input.copy_source_if_unmodified_since.clone(),
    };
    let byte_range = byte_range(range.as_ref());
    let (_, source) =
        copy_source::read(backend, &request.extensions, &input.copy_source, &conditions, byte_range).await?;
    if let Some(dto::Range::Int { last: Some(last), .. }) = range
        && last >= source.metadata.size
    {
        return Err(s3_error!(
            InvalidRange,
            "the range ends after the source's {} bytes",
            source.metadata.size
        ));
    }
    let last_modified = metadata::last_modified(&source.metadata);
    let algorithm = upload.checksum_algorithm();
    let mut checksums = ChecksumVerifier::default();
    if let Some(algorithm) = algorithm {
        checksums.compute(algorithm);
    }
    let size = source.range.end - source.range.start;
    let chunks = source.body.into_stream().map(|chunk| chunk.map_err(store_error)).boxed();
    let (body, status) = verified_body::verify(chunks, size, checksums).await?;
    let dto::UploadPartCopyInput { bucket, upload_id, part_number, .. } = request.input;
    let part = NewPart { bucket, upload_id, number: part_number, body, status: status.clone(), algorithm };
    let tag = put_part(backend, part).await?;
    let mut result = dto::CopyPartResult {
        e_tag: Some(dto::ETag::Strong(tag)),
        last_modified: Some(last_modified),
        ..Default::default()
    };
    set_checksum_fields!(result, status.checksum());
    Ok(S3Response::new(dto::UploadPartCopyOutput { copy_part_result: Some(result), ..Default::default() }))
}

/// Checks that `number` is a valid part number.
pub(super) fn check_part_number(number: i32) -> S3Result<()> {
    if (1..=MAX_PART_NUMBER).contains(&number) {
        Ok(())
    } else {
        Err(s3_error!(InvalidArgument, "part numbers must be from 1 to {MAX_PART_NUMBER}"))
    }
}

/// Stores a part, even if the client disconnects, and returns its tag.
async fn put_part(backend: &Backend, part: NewPart) -> S3Result<String> {
    let uploads = backend.uploads.clone();
    backend.run_to_completion(async move { uploads.put_part(part).await }).await
}
