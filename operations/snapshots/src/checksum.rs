//! Computes and compares the checksums of values while they are read.

use std::sync::Arc;

use crc_fast::Digest;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{Body, Error, ErrorKind, Result, check_received};
pub(crate) use leasehold_formats::snapshots::Checksum;
use parking_lot::Mutex;

use crate::SnapshotProgress;

/// Reads a body to its end, and returns its checksum.
///
/// # Errors
/// The error of the body, or [`Unavailable`](ErrorKind::Unavailable) if it ends too early.
pub(crate) async fn checksum_of_body(body: Body, progress: &SnapshotProgress) -> Result<Checksum> {
    let size = body.size();
    let (body, checksum) = ChecksumReader::read(body, progress);
    let add = async |read, chunk: leasehold_core::Bytes| Ok(read + chunk.len() as u64);
    check_received(size, body.into_stream().try_fold(0, add).await?)?;
    Ok(checksum.get())
}

/// Returns an error unless the checksums are equal.
pub(crate) fn check_equal(actual: Checksum, expected: Checksum) -> Result<()> {
    if actual == expected { Ok(()) } else { Err(damaged()) }
}

/// The error for data of a snapshot that is missing or has changed.
pub(crate) fn damaged() -> Error {
    Error::new(ErrorKind::Corrupt, "the saved data is damaged; use another snapshot")
}

/// The checksum of the bytes of a body that were read until now.
#[derive(Clone)]
pub(crate) struct ChecksumReader(Arc<Mutex<Digest>>);

impl ChecksumReader {
    /// Returns an equal body, and the checksum of what is read from it.
    pub(crate) fn read(body: Body, progress: &SnapshotProgress) -> (Body, Self) {
        let reader = Self(Arc::new(Mutex::new(Checksum::digest())));
        let body = match body.try_into_bytes() {
            // Stores write bytes in memory faster than a stream.
            Ok(bytes) => {
                reader.0.lock().update(&bytes);
                progress.add_bytes(bytes.len() as u64);
                return (bytes.into(), reader);
            }
            Err(body) => body,
        };
        let (digest, progress, size) = (reader.0.clone(), progress.clone(), body.size());
        let chunks = body.into_stream().inspect_ok(move |chunk| {
            digest.lock().update(chunk);
            progress.add_bytes(chunk.len() as u64);
        });
        (Body::from_stream(chunks.boxed(), size), reader)
    }

    pub(crate) fn get(&self) -> Checksum {
        Checksum::from(&*self.0.lock())
    }
}

/// Returns an equal body that fails before its last chunk if its checksum is not `expected`.
///
/// So a damaged value is never written completely.
///
/// # Errors
/// Returns [`Corrupt`](ErrorKind::Corrupt) if the body is in memory and has another checksum.
pub(crate) fn verified(body: Body, expected: Checksum, progress: &SnapshotProgress) -> Result<Body> {
    let size = body.size();
    let (body, checksum) = ChecksumReader::read(body, progress);
    let body = match body.try_into_bytes() {
        Ok(bytes) => return check_equal(checksum.get(), expected).map(|()| bytes.into()),
        Err(body) => body,
    };
    let chunks = stream::try_unfold((body.into_stream(), None), move |(mut chunks, last)| {
        let checksum = checksum.clone();
        async move {
            let mut chunk = last;
            if chunk.is_none() {
                chunk = chunks.try_next().await?;
            }
            let Some(chunk) = chunk else { return Ok(None) };
            let next = chunks.try_next().await?;
            if next.is_none() {
                check_equal(checksum.get(), expected)?;
            }
            Ok(Some((chunk, (chunks, next))))
        }
    });
    Ok(Body::from_stream(chunks.boxed(), size))
}

#[cfg(test)]
mod tests {
    use leasehold_core::Bytes;

    use super::*;

    #[tokio::test]
    async fn damaged_stream_fails_before_its_last_chunk() {
        for (content, chunks) in [("abcd", 2), ("abcx", 1)] {
            let stream = stream::iter(["ab", "cd"]).map(|chunk| Ok(Bytes::from(chunk))).boxed();
            let body = Body::from_stream(stream, Some(4));
            let body = verified(body, Checksum::of(content.as_bytes()), &SnapshotProgress::default());
            let received: Vec<_> = body.unwrap().into_stream().collect().await;
            assert_eq!(received.iter().filter(|chunk| chunk.is_ok()).count(), chunks);
            assert_eq!(received.len(), 2);
        }
    }
}
