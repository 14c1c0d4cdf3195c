//! `DeleteObject` and `DeleteObjects`.

use leasehold_core::{BatchOptions, DeleteOptions, Key, Metadata, Operation};
use s3s::{S3Request, S3Response, S3Result, dto, s3_error};

use super::list_response::non_empty;
use crate::{
    accepted_headers::check_version_id,
    backend::Backend,
    conditions::{self, DeleteConditions},
    errors::{conditional_write_error, no_such_key, not_implemented, store_error},
    request_log::RequestLog,
    storage::keys,
};

/// The largest number of objects in one `DeleteObjects` request, as on S3.
const MAX_OBJECTS: usize = 1_000;

/// The number of attempts to delete an existing object while other clients write to it.
const MAX_ATTEMPTS: usize = 8;

pub(super) async fn delete(
    backend: &Backend,
    request: S3Request<dto::DeleteObjectInput>,
) -> S3Result<S3Response<dto::DeleteObjectOutput>> {
    let input = request.input;
    check_version_id(input.version_id.as_deref())?;
    backend.buckets.check_exists(&input.bucket).await?;
    let success = || Ok(S3Response::new(dto::DeleteObjectOutput::default()));
    let conditions =
        DeleteConditions { last_modified: input.if_match_last_modified_time, size: input.if_match_size };
    if !conditions.is_empty() && input.if_match.is_some() {
        return Err(not_implemented("a delete with conditions on both the ETag and the time or size"));
    }
    let Some(key) = keys::existing_object(&input.bucket, &input.key)? else {
        // No object has this key. Deleting a missing object succeeds, unless it must exist.
        return if input.if_match.is_none() { success() } else { Err(no_such_key()) };
    };
    if !conditions.is_empty() {
        // As documented for S3, deleting a missing object succeeds here.
        return delete_matching(backend, &key, |object| conditions.check(object))
            .await
            .and_then(|_| success());
    }
    let if_match = match &input.if_match {
        None => None,
        Some(dto::ETagCondition::Any) => {
            // Of several such requests for one object, one succeeds.
            let existed = delete_matching(backend, &key, |_| Ok(())).await?;
            return if existed { success() } else { Err(no_such_key()) };
        }
        Some(condition) => match conditions::required_version(condition) {
            Ok(version) => Some(version),
            Err(_) => return Err(conditions::unknown_etag_error(&backend.store, &key).await),
        },
    };
    let options = if_match.map_or_else(DeleteOptions::default, DeleteOptions::matching);
    let precondition = options.precondition();
    match backend.store.adapter().delete(&key, options).await {
        Ok(()) => success(),
        Err(error) => Err(conditional_write_error(&backend.store, &key, &precondition, error).await),
    }
}

/// Deletes an object if `check` accepts it. Returns `false` if it does not exist.
///
/// The object that is deleted is the one that was checked.
async fn delete_matching(
    backend: &Backend,
    key: &Key,
    check: impl Fn(&Metadata) -> S3Result<()>,
) -> S3Result<bool> {
    for _ in 0..MAX_ATTEMPTS {
        let Some(object) = backend.store.adapter().head(key).await.map_err(store_error)? else {
            return Ok(false);
        };
        check(&object)?;
        let options = DeleteOptions::matching(object.version);
        match backend.store.adapter().delete(key, options).await {
            Err(error) if error.is_lost_race() => {}
            result => return result.map(|()| true).map_err(store_error),
        }
    }
    Err(s3_error!(
        OperationAborted,
        "other clients keep writing to the object; nothing was deleted, retry later"
    ))
}

pub(super) async fn delete_many(
    backend: &Backend,
    request: S3Request<dto::DeleteObjectsInput>,
) -> S3Result<S3Response<dto::DeleteObjectsOutput>> {
    let input = request.input;
    backend.buckets.check_exists(&input.bucket).await?;
    let objects = input.delete.objects;
    if objects.is_empty() || objects.len() > MAX_OBJECTS {
        return Err(s3_error!(MalformedXML, "the request must contain 1 to {MAX_OBJECTS} objects"));
    }
    // The result of each object, or `None` if the store decides it.
    let mut results: Vec<Option<S3Result<()>>> = Vec::with_capacity(objects.len());
    let mut operations = Vec::with_capacity(objects.len());
    for object in &objects {
        let conditions =
            DeleteConditions { last_modified: object.last_modified_time.clone(), size: object.size };
        if !conditions.is_empty() {
            results.push(Some(delete_with_conditions(backend, &input.bucket, object, &conditions).await));
            continue;
        }
        results.push(match delete_operation(&input.bucket, object) {
            Ok(Some(operation)) => {
                operations.push(operation);
                None
            }
            Ok(None) => Some(Ok(())),
            Err(error) => Some(Err(error)),
        });
    }
    let max_batch = backend.store.capabilities().limits().max_batch_operations.max(1);
    let mut outcomes = Vec::with_capacity(operations.len());
    let mut operations = operations.into_iter();
    loop {
        let batch: Vec<_> = operations.by_ref().take(max_batch).collect();
        if batch.is_empty() {
            break;
        }
        outcomes.extend(backend.store.batch(batch, BatchOptions::default()).await);
    }
    let mut outcomes = outcomes.into_iter();
    let mut deleted = Vec::new();
    let mut errors = Vec::new();
    for (object, result) in objects.into_iter().zip(results) {
        let result = result.unwrap_or_else(|| match outcomes.next() {
            Some(outcome) => outcome.map(drop).map_err(store_error),
            None => Err(s3_error!(InternalError, "the store returned too few results")),
        });
        if let (Ok(()), Some(log)) = (&result, request.extensions.get::<RequestLog>()) {
            log.object_deleted(&input.bucket, &object.key);
        }
        match result {
            Ok(()) => deleted.push(dto::DeletedObject { key: Some(object.key), ..Default::default() }),
            Err(error) => errors.push(dto::Error {
                code: Some(error.code().as_str().to_owned()),
                key: Some(object.key),
                message: error.message().map(str::to_owned),
                version_id: None,
            }),
        }
    }
    if input.delete.quiet == Some(true) {
        deleted.clear();
    }
    Ok(S3Response::new(dto::DeleteObjectsOutput {
        deleted: non_empty(deleted),
        errors: non_empty(errors),
        ..Default::default()
    }))
}

/// Deletes an object that meets conditions on its time or size. A missing object is no error.
async fn delete_with_conditions(
    backend: &Backend,
    bucket: &str,
    object: &dto::ObjectIdentifier,
    conditions: &DeleteConditions,
) -> S3Result<()> {
    check_version_id(object.version_id.as_deref())?;
    if object.e_tag.is_some() {
        return Err(not_implemented("a delete with conditions on both the ETag and the time or size"));
    }
    match keys::existing_object(bucket, &object.key)? {
        Some(key) => delete_matching(backend, &key, |object| conditions.check(object)).await.map(drop),
        None => Ok(()),
    }
}

/// Returns the operation that deletes an object, or `None` if no object can have its key.
fn delete_operation(bucket: &str, object: &dto::ObjectIdentifier) -> S3Result<Option<Operation>> {
    check_version_id(object.version_id.as_deref())?;
    let if_match = match &object.e_tag {
        None => None,
        Some(tag) => Some(conditions::required_version(&dto::ETagCondition::ETag(tag.clone()))?),
    };
    match keys::existing_object(bucket, &object.key)? {
        Some(key) => {
            let options = if_match.map_or_else(DeleteOptions::default, DeleteOptions::matching);
            Ok(Some(Operation::Delete(key, options)))
        }
        None if if_match.is_none() => Ok(None),
        None => Err(no_such_key()),
    }
}
