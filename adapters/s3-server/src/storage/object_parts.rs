//! The parts from which a multipart upload created an object.
//!
//! Clients can read an object part by part, and get the checksum of each part. 10,000 parts do not
//! fit into the attributes of the object, so they have a record of their own. It is written before
//! the object, whose attributes contain the id of the upload and so refer to the record.

use futures_util::StreamExt;
use leasehold_core::{IntoKey, Key, Metadata};
use s3s::S3Result;
use serde::{Deserialize, Serialize};

use super::{
    keys, record,
    upload_checksum::ObjectPart,
    uploads::{Uploads, is_valid_id},
};
use crate::{errors::store_error, metadata};

/// The prefix of these records. The id of the upload follows.
const RECORDS: &str = "_s3/objects/";

/// The number of other records that a completed upload checks.
const CHECKED_RECORDS: usize = 2;

/// The stored record of an object's parts. It has up to 1 MB.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ObjectParts {
    pub(super) bucket: String,
    /// The key of the object in the bucket.
    pub(super) key: String,
    pub(super) parts: Vec<ObjectPart>,
}

fn record_key(id: &str) -> String {
    format!("{RECORDS}{id}")
}

impl Uploads {
    /// Writes the record of the object that an upload is about to create.
    pub(super) async fn put_object_parts(&self, id: &str, parts: &ObjectParts) -> S3Result<()> {
        let bytes = record::encode(parts).map_err(store_error)?;
        self.store.put(record_key(id), bytes).await.map(drop).map_err(store_error)
    }

    /// Returns the parts of an object, or `None` if no multipart upload created it.
    pub(crate) async fn object_parts(&self, object: &Metadata) -> S3Result<Option<Vec<ObjectPart>>> {
        let id = metadata::upload_id(&object.attributes).filter(|id| is_valid_id(id));
        let Some(id) = id else { return Ok(None) };
        let parts = self.read_object_parts(record_key(id)).await?.map(|record| record.parts);
        // Another program may have changed the value and kept its attributes.
        Ok(parts.filter(|parts| parts.iter().map(|part| part.size).sum::<u64>() == object.size))
    }

    async fn read_object_parts(&self, record: impl IntoKey) -> S3Result<Option<ObjectParts>> {
        let Some(stored) = self.store.get(record).await.map_err(store_error)? else { return Ok(None) };
        record::decode(&stored.bytes().await.map_err(store_error)?).map(Some).map_err(store_error)
    }

    /// Checks some records after that of the upload `id`, and deletes those without an object.
    ///
    /// A write that replaces or deletes an object does not look for its record, because that would
    /// slow down all writes. Instead, each completed upload checks [`CHECKED_RECORDS`] others. Ids
    /// are random, so on average there are no more unused records than used ones.
    pub(super) async fn delete_unused_object_parts(&self, id: &str) -> S3Result<()> {
        let mut entries = self.store.list(RECORDS).start_after(record_key(id)).stream().take(CHECKED_RECORDS);
        while let Some(entry) = entries.next().await {
            let key = entry.map_err(store_error)?.key;
            if !self.is_record_used(&key).await? {
                self.store.delete(&key).await.map_err(store_error)?;
            }
        }
        Ok(())
    }

    async fn is_record_used(&self, record: &Key) -> S3Result<bool> {
        let id = record.segments().next_back().unwrap_or_default();
        let Some(ObjectParts { bucket, key, .. }) = self.read_object_parts(record).await? else {
            return Ok(false);
        };
        // If the upload exists, it may be about to create its object.
        if self.find(&bucket, id).await?.is_some() {
            return Ok(true);
        }
        let object = self.store.head(keys::object(&bucket, &key)?).await.map_err(store_error)?;
        Ok(object.is_some_and(|object| metadata::upload_id(&object.attributes) == Some(id)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_parts_format_matches_the_sample() {
        let checksum = Some("AAAAAA==".to_owned());
        let parts = vec![ObjectPart { size: 5, checksum }, ObjectPart { size: 2, checksum: None }];
        let parts = ObjectParts { bucket: "photos".into(), key: "cat.jpg".into(), parts };
        let sample = concat!(
            r#"{"format":1,"bucket":"photos","key":"cat.jpg","#,
            r#""parts":[{"size":5,"checksum":"AAAAAA=="},{"size":2}]}"#
        );
        assert_eq!(record::encode(&parts).unwrap(), sample);
        assert_eq!(record::decode::<ObjectParts>(sample.as_bytes()).unwrap(), parts);
        assert_eq!(record_key("0a"), "_s3/objects/0a");
    }
}
