//! Checksums of values: CRC-64/NVME, as S3 and the layer `Verify` use it.

use std::{fmt, sync::Arc};

use crc_fast::{CrcAlgorithm, Digest};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{Body, Error, ErrorKind, Result, check_received};
use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::SnapshotProgress;

/// A checksum. In JSON, it is a text of 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Checksum(u64);

impl Checksum {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self(crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes))
    }

    /// Reads a body to its end.
    ///
    /// # Errors
    /// The error of the body, or [`Unavailable`](ErrorKind::Unavailable) if it ends too early.
    pub(crate) async fn of_body(body: Body, progress: &SnapshotProgress) -> Result<Self> {
        let size = body.size();
        let (body, checksum) = ChecksumReader::read(body, progress);
        let add = async |read, chunk: leasehold_core::Bytes| Ok(read + chunk.len() as u64);
        check_received(size, body.into_stream().try_fold(0, add).await?)?;
        Ok(checksum.get())
    }

    /// Returns an error unless the checksum is equal to `expected`.
    pub(crate) fn verify(self, expected: Self) -> Result<()> {
        if self == expected { Ok(()) } else { Err(damaged()) }
    }
}

/// The error for data of a snapshot that is missing or has changed.
pub(crate) fn damaged() -> Error {
    Error::new(ErrorKind::Corrupt, "the saved data is damaged; use another snapshot")
}

impl fmt::Display for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Serialize for Checksum {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Checksum {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        u64::from_str_radix(&text, 16).map(Self).map_err(de::Error::custom)
    }
}

/// The checksum of the bytes of a body that were read until now.
#[derive(Clone)]
pub(crate) struct ChecksumReader(Arc<Mutex<Digest>>);

impl ChecksumReader {
    /// Returns an equal body, and the checksum of what is read from it.
    pub(crate) fn read(body: Body, progress: &SnapshotProgress) -> (Body, Self) {
        let reader = Self(Arc::new(Mutex::new(Digest::new(CrcAlgorithm::Crc64Nvme))));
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
        Checksum(self.0.lock().finalize())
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
        Ok(bytes) => return checksum.get().verify(expected).map(|()| bytes.into()),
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
                checksum.get().verify(expected)?;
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
