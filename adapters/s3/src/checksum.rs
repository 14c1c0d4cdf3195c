//! Computes checksums for requests, and verifies values that are read.

use base64::{Engine, prelude::BASE64_STANDARD};
use crc_fast::{CrcAlgorithm, Digest};
use futures_util::stream::{self, Stream, TryStreamExt};
use http::{HeaderMap, HeaderName, HeaderValue};
use leasehold_core::{BoxStream, Bytes, Error, ErrorKind, Result};
use md5::{Digest as _, Md5};

/// Returns the header `Content-MD5` for a request with this body.
pub(crate) fn content_md5(body: &[u8]) -> (HeaderName, HeaderValue) {
    let digest = BASE64_STANDARD.encode(Md5::digest(body));
    (HeaderName::from_static("content-md5"), digest.try_into().expect("Base64 is valid in a header"))
}

/// The checksum that the server stores for a whole value.
#[derive(Clone, Copy)]
pub(crate) struct Checksum {
    algorithm: CrcAlgorithm,
    value: u64,
}

impl Checksum {
    /// Reads the checksum of a value. Returns `None` if there is none of the whole value.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Option<Self> {
        // This is a checksum of the checksums of the parts.
        if headers.get("x-amz-checksum-type").is_some_and(|kind| kind == "COMPOSITE") {
            return None;
        }
        let algorithms = [
            ("x-amz-checksum-crc64nvme", CrcAlgorithm::Crc64Nvme),
            ("x-amz-checksum-crc32c", CrcAlgorithm::Crc32Iscsi),
            ("x-amz-checksum-crc32", CrcAlgorithm::Crc32IsoHdlc),
        ];
        algorithms.into_iter().find_map(|(name, algorithm)| {
            let bytes = BASE64_STANDARD.decode(headers.get(name)?.as_bytes()).ok()?;
            let value = match bytes.len() {
                4 => u32::from_be_bytes(bytes.try_into().ok()?).into(),
                8 => u64::from_be_bytes(bytes.try_into().ok()?),
                _ => return None,
            };
            Some(Self { algorithm, value })
        })
    }

    /// Returns an error if `bytes` have another checksum.
    pub(crate) fn verify(self, bytes: &[u8]) -> Result<()> {
        self.compare(crc_fast::checksum(self.algorithm, bytes))
    }

    /// Passes on `chunks`, and ends with an error if they have another checksum.
    pub(crate) fn verify_stream(
        self,
        chunks: BoxStream<'static, Result<Bytes>>,
    ) -> impl Stream<Item = Result<Bytes>> {
        stream::try_unfold(
            (chunks, Digest::new(self.algorithm)),
            move |(mut chunks, mut digest)| async move {
                let Some(chunk) = chunks.try_next().await? else {
                    return self.compare(digest.finalize()).map(|()| None);
                };
                digest.update(&chunk);
                Ok(Some((chunk, (chunks, digest))))
            },
        )
    }

    fn compare(self, actual: u64) -> Result<()> {
        if actual == self.value {
            return Ok(());
        }
        let message = "the value does not match its stored checksum; restore it from a good copy";
        Err(Error::new(ErrorKind::Corrupt, message))
    }
}
