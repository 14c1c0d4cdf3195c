//! Completes a multipart upload: writes its parts as one object.

use leasehold_core::{Key, PutOptions};
use s3s::{S3Error, S3Result, dto, s3_error};

use super::{
    completed_uploads::CreatedObject,
    keys,
    object_parts::ObjectParts,
    parts_body::{self, RequestedPart, SelectedPart},
    upload_checksum::UploadChecksum,
    uploads::{Upload, Uploads, is_valid_id, no_such_upload},
};
use crate::{
    body::{
        checksums::{self, Algorithm, ChecksumVerifier},
        verified_body,
    },
    conditions::WriteCondition,
    errors::store_error,
    metadata,
};

/// A request to complete a multipart upload.
pub(crate) struct Completion {
    pub(crate) bucket: String,
    pub(crate) key: String,
    pub(crate) upload_id: String,
    pub(crate) parts: Vec<RequestedPart>,
    pub(crate) condition: WriteCondition,
    /// The size of the object in bytes, if the client sent it.
    pub(crate) object_bytes: Option<u64>,
    /// The checksums of the object that the client sent.
    pub(crate) checksums: Vec<(Algorithm, String)>,
    /// The type of these checksums, if the client sent it.
    pub(crate) checksum_type: Option<dto::ChecksumType>,
}

impl Uploads {
    /// Writes the parts of an upload as one object.
    ///
    /// This is one write to the key of the object, so the object is never partly visible. Then the
    /// parts are deleted.
    ///
    /// A client can retry the request. If the first request is still running, the second one waits
    /// for it. Both return the same version, even on different servers: the object contains the id
    /// of the upload that created it. This ends when the object is replaced.
    ///
    /// # Errors
    /// - `NoSuchUpload` if the upload does not exist
    /// - `InvalidPart`, `InvalidPartOrder` or `EntityTooSmall` if the list of parts is wrong
    /// - `BadDigest` if the object has another checksum
    /// - `PreconditionFailed` or `NoSuchKey` if the precondition does not hold
    ///
    /// # Cancel safety
    /// This is not cancel safe: the parts may remain. Run it in the background.
    pub(crate) async fn complete(&self, completion: Completion) -> S3Result<CreatedObject> {
        let id = completion.upload_id.clone();
        if !is_valid_id(&id) {
            return Err(no_such_upload());
        }
        let _guard = self.locks.write(&id).await;
        let (bucket, target) =
            (completion.bucket.clone(), keys::object(&completion.bucket, &completion.key)?);
        if let Some(object) = self.completed.lock().get(&id, &target) {
            return Ok(object);
        }
        let upload = self.find(&bucket, &id).await?.filter(|upload| upload.key == completion.key);
        if let Some(object) = self.created_object(&target, &id).await.map_err(store_error)? {
            if upload.is_some() {
                self.clean_up(&bucket, &id).await;
            }
            return Ok(object);
        }
        let object = match self.create_object(&target, &upload.ok_or_else(no_such_upload)?, completion).await
        {
            Ok(object) => object,
            // The object can exist nevertheless: an earlier attempt can cause a conflict, another
            // server can have completed the upload and deleted its parts, and an unknown outcome
            // can be known by now.
            Err(error) => match self.created_object(&target, &id).await {
                Ok(Some(object)) => object,
                _ => return Err(error),
            },
        };
        self.completed.lock().insert(&id, target, object.clone());
        self.clean_up(&bucket, &id).await;
        Ok(object)
    }

    async fn create_object(
        &self,
        target: &Key,
        upload: &Upload,
        completion: Completion,
    ) -> S3Result<CreatedObject> {
        let Completion { bucket, key, upload_id: id, parts, condition, object_bytes, .. } = completion;
        let stored = self.parts(&bucket, &id, 0);
        let algorithm = upload.checksum_algorithm();
        let selected = parts_body::select_parts(parts, stored, algorithm, self.min_part_bytes).await?;
        let size = self.checked_size(&selected, object_bytes)?;
        let parts = selected.iter().map(|part| part.object_part.clone()).collect();
        let parts = ObjectParts { bucket: bucket.clone(), key, parts };
        let checksum = object_checksum(upload, &parts)?;
        let verifier = verifier(upload, checksum.as_ref(), completion.checksums, completion.checksum_type)?;
        let chunks = parts_body::read_parts(self.store.clone(), bucket.clone(), id.clone(), selected);
        let (body, status) = verified_body::verify(chunks, size, verifier).await?;
        let (body, is_counter) = verified_body::check_counter(body);
        let mut attributes = upload.attributes()?;
        if let Some(max_bytes) = self.max_attributes_bytes {
            attributes = metadata::with_upload_id(attributes, &id);
            if !is_counter {
                self.put_object_parts(&id, &parts).await?;
                if let Some((algorithm, value)) = &checksum {
                    attributes = metadata::with_checksum(attributes, *algorithm, value);
                }
            }
            attributes = metadata::within_limit(attributes, max_bytes);
        }
        let condition = condition.evaluate(&self.store, target).await?;
        let options = PutOptions::from(condition.precondition.clone()).attributes(attributes);
        match self.store.adapter().put(target, body, options).await {
            Ok(version) => Ok(CreatedObject { version, checksum: checksum_fields(checksum) }),
            Err(error) if status.is_rejected() => Err(status.write_error(error)),
            Err(error) => Err(condition.write_error(&self.store, target, error).await),
        }
    }

    /// Returns the size of the object in bytes.
    fn checked_size(&self, parts: &[SelectedPart], expected: Option<u64>) -> S3Result<u64> {
        let size: u64 = parts.iter().map(|part| part.object_part.size).sum();
        let max_bytes = self.store.capabilities().limits().max_value_bytes;
        if size > max_bytes {
            return Err(s3_error!(
                EntityTooLarge,
                "an object of {size} bytes is over the limit of {max_bytes} bytes"
            ));
        }
        if expected.is_some_and(|expected| expected != size) {
            return Err(s3_error!(
                InvalidRequest,
                "the parts have {size} bytes, which differs from x-amz-mp-object-size"
            ));
        }
        Ok(size)
    }

    /// Returns the current object, if this upload created it.
    async fn created_object(&self, target: &Key, id: &str) -> leasehold_core::Result<Option<CreatedObject>> {
        if self.max_attributes_bytes.is_none() {
            return Ok(None);
        }
        let object = self.store.adapter().head(target).await?;
        let object = object.filter(|object| metadata::upload_id(&object.attributes) == Some(id));
        Ok(object.map(|object| {
            let checksum = metadata::checksum(&object.attributes);
            let checksum = checksum.map(|(algorithm, value)| (algorithm, value.to_owned()));
            CreatedObject { version: object.version, checksum: checksum_fields(checksum) }
        }))
    }

    /// Deletes the parts and the record of a completed upload, and unused records of other objects.
    ///
    /// Errors are ignored. The upload then still appears in lists, and a client can abort it.
    async fn clean_up(&self, bucket: &str, id: &str) {
        if self.delete_prefix(&keys::parts(bucket, id)).await.is_ok() {
            // This also deletes parts that were stored in the meantime.
            let _ = self.delete_upload(bucket, id).await;
        }
        if self.max_attributes_bytes.is_some() {
            let _ = self.delete_unused_object_parts(id).await;
        }
    }
}

/// Computes the checksum that the client selected when it started the upload.
fn object_checksum(upload: &Upload, parts: &ObjectParts) -> S3Result<Option<(Algorithm, String)>> {
    let Some(checksum) = &upload.checksum else { return Ok(None) };
    let value = checksum
        .of_object(&parts.parts)
        .ok_or_else(|| s3_error!(InvalidPart, "a part was not stored with its checksum; upload it again"))?;
    Ok(Some((checksum.algorithm, value)))
}

/// Compares the checksums of a request with that of the object.
///
/// Returns a verifier for those that can only be compared with the content of the object.
fn verifier(
    upload: &Upload,
    computed: Option<&(Algorithm, String)>,
    requested: Vec<(Algorithm, String)>,
    requested_type: Option<dto::ChecksumType>,
) -> S3Result<ChecksumVerifier> {
    let upload_type = upload.checksum.as_ref().map(UploadChecksum::type_name);
    if requested_type.is_some() && upload_type.is_some() && requested_type != upload_type {
        return Err(s3_error!(InvalidRequest, "the upload was started with another checksum type"));
    }
    let mut verifier = ChecksumVerifier::default();
    for (algorithm, value) in requested {
        // The client of MinIO omits the number of parts at the end of a composite checksum.
        let is_equal = |computed: &str| computed == value || computed.split('-').next() == Some(&value);
        if computed.is_some_and(|computed| computed.0 == algorithm && is_equal(&computed.1)) {
            continue;
        }
        if checksums::is_composite(&value) {
            return Err(match computed {
                Some((computed, _)) if *computed == algorithm => bad_digest(),
                _ => s3_error!(
                    InvalidRequest,
                    "the upload was not started with {} checksums of its parts",
                    algorithm.name()
                ),
            });
        }
        verifier.expect(algorithm, &value);
    }
    Ok(verifier)
}

fn bad_digest() -> S3Error {
    s3_error!(BadDigest, "the checksum differs from that of the parts; nothing was written")
}

fn checksum_fields(checksum: Option<(Algorithm, String)>) -> dto::Checksum {
    checksum.map_or_else(dto::Checksum::default, |(algorithm, value)| algorithm.checksum(&value))
}
