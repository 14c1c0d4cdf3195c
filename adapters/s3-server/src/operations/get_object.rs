//! `GetObject`, `HeadObject` and `GetObjectTagging`.

use http::HeaderMap;
use leasehold_core::{Attributes, ByteRange, ErrorKind, GetOptions, GetResult, Key, Object};
use s3s::{S3Request, S3Response, S3Result, dto, s3_error};

use super::object_part::{self, PartOfObject};
use crate::{
    accepted_headers::check_version_id,
    backend::Backend,
    body::{checksums::set_checksum_fields, response_body},
    conditions::{ReadConditions, if_range_matches},
    errors::{no_such_key, not_modified, range_not_satisfiable, store_error},
    etag, metadata,
    storage::keys,
};

pub(super) async fn get(
    backend: &Backend,
    request: S3Request<dto::GetObjectInput>,
) -> S3Result<S3Response<dto::GetObjectOutput>> {
    let (input, headers) = (request.input, request.headers);
    check_version_id(input.version_id.as_deref())?;
    check_range(input.part_number, input.range.as_ref())?;
    backend.buckets.check_exists(&input.bucket).await?;
    let key = keys::existing_object(&input.bucket, &input.key)?.ok_or_else(no_such_key)?;
    let conditions = ReadConditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    let (object, range, part) = match input.part_number {
        None => {
            let (object, range) = read_object(backend, &key, &conditions, &headers, input.range).await?;
            (object, range, None)
        }
        Some(number) => {
            let (object, part) = object_part::read(backend, &key, &conditions, number).await?;
            (object, None, part)
        }
    };
    let size = object.metadata.size;
    if range.is_some() && object.range.is_empty() {
        return Err(range_not_satisfiable(size));
    }
    let mut headers = metadata::headers(&object.metadata.attributes);
    // `s3s` adds the headers that the client requested with `response-` parameters.
    for (name, is_overridden) in [
        ("content-type", input.response_content_type.is_some()),
        ("content-language", input.response_content_language.is_some()),
        ("content-encoding", input.response_content_encoding.is_some()),
        ("content-disposition", input.response_content_disposition.is_some()),
        ("cache-control", input.response_cache_control.is_some()),
        ("expires", input.response_expires.is_some()),
    ] {
        if is_overridden {
            headers.remove(name);
        }
    }
    let mut output = dto::GetObjectOutput {
        accept_ranges: Some("bytes".into()),
        content_length: i64::try_from(object.range.end - object.range.start).ok(),
        e_tag: Some(etag::from_version(&object.metadata.version)),
        last_modified: Some(metadata::last_modified(&object.metadata)),
        ..Default::default()
    };
    if range.is_some() {
        output.content_range = Some(format!("bytes {}-{}/{size}", object.range.start, object.range.end - 1));
    } else if input.checksum_mode.is_some() {
        let checksum = checksum(&object.metadata.attributes, part.as_ref());
        output.checksum_type.clone_from(&checksum.checksum_type);
        set_checksum_fields!(output, checksum);
    }
    if let Some(part) = part {
        output.content_range = part.content_range();
        output.parts_count = Some(part.count);
    }
    output.body = Some(response_body::from_store(object.body));
    Ok(S3Response::with_headers(output, headers))
}

/// Reads an object, if it meets `conditions`.
///
/// Also returns the range that was read. It is `None` if `If-Range` shows that the object has
/// changed. The client then gets the whole object.
async fn read_object(
    backend: &Backend,
    key: &Key,
    conditions: &ReadConditions,
    headers: &HeaderMap,
    mut range: Option<dto::Range>,
) -> S3Result<(Object, Option<dto::Range>)> {
    let cached_version = conditions.cached_version();
    // There is a second iteration only if `If-Range` does not match.
    loop {
        let mut options = GetOptions::default().range(byte_range(range.as_ref()));
        options.if_none_match.clone_from(&cached_version);
        let metadata = match backend.store.adapter().get(key, options).await {
            Ok(GetResult::NotFound) => return Err(no_such_key()),
            Ok(GetResult::NotModified) => {
                let version = cached_version.as_ref();
                let tag = version.and_then(|version| etag::from_version(version).to_http_header().ok());
                return Err(not_modified(tag));
            }
            Ok(GetResult::Found(object)) => {
                conditions.check(&object.metadata)?;
                if range.is_none() || if_range_matches(headers, &object.metadata) {
                    return Ok((object, range));
                }
                object.metadata
            }
            Err(error) => {
                // The only invalid input here is a range after the end of the object. The response
                // to it contains the size.
                let is_invalid_range = range.is_some() && error.kind() == ErrorKind::InvalidInput;
                if is_invalid_range && let Ok(Some(metadata)) = backend.store.head(key).await {
                    metadata
                } else {
                    return Err(store_error(error));
                }
            }
        };
        conditions.check(&metadata)?;
        if if_range_matches(headers, &metadata) {
            return Err(range_not_satisfiable(metadata.size));
        }
        range = None;
    }
}

pub(super) async fn head(
    backend: &Backend,
    request: S3Request<dto::HeadObjectInput>,
) -> S3Result<S3Response<dto::HeadObjectOutput>> {
    let (input, headers) = (request.input, request.headers);
    check_version_id(input.version_id.as_deref())?;
    check_range(input.part_number, input.range.as_ref())?;
    backend.buckets.check_exists(&input.bucket).await?;
    let key = keys::existing_object(&input.bucket, &input.key)?.ok_or_else(no_such_key)?;
    let metadata = backend.store.adapter().head(&key).await.map_err(store_error)?.ok_or_else(no_such_key)?;
    let conditions = ReadConditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    conditions.check(&metadata)?;
    let mut output = dto::HeadObjectOutput {
        accept_ranges: Some("bytes".into()),
        content_length: i64::try_from(metadata.size).ok(),
        e_tag: Some(etag::from_version(&metadata.version)),
        last_modified: Some(metadata::last_modified(&metadata)),
        ..Default::default()
    };
    let part = match input.part_number {
        None => None,
        Some(number) => PartOfObject::find(backend, &metadata, number).await?,
    };
    if let Some(range) = input.range.filter(|_| if_range_matches(&headers, &metadata)) {
        let range = range.check(metadata.size).ok().filter(|range| !range.is_empty());
        let range = range.ok_or_else(|| range_not_satisfiable(metadata.size))?;
        output.content_length = i64::try_from(range.end - range.start).ok();
        output.content_range = Some(format!("bytes {}-{}/{}", range.start, range.end - 1, metadata.size));
    } else if input.checksum_mode.is_some() {
        let checksum = checksum(&metadata.attributes, part.as_ref());
        output.checksum_type.clone_from(&checksum.checksum_type);
        set_checksum_fields!(output, checksum);
    }
    if let Some(part) = part {
        output.content_length = part.content_length();
        output.content_range = part.content_range();
        output.parts_count = Some(part.count);
    }
    Ok(S3Response::with_headers(output, metadata::headers(&metadata.attributes)))
}

/// Returns no tags, because the server rejects requests that set some. Clients ask before a copy.
pub(super) async fn get_tagging(
    backend: &Backend,
    request: S3Request<dto::GetObjectTaggingInput>,
) -> S3Result<S3Response<dto::GetObjectTaggingOutput>> {
    let input = request.input;
    check_version_id(input.version_id.as_deref())?;
    backend.buckets.check_exists(&input.bucket).await?;
    let key = keys::existing_object(&input.bucket, &input.key)?.ok_or_else(no_such_key)?;
    backend.store.adapter().head(&key).await.map_err(store_error)?.ok_or_else(no_such_key)?;
    Ok(S3Response::new(dto::GetObjectTaggingOutput { tag_set: Vec::new(), version_id: None }))
}

/// Converts the range of a request to a range of the store.
pub(super) fn byte_range(range: Option<&dto::Range>) -> ByteRange {
    match range {
        None => ByteRange::Full,
        Some(dto::Range::Int { first, last: None }) => ByteRange::Offset(*first),
        Some(dto::Range::Int { first, last: Some(last) }) => ByteRange::Bounded(*first, last + 1),
        Some(dto::Range::Suffix { length }) => ByteRange::Suffix(*length),
    }
}

/// Rejects a request for both a part and a range.
fn check_range(part_number: Option<i32>, range: Option<&dto::Range>) -> S3Result<()> {
    if part_number.is_some() && range.is_some() {
        return Err(s3_error!(InvalidRequest, "the request has a part number and a range; use one of them"));
    }
    Ok(())
}

/// Returns the checksum of `part`, or else the one that is stored with the object.
fn checksum(attributes: &Attributes, part: Option<&PartOfObject>) -> dto::Checksum {
    let checksum = match part {
        Some(part) => part.checksum.clone(),
        None => metadata::checksum(attributes).map(|(algorithm, value)| algorithm.checksum(value)),
    };
    checksum.unwrap_or_default()
}
