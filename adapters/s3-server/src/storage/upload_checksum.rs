//! The checksum of a multipart upload, computed from the checksums of its parts.
//!
//! See <https://docs.aws.amazon.com/AmazonS3/latest/userguide/checking-object-integrity-upload.html>.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use s3s::{
    S3Result,
    dto::{ChecksumAlgorithm, ChecksumType},
    s3_error,
};
use serde::{Deserialize, Serialize};

use crate::body::checksums::{Algorithm, ChecksumVerifier};

/// A part of an object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ObjectPart {
    /// The size in bytes.
    pub(crate) size: u64,
    /// The checksum in base64, with the same algorithm as that of the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) checksum: Option<String>,
}

/// The algorithm and the type of the checksums of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UploadChecksum {
    pub(crate) algorithm: Algorithm,
    /// Whether the checksum of the object covers the checksums of its parts instead of its content.
    is_composite: bool,
}

impl UploadChecksum {
    /// Returns the checksum in a request that starts an upload, or `None` if it names no algorithm.
    ///
    /// # Errors
    /// - `NotImplemented` if the algorithm is unknown
    /// - `InvalidRequest` if the algorithm does not support the type, or if there is only a type
    pub(crate) fn from_request(
        algorithm: Option<&ChecksumAlgorithm>,
        requested: Option<&ChecksumType>,
    ) -> S3Result<Option<Self>> {
        let Some(algorithm) = algorithm else {
            return match requested {
                None => Ok(None),
                Some(_) => Err(s3_error!(InvalidRequest, "a checksum type needs a checksum algorithm")),
            };
        };
        let algorithm = Algorithm::parse(algorithm.as_str())?;
        let supported: &[&str] = match algorithm {
            Algorithm::Crc64Nvme => &[ChecksumType::FULL_OBJECT],
            Algorithm::Crc32 | Algorithm::Crc32c => &[ChecksumType::COMPOSITE, ChecksumType::FULL_OBJECT],
            Algorithm::Sha1 | Algorithm::Sha256 => &[ChecksumType::COMPOSITE],
        };
        let selected = requested.map_or(supported[0], ChecksumType::as_str);
        if !supported.contains(&selected) {
            return Err(s3_error!(
                InvalidRequest,
                "{} does not support the checksum type {selected:?}; use {:?}",
                algorithm.name(),
                supported[0]
            ));
        }
        let is_composite = selected == ChecksumType::COMPOSITE;
        Ok(Some(Self { algorithm, is_composite }))
    }

    /// Returns the algorithm as S3 writes it.
    pub(crate) fn algorithm_name(&self) -> ChecksumAlgorithm {
        self.algorithm.name().to_ascii_uppercase().into()
    }

    /// Returns the type of the object's checksum.
    pub(crate) fn type_name(&self) -> ChecksumType {
        ChecksumType::from_static(if self.is_composite {
            ChecksumType::COMPOSITE
        } else {
            ChecksumType::FULL_OBJECT
        })
    }

    /// Computes the checksum of an object from those of its parts. This does not read the object.
    ///
    /// Returns `None` if the checksum of a part is missing or invalid.
    pub(super) fn of_object(&self, parts: &[ObjectPart]) -> Option<String> {
        if self.is_composite { self.composite(parts) } else { self.full_object(parts) }
    }

    fn composite(&self, parts: &[ObjectPart]) -> Option<String> {
        let mut hasher = ChecksumVerifier::default();
        hasher.compute(self.algorithm);
        for part in parts {
            hasher.update(&Bytes::from(STANDARD.decode(part.checksum.as_ref()?).ok()?));
        }
        let checksum = hasher.finish().ok()?;
        Some(format!("{}-{}", self.algorithm.value(&checksum)?, parts.len()))
    }

    fn full_object(&self, parts: &[ObjectPart]) -> Option<String> {
        let (algorithm, width) = match self.algorithm {
            Algorithm::Crc64Nvme => (CrcAlgorithm::Crc64Nvme, 8),
            Algorithm::Crc32c => (CrcAlgorithm::Crc32Iscsi, 4),
            Algorithm::Crc32 => (CrcAlgorithm::Crc32IsoHdlc, 4),
            Algorithm::Sha1 | Algorithm::Sha256 => return None,
        };
        let mut combined = 0;
        for part in parts {
            let bytes = STANDARD.decode(part.checksum.as_ref()?).ok().filter(|bytes| bytes.len() == width)?;
            let checksum = bytes.iter().fold(0, |value, byte| value << 8 | u64::from(*byte));
            combined = crc_fast::checksum_combine(algorithm, combined, checksum, part.size);
        }
        Some(STANDARD.encode(&combined.to_be_bytes()[8 - width..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upload_checksum(algorithm: &str, kind: Option<&str>) -> S3Result<Option<UploadChecksum>> {
        let (algorithm, kind) = (algorithm.to_owned(), kind.map(str::to_owned));
        UploadChecksum::from_request(Some(&algorithm.into()), kind.map(Into::into).as_ref())
    }

    fn checksum_of(algorithm: Algorithm, content: &[u8]) -> String {
        let mut hasher = ChecksumVerifier::default();
        hasher.compute(algorithm);
        hasher.update(&Bytes::copy_from_slice(content));
        algorithm.value(&hasher.finish().unwrap()).unwrap().to_owned()
    }

    #[test]
    fn full_object_checksum_equals_that_of_content() {
        let contents = [&b"first"[..], b"", &[7; 100_000], b"last"];
        for algorithm in [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64Nvme] {
            let checksum = UploadChecksum { algorithm, is_composite: false };
            let parts = contents.map(|content| ObjectPart {
                size: content.len() as u64,
                checksum: Some(checksum_of(algorithm, content)),
            });
            let expected = checksum_of(algorithm, &contents.concat());
            assert_eq!(checksum.of_object(&parts), Some(expected), "{algorithm:?}");
        }
    }

    #[test]
    fn composite_checksum_covers_checksums_of_parts() {
        // The value is from S3.
        let checksum = UploadChecksum { algorithm: Algorithm::Sha256, is_composite: true };
        let part =
            ObjectPart { size: 1_024, checksum: Some(checksum_of(checksum.algorithm, &[b'A'; 1_024])) };
        let composite = "Ok6Cs5b96ux6+MWQkJO7UBT5sKPBeXBLwvj/hK89smg=-1";
        assert_eq!(checksum.of_object(&[part]).as_deref(), Some(composite));
        assert_eq!(checksum.of_object(&[ObjectPart { size: 1, checksum: None }]), None);
    }

    #[test]
    fn checksum_type_unsupported_by_algorithm_is_rejected() {
        for (algorithm, kind, outcome) in [
            ("CRC32", None, Ok("COMPOSITE")),
            ("CRC32C", Some("FULL_OBJECT"), Ok("FULL_OBJECT")),
            ("CRC64NVME", None, Ok("FULL_OBJECT")),
            ("CRC64NVME", Some("COMPOSITE"), Err("InvalidRequest")),
            ("SHA1", Some("FULL_OBJECT"), Err("InvalidRequest")),
            ("SHA256", None, Ok("COMPOSITE")),
            ("MD4", None, Err("NotImplemented")),
        ] {
            let result = upload_checksum(algorithm, kind);
            let result = result.map(|checksum| checksum.unwrap().type_name().as_str().to_owned());
            let result = result.map_err(|error| error.code().as_str().to_owned());
            assert_eq!(result, outcome.map(str::to_owned).map_err(str::to_owned), "{algorithm} {kind:?}");
        }
        assert!(UploadChecksum::from_request(None, None).unwrap().is_none());
        let only_type = ChecksumType::from_static(ChecksumType::COMPOSITE);
        assert!(UploadChecksum::from_request(None, Some(&only_type)).is_err());
    }
}
