//! The parts of multipart uploads in progress.
//!
//! The content of a part is a value. Its checksum is known only after the content was stored, so a
//! second, empty value has the checksum in its key. Lists return it without reading anything.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use leasehold_core::{Body, Entry, Key, Metadata, PutOptions};
use s3s::{S3Result, s3_error};

use super::{
    keys,
    uploads::{MAX_PART_NUMBER, Uploads, no_such_upload, unix_ms},
};
use crate::{
    body::{checksums::Algorithm, verified_body::BodyStatus},
    errors::store_error,
};

/// The character between the tag and the checksum of a part. Tags do not contain it.
const CHECKSUM_SEPARATOR: char = '.';

/// A part in the store.
#[derive(Clone, Debug)]
pub(crate) struct StoredPart {
    pub(crate) number: i32,
    /// The `ETag` of the part. No other part of the upload ever has the same.
    pub(crate) tag: String,
    pub(crate) metadata: Metadata,
    /// The checksum in base64, if the upload has an algorithm.
    pub(crate) checksum: Option<String>,
}

/// A part that is ready to be stored.
pub(crate) struct NewPart {
    pub(crate) bucket: String,
    pub(crate) upload_id: String,
    pub(crate) number: i32,
    pub(crate) body: Body,
    /// Reports the checksums of the body after it was stored.
    pub(crate) status: BodyStatus,
    /// The algorithm of the checksum that is stored with the part.
    pub(crate) algorithm: Option<Algorithm>,
}

impl Uploads {
    /// Stores a part and returns its tag.
    ///
    /// An earlier part with the same number is kept, and the client selects one of them by its tag
    /// when it completes the upload. A request that arrives late therefore does no harm.
    ///
    /// # Cancel safety
    /// This is not cancel safe: the part may never be deleted. Run it in the background.
    pub(crate) async fn put_part(&self, part: NewPart) -> S3Result<String> {
        let NewPart { bucket, upload_id: id, number, body, status, algorithm } = part;
        // The latest part has the greatest tag.
        let environment = self.store.environment();
        let tag = format!("{:011x}-{}", unix_ms(&environment.clock), environment.random_id());
        let key = Key::new(keys::part(&bucket, &id, number, &tag)).map_err(store_error)?;
        let stored = self.store.adapter().put(&key, body, PutOptions::default()).await;
        stored.map_err(|error| status.write_error(error))?;
        let checksum = status.checksum();
        let checksum_key = algorithm
            .and_then(|algorithm| algorithm.value(&checksum))
            .and_then(|value| checksum_key(&key, value));
        if let Some(key) = &checksum_key {
            self.store.put(key, "").await.map_err(store_error)?;
        }
        // If the upload was aborted or completed since, its parts were deleted, and nothing else
        // would delete this one. Ids are not reused, so the part belongs to no other upload.
        if self.find(&bucket, &id).await?.is_none() {
            for key in [Some(key), checksum_key].into_iter().flatten() {
                let _ = self.store.delete(key).await;
            }
            return Err(no_such_upload());
        }
        Ok(tag)
    }

    /// Returns the latest part for each number greater than `start_after`, and whether there are
    /// more.
    pub(crate) async fn latest_parts(
        &self,
        bucket: &str,
        id: &str,
        start_after: i32,
        max_parts: usize,
    ) -> S3Result<(Vec<StoredPart>, bool)> {
        let mut latest: Vec<StoredPart> = Vec::new();
        let mut parts = self.parts(bucket, id, start_after);
        while max_parts > 0
            && let Some(part) = parts.next().await
        {
            let part = part?;
            if latest.last().is_some_and(|last| last.number == part.number) {
                latest.pop();
            } else if latest.len() == max_parts {
                return Ok((latest, true));
            }
            latest.push(part);
        }
        Ok((latest, false))
    }

    /// Returns all parts with numbers greater than `start_after`, ordered by number and tag.
    pub(super) fn parts(
        &self,
        bucket: &str,
        id: &str,
        start_after: i32,
    ) -> BoxStream<'static, S3Result<StoredPart>> {
        let mut list = self.store.list(keys::parts(bucket, id)).with_sizes();
        if start_after > 0 {
            list = list.start_after(keys::after_part(bucket, id, start_after.min(MAX_PART_NUMBER)));
        }
        let entries = Box::pin(list.stream().map(parse_entry).peekable());
        stream::try_unfold(entries, |mut entries| async move {
            let Some(mut part) = entries.next().await.transpose()? else { return Ok(None) };
            // The key of the checksum follows that of the content.
            let is_checksum = |next: &S3Result<StoredPart>| {
                next.as_ref().is_ok_and(|next| next.checksum.is_some() && next.tag == part.tag)
            };
            if let Some(Ok(next)) = entries.as_mut().next_if(is_checksum).await {
                part.checksum = next.checksum;
            }
            Ok(Some((part, entries)))
        })
        .boxed()
    }
}

/// Returns the key that contains the checksum of a part, or `None` if `value` is not base64.
fn checksum_key(part: &Key, value: &str) -> Option<Key> {
    let value = URL_SAFE_NO_PAD.encode(STANDARD.decode(value).ok()?);
    Key::new(format!("{part}{CHECKSUM_SEPARATOR}{value}")).ok()
}

/// Parses an entry with the content of a part, or with its checksum.
fn parse_entry(entry: leasehold_core::Result<Entry>) -> S3Result<StoredPart> {
    let Entry { key, metadata, .. } = entry.map_err(store_error)?;
    let (number, tag) = keys::parse_part(&key).ok_or_else(|| {
        s3_error!(InternalError, "the upload contains a value that is not a part; abort the upload")
    })?;
    let (tag, checksum) = match tag.split_once(CHECKSUM_SEPARATOR) {
        None => (tag, None),
        Some((tag, value)) => {
            (tag, URL_SAFE_NO_PAD.decode(value).ok().map(|checksum| STANDARD.encode(checksum)))
        }
    };
    Ok(StoredPart { number, tag: tag.to_owned(), metadata, checksum })
}
