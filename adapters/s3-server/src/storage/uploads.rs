//! Multipart uploads in progress. Their records and parts are values in the same store as the
//! objects.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures_util::StreamExt;
use leasehold_core::{Attributes, BatchOptions, Clock, DeleteOptions, Entry, Operation, Store};
use parking_lot::Mutex;
use s3s::{S3Error, S3Result, s3_error};
use serde::{Deserialize, Serialize};

use super::{completed_uploads::CompletedUploads, keys, record, upload_checksum::UploadChecksum};
use crate::{body::checksums::Algorithm, errors::store_error, keyed_locks::KeyedLocks};

/// The highest part number, as on S3.
pub(crate) const MAX_PART_NUMBER: i32 = 10_000;

/// The stored record of a multipart upload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Upload {
    pub(crate) key: String,
    attributes: BTreeMap<String, String>,
    started_unix_ms: u64,
    /// The checksum that each part and the object get, if the client selected one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) checksum: Option<UploadChecksum>,
}

impl Upload {
    /// Returns the algorithm of the checksum that each part gets.
    pub(crate) fn checksum_algorithm(&self) -> Option<Algorithm> {
        self.checksum.as_ref().map(|checksum| checksum.algorithm)
    }

    pub(crate) fn started(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.started_unix_ms)
    }

    pub(super) fn attributes(&self) -> S3Result<Attributes> {
        let mut attributes = Attributes::new();
        for (name, value) in &self.attributes {
            attributes.insert(name, value).map_err(store_error)?;
        }
        Ok(attributes)
    }
}

/// Starts, lists, aborts and completes multipart uploads.
///
/// The methods for parts are in `upload_parts`, [`complete`](Self::complete) is in
/// `complete_upload`, and those for the parts of finished objects are in `object_parts`.
pub(crate) struct Uploads {
    pub(super) store: Store,
    pub(super) min_part_bytes: u64,
    /// The size of the largest set of attributes, or `None` if the store does not support them.
    pub(super) max_attributes_bytes: Option<usize>,
    /// Locks by upload id. An upload is not completed and aborted at the same time.
    pub(super) locks: KeyedLocks,
    pub(super) completed: Mutex<CompletedUploads>,
}

impl Uploads {
    pub(crate) fn new(store: Store, min_part_bytes: u64, max_attributes_bytes: Option<usize>) -> Self {
        Self {
            max_attributes_bytes,
            store,
            min_part_bytes,
            locks: KeyedLocks::default(),
            completed: Mutex::default(),
        }
    }

    /// Starts an upload and returns its id.
    pub(crate) async fn create(
        &self,
        bucket: &str,
        key: &str,
        attributes: &Attributes,
        checksum: Option<UploadChecksum>,
    ) -> S3Result<String> {
        let environment = self.store.environment();
        let upload = Upload {
            key: key.to_owned(),
            attributes: attributes.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            started_unix_ms: unix_ms(&environment.clock),
            checksum,
        };
        let id = environment.random_id();
        let bytes = record::encode(&upload).map_err(store_error)?;
        self.store.put(keys::upload(bucket, &id), bytes).if_absent().await.map_err(store_error)?;
        Ok(id)
    }

    /// Returns the upload to `key` with this id.
    ///
    /// # Errors
    /// Returns `NoSuchUpload` if there is none.
    pub(crate) async fn get(&self, bucket: &str, key: &str, id: &str) -> S3Result<Upload> {
        self.find(bucket, id).await?.filter(|upload| upload.key == key).ok_or_else(no_such_upload)
    }

    /// Returns the record of an upload, or `None` if it does not exist.
    pub(super) async fn find(&self, bucket: &str, id: &str) -> S3Result<Option<Upload>> {
        if !is_valid_id(id) {
            return Ok(None);
        }
        let Some(stored) = self.store.get(keys::upload(bucket, id)).await.map_err(store_error)? else {
            return Ok(None);
        };
        record::decode(&stored.bytes().await.map_err(store_error)?).map(Some).map_err(store_error)
    }

    /// Returns the ids and records of all uploads to a bucket, ordered by key and id.
    ///
    /// # Cost
    /// Reads one record for each upload.
    pub(crate) async fn list(&self, bucket: &str) -> S3Result<Vec<(String, Upload)>> {
        let mut entries = self.store.list(keys::upload(bucket, "")).stream();
        let mut uploads = Vec::new();
        while let Some(entry) = entries.next().await {
            let Entry { key, .. } = entry.map_err(store_error)?;
            let Some(id) = key.segments().next_back() else { continue };
            if let Some(stored) = self.store.get(&key).await.map_err(store_error)? {
                let bytes = stored.bytes().await.map_err(store_error)?;
                uploads.push((id.to_owned(), record::decode::<Upload>(&bytes).map_err(store_error)?));
            }
        }
        // The order depends only on the values in a page marker. The next page is therefore correct
        // even if the upload in the marker has ended.
        uploads
            .sort_by(|(left_id, left), (right_id, right)| (&left.key, left_id).cmp(&(&right.key, right_id)));
        Ok(uploads)
    }

    /// Aborts an upload and deletes its parts.
    ///
    /// If the record does not exist, this still deletes remaining parts. A client can therefore
    /// retry an abort that failed halfway.
    ///
    /// # Errors
    /// Returns `NoSuchUpload` if the record does not exist, or is for another key.
    ///
    /// # Cancel safety
    /// This is not cancel safe: some parts may remain. Run it in the background.
    pub(crate) async fn abort(&self, bucket: &str, key: &str, id: &str) -> S3Result<()> {
        if !is_valid_id(id) {
            return Err(no_such_upload());
        }
        let _guard = self.locks.write(id).await;
        match self.find(bucket, id).await? {
            Some(upload) if upload.key != key => Err(no_such_upload()),
            Some(_) => self.delete_upload(bucket, id).await,
            None => {
                self.delete_prefix(&keys::parts(bucket, id)).await?;
                Err(no_such_upload())
            }
        }
    }

    /// Aborts the uploads that started more than `max_age` ago, in all buckets.
    pub(crate) async fn abort_expired(&self, max_age: Duration) -> S3Result<()> {
        let now = unix_ms(&self.store.environment().clock);
        let mut entries = self.store.list(keys::UPLOADS).stream();
        while let Some(entry) = entries.next().await {
            let key = entry.map_err(store_error)?.key;
            let Some((bucket, id)) = keys::parse_upload(&key) else { continue };
            let Some(upload) = self.find(bucket, id).await? else { continue };
            if now.saturating_sub(upload.started_unix_ms) > max_age.as_millis() as u64 {
                let _guard = self.locks.write(id).await;
                self.delete_upload(bucket, id).await?;
                tracing::info!(bucket, key = upload.key, "an upload that was never completed has expired");
            }
        }
        Ok(())
    }

    /// Returns the ids of all uploads to a bucket that have a record or a part.
    pub(crate) async fn ids(&self, bucket: &str) -> S3Result<BTreeSet<String>> {
        let mut ids = BTreeSet::new();
        for parent in [keys::upload(bucket, ""), keys::bucket_parts(bucket)] {
            let mut entries = self.store.list(&parent).all().stream();
            while let Some(entry) = entries.next().await {
                let key = entry.map_err(store_error)?.key;
                ids.extend(key.as_str()[parent.len()..].split('/').next().map(str::to_owned));
            }
        }
        Ok(ids)
    }

    /// Aborts these uploads to a deleted bucket.
    ///
    /// It does not abort all uploads to the bucket's name, because the bucket may exist again.
    pub(crate) async fn abort_all(&self, bucket: &str, ids: &BTreeSet<String>) -> S3Result<()> {
        for id in ids {
            let _guard = self.locks.write(id).await;
            self.delete_upload(bucket, id).await?;
        }
        Ok(())
    }

    /// Deletes the record of an upload and then its parts.
    ///
    /// In this order, a concurrent [`put_part`](Self::put_part) notices that the record is missing
    /// and deletes its part itself.
    pub(super) async fn delete_upload(&self, bucket: &str, id: &str) -> S3Result<()> {
        self.store.delete(keys::upload(bucket, id)).await.map_err(store_error)?;
        self.delete_prefix(&keys::parts(bucket, id)).await
    }

    pub(super) async fn delete_prefix(&self, prefix: &str) -> S3Result<()> {
        let max_batch = self.store.capabilities().limits().max_batch_operations.clamp(1, 1_000);
        let mut entries = self.store.list(prefix).all().stream().chunks(max_batch);
        while let Some(chunk) = entries.next().await {
            let mut deletes = Vec::with_capacity(chunk.len());
            for entry in chunk {
                deletes.push(Operation::Delete(entry.map_err(store_error)?.key, DeleteOptions::default()));
            }
            for deleted in self.store.batch(deletes, BatchOptions::default()).await {
                deleted.map_err(store_error)?;
            }
        }
        Ok(())
    }
}

pub(super) fn unix_ms(clock: &Arc<dyn Clock>) -> u64 {
    clock.wall().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

pub(super) fn no_such_upload() -> S3Error {
    s3_error!(NoSuchUpload, "the upload does not exist; it was completed, aborted or never started")
}

/// Returns whether `id` has the format of an upload id. Other texts must not become part of a key.
pub(super) fn is_valid_id(id: &str) -> bool {
    !id.is_empty() && id.len() <= 64 && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upload_format_matches_the_sample() {
        let algorithm = Some("CRC32".to_owned().into());
        let checksum = UploadChecksum::from_request(algorithm.as_ref(), None).unwrap();
        for (checksum, end) in
            [(None, "}"), (checksum, r#","checksum":{"algorithm":"crc32","is_composite":true}}"#)]
        {
            let upload = Upload {
                key: "cat.jpg".into(),
                attributes: BTreeMap::from([("content-type".into(), "image/jpeg".into())]),
                started_unix_ms: 1_700_000_000_000,
                checksum,
            };
            let start = concat!(
                r#"{"format":1,"key":"cat.jpg","attributes":{"content-type":"image/jpeg"},"#,
                r#""started_unix_ms":1700000000000"#
            );
            let sample = format!("{start}{end}");
            assert_eq!(record::encode(&upload).unwrap(), sample);
            assert_eq!(record::decode::<Upload>(sample.as_bytes()).unwrap(), upload);
        }
    }
}
