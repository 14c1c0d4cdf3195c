//! The keys under which objects, buckets and multipart uploads are stored.

use leasehold_core::{Key, MAX_KEY_BYTES};
use s3s::{S3ErrorCode, S3Result, s3_error};

use crate::errors::store_error;

/// The first segment of the keys of all internal records. It is not a valid bucket name.
const RECORDS: &str = "_s3";

/// The prefix of the records of all multipart uploads.
pub(crate) const UPLOADS: &str = "_s3/uploads/";

/// Returns the key of an object in the store.
///
/// # Errors
/// Returns `KeyTooLongError` if the key is longer than S3 allows, and `InvalidArgument` if it
/// contains a control character.
pub(crate) fn object(bucket: &str, key: &str) -> S3Result<Key> {
    if key.len() > MAX_KEY_BYTES {
        return Err(s3_error!(KeyTooLongError, "a key has at most {MAX_KEY_BYTES} bytes"));
    }
    Key::new(key).map_err(|error| s3_error!(InvalidArgument, "{}", error.message()))?;
    Key::from_stored(format!("{bucket}/{key}")).map_err(store_error)
}

/// Returns the key of an object in the store, or `None` if no object can have this key.
///
/// Use this to read or delete. Use [`object`] to write.
///
/// # Errors
/// Returns `KeyTooLongError` if the key is longer than S3 allows.
pub(crate) fn existing_object(bucket: &str, key: &str) -> S3Result<Option<Key>> {
    match object(bucket, key) {
        Err(error) if *error.code() == S3ErrorCode::InvalidArgument => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the key of a bucket's record.
pub(crate) fn bucket(name: &str) -> String {
    format!("{RECORDS}/buckets/{name}")
}

/// Returns the key of the record of a multipart upload.
pub(crate) fn upload(bucket: &str, id: &str) -> String {
    format!("{UPLOADS}{bucket}/{id}")
}

/// Returns the bucket and the id in the key of the record of a multipart upload.
pub(crate) fn parse_upload(key: &Key) -> Option<(&str, &str)> {
    key.as_str().strip_prefix(UPLOADS)?.split_once('/')
}

/// Returns the prefix of the parts of all multipart uploads to a bucket.
pub(crate) fn bucket_parts(bucket: &str) -> String {
    format!("{RECORDS}/parts/{bucket}/")
}

/// Returns the prefix of the parts of a multipart upload.
pub(crate) fn parts(bucket: &str, id: &str) -> String {
    format!("{RECORDS}/parts/{bucket}/{id}/")
}

/// Returns the key of a part. Keys have the same order as part numbers.
///
/// A part that is sent again gets another tag, and both are kept until the upload ends.
pub(crate) fn part(bucket: &str, id: &str, number: i32, tag: &str) -> String {
    format!("{RECORDS}/parts/{bucket}/{id}/{number:05}-{tag}")
}

/// Returns a key after those of all parts with this number.
pub(crate) fn after_part(bucket: &str, id: &str, number: i32) -> String {
    format!("{RECORDS}/parts/{bucket}/{id}/{number:05}.")
}

/// Returns the number and the tag in the key of a part.
pub(crate) fn parse_part(key: &Key) -> Option<(i32, &str)> {
    let (number, tag) = key.segments().next_back()?.split_once('-')?;
    Some((number.parse().ok()?, tag))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_accepts_the_keys_of_s3() {
        for key in ["a/b", "dir/", "/a", "a//b", "a/../b", &"k".repeat(1_024)] {
            assert_eq!(object("bucket", key).unwrap().as_str(), format!("bucket/{key}"));
        }
        assert_eq!(*object("bucket", "a\nb").unwrap_err().code(), S3ErrorCode::InvalidArgument);
        assert_eq!(*object("bucket", &"k".repeat(1_025)).unwrap_err().code(), S3ErrorCode::KeyTooLongError);
    }

    #[test]
    fn existing_object_malformed_key_returns_none() {
        assert!(existing_object("bucket", "a").unwrap().is_some());
        assert!(existing_object("bucket", "a\nb").unwrap().is_none());
        let error = existing_object("bucket", &"k".repeat(1_025)).unwrap_err();
        assert_eq!(*error.code(), S3ErrorCode::KeyTooLongError);
    }

    #[test]
    fn records_prefix_is_not_a_bucket_name() {
        assert!(!s3s::path::check_bucket_name(RECORDS));
    }

    #[test]
    fn keys_of_records_match_the_samples() {
        assert_eq!(bucket("photos"), "_s3/buckets/photos");
        assert_eq!(upload("photos", "0a"), "_s3/uploads/photos/0a");
        assert_eq!(parse_upload(&Key::new(upload("photos", "0a")).unwrap()), Some(("photos", "0a")));
        let part = part("photos", "0a", 7, "1f");
        assert_eq!(part, "_s3/parts/photos/0a/00007-1f");
        assert_eq!(parse_part(&Key::new(&part).unwrap()), Some((7, "1f")));
        assert!(part < after_part("photos", "0a", 7));
    }
}
