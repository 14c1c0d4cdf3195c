//! `ListObjectsV2`, `ListObjects` and `ListObjectVersions`.

use s3s::{S3Request, S3Response, S3Result, dto};

use super::list_response::{KeyEncoding, non_empty, page_size};
use crate::{
    accepted_headers::VERSION_ID,
    backend::Backend,
    storage::listing::{self, ListRequest, Page, Position},
};

pub(super) async fn list_v2(
    backend: &Backend,
    request: S3Request<dto::ListObjectsV2Input>,
) -> S3Result<S3Response<dto::ListObjectsV2Output>> {
    let input = request.input;
    let encoding = KeyEncoding::new(input.encoding_type.as_ref())?;
    let max_entries = page_size(input.max_keys, listing::MAX_ENTRIES)?;
    let start = match input.continuation_token.as_deref().filter(|token| !token.is_empty()) {
        Some(token) => Some(Position::from_token(token)?),
        None => input.start_after.clone().filter(|after| !after.is_empty()).map(Position::After),
    };
    let list_request = ListRequest {
        bucket: &input.bucket,
        prefix: input.prefix.as_deref().unwrap_or_default(),
        delimiter: input.delimiter.as_deref().unwrap_or_default(),
        start,
        max_entries,
    };
    let page = read_page(backend, &list_request).await?;
    Ok(S3Response::new(dto::ListObjectsV2Output {
        key_count: i32::try_from(page.entries.len()).ok(),
        max_keys: i32::try_from(max_entries).ok(),
        contents: non_empty(encoding.objects(&page.entries, input.fetch_owner == Some(true))),
        common_prefixes: non_empty(encoding.common_prefixes(&page.entries)),
        is_truncated: Some(page.next.is_some()),
        next_continuation_token: page.next.as_ref().map(Position::to_token),
        continuation_token: input.continuation_token,
        delimiter: encoding.delimiter(input.delimiter.as_deref()),
        prefix: Some(encoding.encode(input.prefix.as_deref().unwrap_or_default())),
        start_after: input.start_after.map(|text| encoding.encode(&text)),
        encoding_type: encoding.name(),
        name: Some(input.bucket),
        ..Default::default()
    }))
}

pub(super) async fn list_v1(
    backend: &Backend,
    request: S3Request<dto::ListObjectsInput>,
) -> S3Result<S3Response<dto::ListObjectsOutput>> {
    let input = request.input;
    let encoding = KeyEncoding::new(input.encoding_type.as_ref())?;
    let max_entries = page_size(input.max_keys, listing::MAX_ENTRIES)?;
    let delimiter = input.delimiter.as_deref().unwrap_or_default();
    let list_request = ListRequest {
        bucket: &input.bucket,
        prefix: input.prefix.as_deref().unwrap_or_default(),
        delimiter,
        start: input.marker.clone().filter(|marker| !marker.is_empty()).map(Position::After),
        max_entries,
    };
    let page = read_page(backend, &list_request).await?;
    // As on S3, there is no marker without a delimiter. Clients then use the last key.
    let next_marker = page.next.as_ref().filter(|_| !delimiter.is_empty()).map(|next| match next {
        Position::After(text) | Position::AfterPrefix(text) => encoding.encode(text),
    });
    Ok(S3Response::new(dto::ListObjectsOutput {
        max_keys: i32::try_from(max_entries).ok(),
        contents: non_empty(encoding.objects(&page.entries, true)),
        common_prefixes: non_empty(encoding.common_prefixes(&page.entries)),
        is_truncated: Some(page.next.is_some()),
        next_marker,
        marker: Some(encoding.encode(input.marker.as_deref().unwrap_or_default())),
        delimiter: encoding.delimiter(input.delimiter.as_deref()),
        prefix: Some(encoding.encode(input.prefix.as_deref().unwrap_or_default())),
        encoding_type: encoding.name(),
        name: Some(input.bucket),
        ..Default::default()
    }))
}

/// Lists the only version of each object. S3 calls it `null` in buckets without versioning.
pub(super) async fn list_versions(
    backend: &Backend,
    request: S3Request<dto::ListObjectVersionsInput>,
) -> S3Result<S3Response<dto::ListObjectVersionsOutput>> {
    let input = request.input;
    let encoding = KeyEncoding::new(input.encoding_type.as_ref())?;
    let max_entries = page_size(input.max_keys, listing::MAX_ENTRIES)?;
    let list_request = ListRequest {
        bucket: &input.bucket,
        prefix: input.prefix.as_deref().unwrap_or_default(),
        delimiter: input.delimiter.as_deref().unwrap_or_default(),
        start: input.key_marker.clone().filter(|marker| !marker.is_empty()).map(Position::After),
        max_entries,
    };
    let page = read_page(backend, &list_request).await?;
    let next_key_marker = page.next.as_ref().map(|next| match next {
        Position::After(text) | Position::AfterPrefix(text) => encoding.encode(text),
    });
    let versions = encoding.objects(&page.entries, true).into_iter().map(|object| dto::ObjectVersion {
        key: object.key,
        version_id: Some(VERSION_ID.into()),
        is_latest: Some(true),
        e_tag: object.e_tag,
        size: object.size,
        last_modified: object.last_modified,
        owner: object.owner,
        storage_class: Some(dto::ObjectVersionStorageClass::from_static("STANDARD")),
        ..Default::default()
    });
    Ok(S3Response::new(dto::ListObjectVersionsOutput {
        versions: non_empty(versions.collect()),
        common_prefixes: non_empty(encoding.common_prefixes(&page.entries)),
        max_keys: i32::try_from(max_entries).ok(),
        is_truncated: Some(page.next.is_some()),
        next_version_id_marker: next_key_marker.as_ref().map(|_| VERSION_ID.into()),
        next_key_marker,
        key_marker: Some(encoding.encode(input.key_marker.as_deref().unwrap_or_default())),
        version_id_marker: input.version_id_marker,
        delimiter: encoding.delimiter(input.delimiter.as_deref()),
        prefix: Some(encoding.encode(input.prefix.as_deref().unwrap_or_default())),
        encoding_type: encoding.name(),
        name: Some(input.bucket),
        ..Default::default()
    }))
}

async fn read_page(backend: &Backend, request: &ListRequest<'_>) -> S3Result<Page> {
    backend.buckets.check_exists(request.bucket).await?;
    listing::read_page(&backend.store, request).await
}
