//! Reads one part of an object, for requests with a part number.

use std::ops::Range;

use http::StatusCode;
use leasehold_core::{ByteRange, ErrorKind, GetOptions, GetResult, Key, Metadata, Object};
use s3s::{S3Error, S3ErrorCode, S3Result, dto, s3_error};

use crate::{
    backend::Backend,
    conditions::ReadConditions,
    errors::{no_such_key, store_error, with_status},
    metadata,
    storage::uploads::MAX_PART_NUMBER,
};

/// The number of attempts to read a part of an object while other clients write to it.
const MAX_ATTEMPTS: usize = 8;

/// A part of an object that a multipart upload has created.
pub(super) struct PartOfObject {
    /// The position of the part's content in the object.
    range: Range<u64>,
    object_bytes: u64,
    /// The number of parts of the object.
    pub(super) count: i32,
    /// The checksum of the part, with the type of the object's checksum.
    pub(super) checksum: Option<dto::Checksum>,
}

impl PartOfObject {
    /// Finds a part by its position in the object. Part numbers start at 1 and have no gaps, even
    /// if those of the upload had some.
    ///
    /// Returns `None` for part 1 of an object that no multipart upload has created. This is the
    /// whole object.
    ///
    /// # Errors
    /// Returns `InvalidPartNumber` if the object has no such part.
    pub(super) async fn find(backend: &Backend, object: &Metadata, number: i32) -> S3Result<Option<Self>> {
        let index = match usize::try_from(number) {
            Ok(number @ 1..) if number <= MAX_PART_NUMBER as usize => number - 1,
            _ => return Err(s3_error!(InvalidArgument, "part numbers must be from 1 to {MAX_PART_NUMBER}")),
        };
        let Some(parts) = backend.uploads.object_parts(object).await? else {
            return if index == 0 { Ok(None) } else { Err(no_such_part(1)) };
        };
        let part = parts.get(index).ok_or_else(|| no_such_part(parts.len()))?;
        let start: u64 = parts[..index].iter().map(|part| part.size).sum();
        let checksum = metadata::checksum(&object.attributes).zip(part.checksum.as_ref());
        let checksum = checksum.map(|((algorithm, object_value), value)| dto::Checksum {
            checksum_type: algorithm.checksum(object_value).checksum_type,
            ..algorithm.checksum(value)
        });
        Ok(Some(Self {
            range: start..start + part.size,
            object_bytes: object.size,
            count: i32::try_from(parts.len()).unwrap_or(MAX_PART_NUMBER),
            checksum,
        }))
    }

    /// Returns the size of the part in bytes.
    pub(super) fn content_length(&self) -> Option<i64> {
        i64::try_from(self.range.end - self.range.start).ok()
    }

    /// Returns the value of `Content-Range`. An empty part has none.
    pub(super) fn content_range(&self) -> Option<String> {
        let Range { start, end } = self.range;
        (start < end).then(|| format!("bytes {start}-{}/{}", end - 1, self.object_bytes))
    }
}

/// Reads a part of an object, if the object meets `conditions`.
///
/// # Errors
/// Those of [`PartOfObject::find`], and `OperationAborted` if other clients keep writing.
pub(super) async fn read(
    backend: &Backend,
    key: &Key,
    conditions: &ReadConditions,
    number: i32,
) -> S3Result<(Object, Option<PartOfObject>)> {
    for _ in 0..MAX_ATTEMPTS {
        let object = backend.store.adapter().head(key).await.map_err(store_error)?.ok_or_else(no_such_key)?;
        conditions.check(&object)?;
        let part = PartOfObject::find(backend, &object, number).await?;
        let range = part.as_ref().map_or(ByteRange::Full, |part| part.range.clone().into());
        match backend.store.adapter().get(key, GetOptions::default().range(range)).await {
            Ok(GetResult::Found(found)) if found.metadata.version == object.version => {
                return Ok((found, part));
            }
            // The object was replaced or deleted. The error is a range after the end of a new one.
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::InvalidInput => {}
            Err(error) => return Err(store_error(error)),
        }
    }
    Err(s3_error!(OperationAborted, "other clients keep writing to the object; retry later"))
}

fn no_such_part(count: usize) -> S3Error {
    let code = S3ErrorCode::Custom("InvalidPartNumber".into());
    let message = format!("the object has no part with this number; the last one is {count}");
    with_status(S3Error::with_message(code, message), StatusCode::RANGE_NOT_SATISFIABLE)
}
