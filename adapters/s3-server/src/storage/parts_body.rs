//! The parts of a multipart upload as one body.

use std::collections::VecDeque;

use bytes::Bytes;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use leasehold_core::{Key, Store};
use s3s::{S3Result, s3_error};

use super::{keys, upload_checksum::ObjectPart, upload_parts::StoredPart};
use crate::{
    body::checksums::{Algorithm, ChecksumVerifier},
    errors::store_error,
};

/// A part in the list that the client sends to complete an upload.
#[derive(Clone, Debug)]
pub(crate) struct RequestedPart {
    pub(crate) number: i32,
    /// The `ETag` of the part.
    pub(crate) tag: String,
    /// The algorithms and values of the part's checksums.
    pub(crate) checksums: Vec<(Algorithm, String)>,
}

/// A stored part that becomes part of the object.
#[derive(Debug)]
pub(super) struct SelectedPart {
    requested: RequestedPart,
    /// The size and the stored checksum.
    pub(super) object_part: ObjectPart,
}

/// Finds the requested parts among the stored ones, which are ordered by number and tag.
///
/// `algorithm` is that of the stored checksums.
///
/// # Errors
/// - `MalformedXML` if no part is requested
/// - `InvalidPartOrder` if the part numbers are not ascending
/// - `InvalidPart` if a part does not exist with this `ETag`
/// - `EntityTooSmall` if a part other than the last one is smaller than `min_part_bytes`
pub(super) async fn select_parts(
    requested: Vec<RequestedPart>,
    mut stored: BoxStream<'static, S3Result<StoredPart>>,
    algorithm: Option<Algorithm>,
    min_part_bytes: u64,
) -> S3Result<Vec<SelectedPart>> {
    if requested.is_empty() {
        return Err(s3_error!(MalformedXML, "the list of parts is empty; name at least one part"));
    }
    if requested.windows(2).any(|pair| pair[0].number >= pair[1].number) {
        return Err(s3_error!(InvalidPartOrder, "the parts are not in ascending order of their numbers"));
    }
    let mut selected = Vec::with_capacity(requested.len());
    let last_number = requested.last().map(|part| part.number);
    for mut requested in requested {
        let RequestedPart { number, tag, checksums } = &mut requested;
        let found = loop {
            match stored.next().await.transpose()? {
                Some(part) if part.number == *number && part.tag == *tag => break part,
                Some(part) if part.number <= *number => {}
                _ => {
                    return Err(s3_error!(
                        InvalidPart,
                        "part {number} does not exist with this ETag; upload it again"
                    ));
                }
            }
        };
        let size = found.metadata.size;
        if size < min_part_bytes && last_number != Some(*number) {
            return Err(s3_error!(
                EntityTooSmall,
                "part {number} has {size} bytes; all parts but the last need at least {min_part_bytes}"
            ));
        }
        // The content is compared with the stored checksum, even if the client does not send it.
        if let (Some(algorithm), Some(value)) = (algorithm, &found.checksum) {
            checksums.push((algorithm, value.clone()));
        }
        selected.push(SelectedPart { requested, object_part: ObjectPart { size, checksum: found.checksum } });
    }
    Ok(selected)
}

/// Reads the content of `parts`, one after the other.
///
/// The stream fails with `InvalidPart` if a part was deleted since it was selected, or if its
/// checksum is wrong.
pub(super) fn read_parts(
    store: Store,
    bucket: String,
    upload_id: String,
    parts: Vec<SelectedPart>,
) -> BoxStream<'static, S3Result<Bytes>> {
    let body = PartsBody { store, bucket, upload_id, remaining: parts.into(), current: None };
    stream::try_unfold(body, |mut body| async move { Ok(body.next().await?.map(|chunk| (chunk, body))) })
        .boxed()
}

struct PartsBody {
    store: Store,
    bucket: String,
    upload_id: String,
    remaining: VecDeque<SelectedPart>,
    current: Option<OpenPart>,
}

/// The part that is being read.
struct OpenPart {
    number: i32,
    chunks: BoxStream<'static, leasehold_core::Result<Bytes>>,
    checksums: ChecksumVerifier,
}

impl PartsBody {
    async fn next(&mut self) -> S3Result<Option<Bytes>> {
        loop {
            let Some(OpenPart { number, chunks, checksums }) = &mut self.current else {
                let Some(part) = self.remaining.pop_front() else { return Ok(None) };
                self.current = Some(self.open(part).await?);
                continue;
            };
            match chunks.next().await {
                Some(Ok(chunk)) => {
                    checksums.update(&chunk);
                    return Ok(Some(chunk));
                }
                Some(Err(error)) => return Err(store_error(error)),
                None => {
                    std::mem::take(checksums).finish().map_err(|_| {
                        s3_error!(InvalidPart, "the content of part {number} does not match its checksum")
                    })?;
                    self.current = None;
                }
            }
        }
    }

    async fn open(&mut self, part: SelectedPart) -> S3Result<OpenPart> {
        let RequestedPart { number, tag, checksums: expected } = part.requested;
        let key = Key::new(keys::part(&self.bucket, &self.upload_id, number, &tag)).map_err(store_error)?;
        let part = self.store.adapter().get(&key, Default::default()).await.map_err(store_error)?;
        let part = part.found().ok_or_else(|| {
            s3_error!(InvalidPart, "part {number} was deleted during the completion; start another upload")
        })?;
        let mut checksums = ChecksumVerifier::default();
        for (algorithm, value) in expected {
            checksums.expect(algorithm, &value);
        }
        Ok(OpenPart { number, chunks: part.body.into_stream(), checksums })
    }
}
