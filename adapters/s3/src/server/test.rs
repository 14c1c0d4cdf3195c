//! The test of a server. It writes only new keys in a folder of its own.
//!
//! It finds what a server does with one request. The test of locks finds races.

use bytes::Bytes;
use futures_util::future::{try_join, try_join_all, try_join3};
use http::{HeaderName, HeaderValue, Method, header};
use leasehold_core::{Attributes, ErrorKind, Key, Precondition, Result, Version};

use super::findings::{Conditions, Keys, Spelling};
use crate::{
    bulk_delete::delete_objects,
    client::{MAX_DOCUMENT_BYTES, S3Client},
    error_response::ErrorClass,
    headers,
    list::first_page,
    pending_write::{ANY_ETAG, PendingWrite, if_match},
    read,
    request::{S3Request, SendError},
    write_history::WriteHistory,
};

type Condition = Option<(HeaderName, HeaderValue)>;

/// What a server does with a conditional put.
#[derive(Debug, PartialEq, Eq)]
enum Reaction {
    Applied,
    Conflict,
    Unsupported,
}

/// Finds out which conditions of a put the server checks.
pub(super) async fn conditions(client: &S3Client, folder: &str) -> Result<Conditions> {
    let (key, missing) = (format!("{folder}conditions"), format!("{folder}missing"));
    let first = put(client, &key, "created".into()).await?;
    let matching = |is_unquoted| if_match(&first, is_unquoted).map(|etag| (header::IF_MATCH, etag));
    let needs_unquoted_etag = try_condition(client, &key, matching(false)).await? != Reaction::Applied;
    let is_replaced =
        !needs_unquoted_etag || try_condition(client, &key, matching(true)).await? == Reaction::Applied;
    let (to_existing, to_outdated, to_missing) = try_join3(
        try_condition(client, &key, Some((header::IF_NONE_MATCH, ANY_ETAG))),
        try_condition(client, &key, matching(needs_unquoted_etag)),
        try_condition(client, &missing, matching(needs_unquoted_etag)),
    )
    .await?;
    let matches_missing_key = to_missing == Reaction::Applied;
    remove(client, [key].into_iter().chain(matches_missing_key.then_some(missing))).await;
    let ignores_if_match = !is_replaced || to_outdated != Reaction::Conflict;
    Ok(Conditions {
        ignores_if_none_match: to_existing != Reaction::Conflict,
        ignores_if_match,
        matches_missing_key: matches_missing_key && !ignores_if_match,
        needs_unquoted_etag: needs_unquoted_etag && !ignores_if_match,
    })
}

/// Finds out which keys the server lists as they were written.
pub(super) async fn keys(client: &S3Client, folder: &str) -> Result<Keys> {
    let folder = format!("{folder}keys/");
    let example = |spelling| match spelling {
        Spelling::EmptySegment => (format!("{folder}empty//a"), "1"),
        Spelling::DotSegment => (format!("{folder}dot/./a"), "1"),
        Spelling::Backslash => (format!("{folder}back\\a"), "1"),
        Spelling::FolderMarker => (format!("{folder}marker/"), ""),
        Spelling::FinalSlash => (format!("{folder}content/"), "1"),
    };
    let (parent, child) = ((format!("{folder}nested"), "1"), (format!("{folder}nested/a"), "1"));
    // Without the permission to list, the test must not leave new keys each time.
    let (_, is_minio) = try_join(first_page(client, &folder, None, 1), is_minio(client, &folder)).await?;
    put(client, &parent.0, parent.1.into()).await?;
    let nested = &child.0;
    let odd =
        Spelling::ALL.map(example).into_iter().chain([child.clone()]).map(|(key, content)| async move {
            match send(client, &key, content.into(), None).await? {
                // No gateway objects to this path, so a lost connection is an outage.
                Err(error) if key == *nested && !matches!(error, SendError::Rejected(_)) => {
                    Err(client.to_error(error))
                }
                Err(error) if !can_be_refusal(&error) => Err(client.to_error(error)),
                // The list shows what is missing.
                _ => Ok(()),
            }
        });
    // A server that fails for all keys also fails for this one, which shows the order of lists.
    try_join(try_join_all(odd), put(client, &format!("{folder}nested.a"), "1".into())).await?;
    let (listed, _) = first_page(client, &folder, None, 100).await?;
    let is_kept = |(key, content): &(String, &str)| listed.contains(&(key.clone(), content.len() as u64));
    let keys = Keys {
        revision: Keys::REVISION,
        // MinIO hides a key only below one of the same erasure set, so one pair can miss that.
        hides_nested: is_minio || !is_kept(&parent) || !is_kept(&child),
        is_unordered: !listed.is_sorted(),
        alters: Spelling::ALL.map(|it| !is_kept(&example(it))),
    };
    let hidden = [parent, child].into_iter().filter(|it| !is_kept(it)).map(|(key, _)| key);
    remove(client, listed.iter().map(|(name, _)| name.clone()).chain(hidden)).await;
    Ok(keys)
}

/// Returns `true` if the server refuses the segment `.` with an error code of MinIO.
///
/// The segment is in the query, because a gateway can resolve it in a path.
async fn is_minio(client: &S3Client, folder: &str) -> Result<bool> {
    let (mut request, prefix) = (S3Request::new(Method::GET, None), format!("{folder}./"));
    request.query = vec![("list-type", "2"), ("max-keys", "1"), ("prefix", &prefix)];
    match client.send_idempotent(&request, MAX_DOCUMENT_BYTES as u64).await {
        Err(SendError::Rejected(response)) if response.code.starts_with("XMinio") => Ok(true),
        // During an outage, a gateway would let MinIO pass as another server.
        Err(error) if error.is_transient() && error.class() != Some(ErrorClass::ServerError) => {
            Err(client.to_error(error))
        }
        _ => Ok(false),
    }
}

/// Returns `false` if the error concerns the load or the free space of the server, and not the key.
///
/// rclone refuses a key with status 500, and a gateway can redirect it or close the connection.
fn can_be_refusal(error: &SendError) -> bool {
    !error.is_throttled() && !matches!(error, SendError::Rejected(response) if response.is_full())
}

/// Fails unless the caller may read what it writes. A missing key cannot show that, because S3
/// reports it as forbidden to a caller that may not list.
pub(super) async fn check_reads(client: &S3Client, key: &str) -> Result<()> {
    put(client, key, Bytes::new()).await?;
    read::head(client, &Key::new(key)?).await.map(drop)
}

async fn try_condition(client: &S3Client, key: &str, condition: Condition) -> Result<Reaction> {
    let Err(error) = send(client, key, client.environment.random_id().into(), condition).await? else {
        return Ok(Reaction::Applied);
    };
    if matches!(error.class(), Some(ErrorClass::PreconditionFailed | ErrorClass::NoSuchKey)) {
        return Ok(Reaction::Conflict);
    }
    match client.to_error(error) {
        error if matches!(error.kind(), ErrorKind::Unsupported(_) | ErrorKind::InvalidInput) => {
            Ok(Reaction::Unsupported)
        }
        error => Err(error),
    }
}

/// Writes a key that only the test uses.
pub(super) async fn put(client: &S3Client, key: &str, content: Bytes) -> Result<Version> {
    send(client, key, content, None).await?.map_err(|error| client.to_error(error))
}

/// Sends a put until it has a result. The outer error is not one of this put.
async fn send(
    client: &S3Client,
    key: &str,
    content: Bytes,
    condition: Condition,
) -> Result<Result<Version, SendError>> {
    let key = Key::new(key)?;
    let (attributes, history) = (Attributes::new(), WriteHistory::default());
    let mut write = PendingWrite::put(client, &key, content, &Precondition::None, &attributes, &history)?;
    write.request.headers.extend(condition);
    let error = match client.send_idempotent(&write.request, MAX_DOCUMENT_BYTES as u64).await {
        Ok(response) => return headers::version(&response.head.headers).map(Ok),
        Err(error) if error.class() == Some(ErrorClass::PreconditionFailed) => error,
        Err(error) => return Ok(Err(error)),
    };
    // An earlier copy of the request can be the cause of the conflict.
    match client.send_idempotent(&S3Request::new(Method::HEAD, Some(&key)), 0).await {
        Ok(found) if WriteHistory::from_headers(&found.head.headers).newest_is(&write.id) => {
            headers::version(&found.head.headers).map(Ok)
        }
        Err(error) if error.is_transient() => Err(client.to_error(error)),
        _ => Ok(Err(error)),
    }
}

/// Deletes the keys of the test if the caller may. Otherwise they stay, and lists leave them out.
async fn remove(client: &S3Client, keys: impl Iterator<Item = String>) {
    delete_objects(client, &keys.filter_map(|key| Key::new(key).ok()).collect::<Vec<_>>()).await;
}
