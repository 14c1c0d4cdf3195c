//! `CreateMultipartUpload`, `AbortMultipartUpload`, `ListParts` and `ListMultipartUploads`.

use s3s::{S3Request, S3Response, S3Result, dto};

use super::list_response::{KeyEncoding, non_empty, owner, page_size};
use crate::{
    backend::Backend,
    body::checksums::set_checksum_fields,
    errors::not_implemented,
    metadata,
    storage::{keys, listing::MAX_ENTRIES, upload_checksum::UploadChecksum},
};

pub(super) async fn create(
    backend: &Backend,
    request: S3Request<dto::CreateMultipartUploadInput>,
) -> S3Result<S3Response<dto::CreateMultipartUploadOutput>> {
    let input = &request.input;
    keys::object(&input.bucket, &input.key)?;
    let checksum =
        UploadChecksum::from_request(input.checksum_algorithm.as_ref(), input.checksum_type.as_ref())?;
    // The object also needs space for the attributes that the server adds.
    let max_bytes = backend.max_attributes_bytes;
    let max_bytes = max_bytes.map(|max| max.saturating_sub(metadata::MAX_UPLOAD_ATTRIBUTES_BYTES));
    let attributes = metadata::attributes(&request.headers, max_bytes)?;
    let _guard = backend.buckets.lock_for_write(&input.bucket).await?;
    let (algorithm, kind) =
        checksum.as_ref().map(|checksum| (checksum.algorithm_name(), checksum.type_name())).unzip();
    let upload_id = backend.uploads.create(&input.bucket, &input.key, &attributes, checksum).await?;
    backend.expire_uploads();
    Ok(S3Response::new(dto::CreateMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        key: Some(input.key.clone()),
        checksum_algorithm: algorithm,
        checksum_type: kind,
        upload_id: Some(upload_id),
        ..Default::default()
    }))
}

pub(super) async fn abort(
    backend: &Backend,
    request: S3Request<dto::AbortMultipartUploadInput>,
) -> S3Result<S3Response<dto::AbortMultipartUploadOutput>> {
    let input = request.input;
    backend.buckets.check_exists(&input.bucket).await?;
    let uploads = backend.uploads.clone();
    backend
        .run_to_completion(async move { uploads.abort(&input.bucket, &input.key, &input.upload_id).await })
        .await?;
    Ok(S3Response::new(dto::AbortMultipartUploadOutput::default()))
}

pub(super) async fn list_parts(
    backend: &Backend,
    request: S3Request<dto::ListPartsInput>,
) -> S3Result<S3Response<dto::ListPartsOutput>> {
    let input = request.input;
    backend.buckets.check_exists(&input.bucket).await?;
    let upload = backend.uploads.get(&input.bucket, &input.key, &input.upload_id).await?;
    let max_parts = page_size(input.max_parts, MAX_ENTRIES)?;
    let marker = input.part_number_marker.unwrap_or(0);
    let (parts, is_truncated) =
        backend.uploads.latest_parts(&input.bucket, &input.upload_id, marker, max_parts).await?;
    let next_marker = parts.last().map(|part| part.number).filter(|_| is_truncated);
    let parts = parts.into_iter().map(|part| {
        let mut output = dto::Part {
            part_number: Some(part.number),
            e_tag: Some(dto::ETag::Strong(part.tag)),
            size: i64::try_from(part.metadata.size).ok(),
            last_modified: Some(metadata::last_modified(&part.metadata)),
            ..Default::default()
        };
        if let (Some(algorithm), Some(value)) = (upload.checksum_algorithm(), part.checksum) {
            set_checksum_fields!(output, algorithm.checksum(&value));
        }
        output
    });
    Ok(S3Response::new(dto::ListPartsOutput {
        parts: non_empty(parts.collect()),
        checksum_algorithm: upload.checksum.as_ref().map(UploadChecksum::algorithm_name),
        checksum_type: upload.checksum.as_ref().map(UploadChecksum::type_name),
        is_truncated: Some(is_truncated),
        max_parts: i32::try_from(max_parts).ok(),
        next_part_number_marker: next_marker,
        part_number_marker: Some(marker),
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        owner: Some(owner()),
        storage_class: Some(dto::StorageClass::from_static(dto::StorageClass::STANDARD)),
        ..Default::default()
    }))
}

pub(super) async fn list(
    backend: &Backend,
    request: S3Request<dto::ListMultipartUploadsInput>,
) -> S3Result<S3Response<dto::ListMultipartUploadsOutput>> {
    let input = request.input;
    backend.buckets.check_exists(&input.bucket).await?;
    if input.delimiter.as_ref().is_some_and(|delimiter| !delimiter.is_empty()) {
        return Err(not_implemented("a delimiter in a list of uploads"));
    }
    let encoding = KeyEncoding::new(input.encoding_type.as_ref())?;
    let max_uploads = page_size(input.max_uploads, MAX_ENTRIES)?;
    let prefix = input.prefix.as_deref().unwrap_or_default();
    let (key_marker, id_marker) = (input.key_marker.as_deref(), input.upload_id_marker.as_deref());
    let mut uploads = backend.uploads.list(&input.bucket).await?;
    uploads.retain(|(_, upload)| upload.key.starts_with(prefix));
    if let Some(key_marker) = key_marker.filter(|marker| !marker.is_empty()) {
        // With an id marker, the page can start between two uploads to the same key.
        uploads.retain(|(id, upload)| match id_marker {
            Some(id_marker) if !id_marker.is_empty() => {
                (upload.key.as_str(), id.as_str()) > (key_marker, id_marker)
            }
            _ => upload.key.as_str() > key_marker,
        });
    }
    let is_truncated = max_uploads > 0 && uploads.len() > max_uploads;
    uploads.truncate(max_uploads);
    let last = uploads.last().filter(|_| is_truncated);
    let (next_id, next_key) = last.map(|(id, upload)| (id.clone(), upload.key.clone())).unzip();
    let uploads = uploads.into_iter().map(|(id, upload)| dto::MultipartUpload {
        initiated: Some(upload.started().into()),
        checksum_algorithm: upload.checksum.as_ref().map(UploadChecksum::algorithm_name),
        checksum_type: upload.checksum.as_ref().map(UploadChecksum::type_name),
        key: Some(encoding.encode(&upload.key)),
        upload_id: Some(id),
        owner: Some(owner()),
        storage_class: Some(dto::StorageClass::from_static(dto::StorageClass::STANDARD)),
        ..Default::default()
    });
    Ok(S3Response::new(dto::ListMultipartUploadsOutput {
        uploads: non_empty(uploads.collect()),
        is_truncated: Some(is_truncated),
        max_uploads: i32::try_from(max_uploads).ok(),
        next_key_marker: next_key.map(|key| encoding.encode(&key)),
        next_upload_id_marker: next_id,
        key_marker: input.key_marker.map(|key| encoding.encode(&key)),
        upload_id_marker: input.upload_id_marker,
        prefix: Some(encoding.encode(prefix)),
        encoding_type: encoding.name(),
        bucket: Some(input.bucket),
        ..Default::default()
    }))
}
