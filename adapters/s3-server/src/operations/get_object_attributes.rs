//! `GetObjectAttributes`.

use s3s::{S3Request, S3Response, S3Result, dto, s3_error};

use super::list_response::{non_empty, page_size};
use crate::{
    accepted_headers::check_version_id,
    backend::Backend,
    body::{
        checksums::{Algorithm, set_checksum_fields},
        xml_response::UnquotedETag,
    },
    errors::{no_such_key, store_error},
    etag, metadata,
    storage::{keys, listing::MAX_ENTRIES, upload_checksum::ObjectPart},
};

/// The attributes that a client can request.
const ATTRIBUTES: [&str; 5] = [
    dto::ObjectAttributes::CHECKSUM,
    dto::ObjectAttributes::ETAG,
    dto::ObjectAttributes::OBJECT_PARTS,
    dto::ObjectAttributes::OBJECT_SIZE,
    dto::ObjectAttributes::STORAGE_CLASS,
];

pub(super) async fn get(
    backend: &Backend,
    request: S3Request<dto::GetObjectAttributesInput>,
) -> S3Result<S3Response<dto::GetObjectAttributesOutput>> {
    let input = request.input;
    check_version_id(input.version_id.as_deref())?;
    // Some clients send one header with all names, others one for each.
    let requested = input.object_attributes.iter().flat_map(|names| names.as_str().split(','));
    let requested: Vec<_> = requested.map(str::trim).collect();
    if let Some(unknown) = requested.iter().find(|name| !ATTRIBUTES.contains(name)) {
        return Err(s3_error!(InvalidArgument, "{unknown:?} is not an attribute; use {ATTRIBUTES:?}"));
    }
    let is_requested = |name: &str| requested.contains(&name);
    backend.buckets.check_exists(&input.bucket).await?;
    let key = keys::existing_object(&input.bucket, &input.key)?.ok_or_else(no_such_key)?;
    let object = backend.store.adapter().head(&key).await.map_err(store_error)?.ok_or_else(no_such_key)?;
    let checksum = metadata::checksum(&object.attributes);
    let mut output = dto::GetObjectAttributesOutput {
        last_modified: Some(metadata::last_modified(&object)),
        ..Default::default()
    };
    if is_requested(dto::ObjectAttributes::ETAG) {
        output.e_tag = Some(etag::from_version(&object.version));
    }
    if is_requested(dto::ObjectAttributes::CHECKSUM) {
        output.checksum = checksum.map(|(algorithm, value)| algorithm.checksum(value));
    }
    if is_requested(dto::ObjectAttributes::OBJECT_SIZE) {
        output.object_size = i64::try_from(object.size).ok();
    }
    if is_requested(dto::ObjectAttributes::STORAGE_CLASS) {
        output.storage_class = Some(dto::StorageClass::from_static(dto::StorageClass::STANDARD));
    }
    if is_requested(dto::ObjectAttributes::OBJECT_PARTS)
        && let Some(parts) = backend.uploads.object_parts(&object).await?
    {
        let max_parts = page_size(input.max_parts, MAX_ENTRIES)?;
        let marker = input.part_number_marker.unwrap_or(0);
        let algorithm = checksum.map(|(algorithm, _)| algorithm);
        output.object_parts = Some(parts_page(&parts, algorithm, marker, max_parts));
    }
    let mut response = S3Response::new(output);
    response.extensions.insert(UnquotedETag);
    Ok(response)
}

/// Returns up to `max_parts` parts with numbers greater than `marker`.
fn parts_page(
    parts: &[ObjectPart],
    algorithm: Option<Algorithm>,
    marker: i32,
    max_parts: usize,
) -> dto::GetObjectAttributesParts {
    let numbered = (1..).zip(parts).skip_while(|(number, _)| *number <= marker);
    let page: Vec<_> =
        numbered.take(max_parts).map(|(number, part)| object_part(number, part, algorithm)).collect();
    let last = page.last().and_then(|part| part.part_number).unwrap_or(marker);
    let count = i32::try_from(parts.len()).ok();
    dto::GetObjectAttributesParts {
        is_truncated: Some(max_parts > 0 && count.is_some_and(|count| last < count)),
        max_parts: i32::try_from(max_parts).ok(),
        next_part_number_marker: Some(last),
        part_number_marker: Some(marker),
        parts: non_empty(page),
        total_parts_count: count,
    }
}

fn object_part(number: i32, part: &ObjectPart, algorithm: Option<Algorithm>) -> dto::ObjectPart {
    let mut output = dto::ObjectPart {
        part_number: Some(number),
        size: i64::try_from(part.size).ok(),
        ..Default::default()
    };
    if let (Some(algorithm), Some(value)) = (algorithm, &part.checksum) {
        set_checksum_fields!(output, algorithm.checksum(value));
    }
    output
}
