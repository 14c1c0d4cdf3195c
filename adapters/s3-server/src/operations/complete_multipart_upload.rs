//! `CompleteMultipartUpload`.

use leasehold_core::BoxFuture;
use s3s::{S3Request, S3Response, S3Result, dto, s3_error};
use tokio::sync::oneshot;

use super::upload_part::check_part_number;
use crate::{
    backend::{Backend, aborted_by_shutdown},
    body::{
        checksums::{checksum_fields, set_checksum_fields},
        keep_alive::MAX_SILENCE,
    },
    conditions::WriteCondition,
    etag,
    storage::{complete_upload::Completion, completed_uploads::CreatedObject, parts_body::RequestedPart},
};

pub(super) async fn complete(
    backend: &Backend,
    request: S3Request<dto::CompleteMultipartUploadInput>,
) -> S3Result<S3Response<dto::CompleteMultipartUploadOutput>> {
    let input = request.input;
    let condition = WriteCondition::new(input.if_match.as_ref(), input.if_none_match.as_ref())?;
    let guard = backend.buckets.lock_for_write(&input.bucket).await?;
    let checksums = checksum_fields!(input).into_iter();
    let checksums = checksums.filter_map(|(algorithm, value)| Some((algorithm, value?))).collect();
    let parts = input.multipart_upload.and_then(|upload| upload.parts).unwrap_or_default();
    let parts = parts.into_iter().map(requested_part).collect::<S3Result<Vec<_>>>()?;
    let output = dto::CompleteMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        key: Some(input.key.clone()),
        location: Some(format!("/{}/{}", input.bucket, input.key)),
        ..Default::default()
    };
    let completion = Completion {
        bucket: input.bucket,
        key: input.key,
        upload_id: input.upload_id,
        parts,
        condition,
        object_bytes: input.mpu_object_size.and_then(|bytes| u64::try_from(bytes).ok()),
        checksums,
        checksum_type: input.checksum_type,
    };
    let uploads = backend.uploads.clone();
    let mut outcome = backend.spawn(async move {
        let _guard = guard;
        uploads.complete(completion).await
    });
    // After this time the response starts, because clients and proxies close silent connections.
    if let Ok(outcome) = tokio::time::timeout(MAX_SILENCE, &mut outcome).await {
        return Ok(S3Response::new(with_object(output, outcome)?));
    }
    let (bucket, key, location) = (output.bucket.clone(), output.key.clone(), output.location.clone());
    let future: BoxFuture<'static, _> = Box::pin(async move {
        let output = dto::CompleteMultipartUploadOutput { bucket, key, location, ..Default::default() };
        with_object(output, outcome.await)
    });
    Ok(S3Response::new(dto::CompleteMultipartUploadOutput { future: Some(future), ..output }))
}

/// Adds the `ETag` and the checksum of the created object to the response.
fn with_object(
    mut output: dto::CompleteMultipartUploadOutput,
    outcome: Result<S3Result<CreatedObject>, oneshot::error::RecvError>,
) -> S3Result<dto::CompleteMultipartUploadOutput> {
    let object = outcome.unwrap_or_else(|_| Err(aborted_by_shutdown()))?;
    output.e_tag = Some(etag::from_version(&object.version));
    output.checksum_type.clone_from(&object.checksum.checksum_type);
    set_checksum_fields!(output, object.checksum);
    Ok(output)
}

fn requested_part(part: dto::CompletedPart) -> S3Result<RequestedPart> {
    let number = part.part_number.ok_or_else(|| s3_error!(MalformedXML, "a part has no part number"))?;
    check_part_number(number)?;
    let tag = part.e_tag.as_ref().and_then(dto::ETag::as_strong).unwrap_or_default().to_owned();
    let checksums = checksum_fields!(part).into_iter();
    let checksums = checksums.filter_map(|(algorithm, value)| Some((algorithm, value?))).collect();
    Ok(RequestedPart { number, tag, checksums })
}
