//! Compares the checksums that a client sends with the body that arrives.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use s3s::{
    S3Error, S3ErrorCode, S3Result,
    checksum::ChecksumHasher,
    crypto::{Checksum as _, Crc32, Crc32c, Crc64Nvme, Md5, Sha1, Sha256},
    dto::{Checksum, ChecksumType},
    s3_error,
};
use serde::{Deserialize, Serialize};

use super::request_body::Transfer;
use crate::errors::{not_implemented, with_status};

/// An algorithm of the `x-amz-checksum-` headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Algorithm {
    Crc64Nvme,
    Crc32c,
    Crc32,
    Sha256,
    Sha1,
}

impl Algorithm {
    /// All algorithms. If a body has several checksums, the first of these is stored.
    const ALL: [Self; 5] = [Self::Crc64Nvme, Self::Crc32c, Self::Crc32, Self::Sha256, Self::Sha1];

    /// The algorithm for bodies without a checksum.
    pub(crate) const DEFAULT: Self = Self::Crc64Nvme;

    /// Returns the name as in a header.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Crc64Nvme => "crc64nvme",
            Self::Crc32c => "crc32c",
            Self::Crc32 => "crc32",
            Self::Sha256 => "sha256",
            Self::Sha1 => "sha1",
        }
    }

    /// Returns the algorithm with this name, in upper or lower case.
    ///
    /// # Errors
    /// Returns `NotImplemented` if there is none.
    pub(crate) fn parse(name: &str) -> S3Result<Self> {
        let algorithm = Self::ALL.into_iter().find(|algorithm| algorithm.name().eq_ignore_ascii_case(name));
        algorithm.ok_or_else(|| not_implemented(format_args!("the checksum algorithm {name:?}")))
    }

    /// Returns the value of `checksum` for this algorithm, in base64.
    pub(crate) fn value(self, checksum: &Checksum) -> Option<&str> {
        match self {
            Self::Crc64Nvme => checksum.checksum_crc64nvme.as_deref(),
            Self::Crc32c => checksum.checksum_crc32c.as_deref(),
            Self::Crc32 => checksum.checksum_crc32.as_deref(),
            Self::Sha256 => checksum.checksum_sha256.as_deref(),
            Self::Sha1 => checksum.checksum_sha1.as_deref(),
        }
    }

    /// Returns a [`Checksum`] with one value in base64, and its type.
    pub(crate) fn checksum(self, value: &str) -> Checksum {
        let kind = if is_composite(value) { ChecksumType::COMPOSITE } else { ChecksumType::FULL_OBJECT };
        let mut checksum =
            Checksum { checksum_type: Some(ChecksumType::from_static(kind)), ..Checksum::default() };
        let value = Some(value.to_owned());
        match self {
            Self::Crc64Nvme => checksum.checksum_crc64nvme = value,
            Self::Crc32c => checksum.checksum_crc32c = value,
            Self::Crc32 => checksum.checksum_crc32 = value,
            Self::Sha256 => checksum.checksum_sha256 = value,
            Self::Sha1 => checksum.checksum_sha1 = value,
        }
        checksum
    }
}

const CHECKSUM_PREFIX: &str = "x-amz-checksum-";

/// Copies a [`Checksum`] to the fields of a response.
macro_rules! set_checksum_fields {
    ($output:expr, $checksum:expr) => {{
        let checksum: s3s::dto::Checksum = $checksum;
        $output.checksum_crc32 = checksum.checksum_crc32;
        $output.checksum_crc32c = checksum.checksum_crc32c;
        $output.checksum_crc64nvme = checksum.checksum_crc64nvme;
        $output.checksum_sha1 = checksum.checksum_sha1;
        $output.checksum_sha256 = checksum.checksum_sha256;
    }};
}

/// Returns the checksum fields of a request as pairs of an algorithm and an optional value.
macro_rules! checksum_fields {
    ($input:expr) => {
        [
            ($crate::body::checksums::Algorithm::Crc64Nvme, $input.checksum_crc64nvme),
            ($crate::body::checksums::Algorithm::Crc32c, $input.checksum_crc32c),
            ($crate::body::checksums::Algorithm::Crc32, $input.checksum_crc32),
            ($crate::body::checksums::Algorithm::Sha256, $input.checksum_sha256),
            ($crate::body::checksums::Algorithm::Sha1, $input.checksum_sha1),
        ]
    };
}

pub(crate) use checksum_fields;
pub(crate) use set_checksum_fields;

/// Computes the checksums of a body and compares them with those of the client.
#[derive(Default)]
pub(crate) struct ChecksumVerifier {
    hasher: ChecksumHasher,
    md5: Option<Md5>,
    /// From `Content-MD5`.
    expected_md5: Option<Vec<u8>>,
    /// From the `x-amz-checksum-` headers: algorithms and their values in base64.
    expected: Vec<(Algorithm, String)>,
    /// Algorithms of the checksums that the client announced as trailers.
    expected_trailers: Vec<Algorithm>,
    /// The transfer of the body, which provides the trailers.
    transfer: Transfer,
}

impl ChecksumVerifier {
    /// Creates a verifier for all checksums in the headers of a request, and for those that follow
    /// its body.
    pub(crate) fn from_headers(headers: &HeaderMap, transfer: Transfer) -> S3Result<Self> {
        let mut verifier = Self { transfer, ..Self::default() };
        for (name, value) in headers {
            let Some(name) = name.as_str().strip_prefix(CHECKSUM_PREFIX) else { continue };
            // These headers describe a checksum and contain none.
            if ["mode", "algorithm", "type"].contains(&name) {
                continue;
            }
            let algorithm = Algorithm::parse(name)?;
            let value =
                value.to_str().map_err(|_| s3_error!(InvalidRequest, "the {name} checksum is not base64"))?;
            verifier.expect(algorithm, value);
        }
        verifier.expect_md5(headers)?;
        for names in headers.get_all("x-amz-trailer") {
            let names =
                names.to_str().map_err(|_| s3_error!(InvalidRequest, "x-amz-trailer is not ASCII"))?;
            for name in names.split(',').map(|name| name.trim().to_ascii_lowercase()) {
                let Some(name) = name.strip_prefix(CHECKSUM_PREFIX) else {
                    return Err(s3_error!(InvalidRequest, "the trailer {name:?} is not supported"));
                };
                let algorithm = Algorithm::parse(name)?;
                verifier.compute(algorithm);
                verifier.expected_trailers.push(algorithm);
            }
        }
        Ok(verifier)
    }

    /// Creates a verifier for `Content-MD5` only.
    pub(crate) fn from_md5_header(headers: &HeaderMap) -> S3Result<Self> {
        let mut verifier = Self::default();
        verifier.expect_md5(headers)?;
        Ok(verifier)
    }

    fn expect_md5(&mut self, headers: &HeaderMap) -> S3Result<()> {
        if let Some(md5) = headers.get("content-md5") {
            let digest = STANDARD.decode(md5.as_bytes()).ok().filter(|digest| digest.len() == 16);
            let invalid = || s3_error!(InvalidDigest, "Content-MD5 is not the base64 of 16 bytes");
            self.expected_md5 = Some(digest.ok_or_else(invalid)?);
            self.md5 = Some(Md5::new());
        }
        Ok(())
    }

    /// Adds `algorithm` to the checksums that [`finish`](Self::finish) returns.
    pub(crate) fn compute(&mut self, algorithm: Algorithm) {
        let hasher = &mut self.hasher;
        match algorithm {
            Algorithm::Crc64Nvme => drop(hasher.crc64nvme.get_or_insert_with(Crc64Nvme::new)),
            Algorithm::Crc32c => drop(hasher.crc32c.get_or_insert_with(Crc32c::new)),
            Algorithm::Crc32 => drop(hasher.crc32.get_or_insert_with(Crc32::new)),
            Algorithm::Sha256 => drop(hasher.sha256.get_or_insert_with(Sha256::new)),
            Algorithm::Sha1 => drop(hasher.sha1.get_or_insert_with(Sha1::new)),
        }
    }

    /// Adds a checksum that the body must have.
    pub(crate) fn expect(&mut self, algorithm: Algorithm, value: &str) {
        self.compute(algorithm);
        self.expected.push((algorithm, value.to_owned()));
    }

    /// Returns whether the client sent an `x-amz-checksum-` header or announced such a trailer.
    pub(crate) fn has_checksum(&self) -> bool {
        !self.expected.is_empty() || !self.expected_trailers.is_empty()
    }

    /// Returns the checksum from the headers, as its algorithm and value.
    ///
    /// It is known before the body arrives. If the body does not match, the body is rejected.
    pub(crate) fn expected_checksum(&self) -> Option<(Algorithm, &str)> {
        self.expected.first().map(|(algorithm, value)| (*algorithm, value.as_str()))
    }

    /// Adds the next bytes of the body.
    pub(crate) fn update(&mut self, bytes: &Bytes) {
        self.hasher.update(bytes);
        if let Some(md5) = &mut self.md5 {
            md5.update(bytes);
        }
    }

    /// Compares all checksums after the whole body has arrived, and returns the computed ones.
    ///
    /// # Errors
    /// - `BadDigest` if a checksum does not match
    /// - `MalformedTrailerError` if an announced trailer is missing
    pub(crate) fn finish(self) -> S3Result<Checksum> {
        if let (Some(md5), Some(expected)) = (self.md5, self.expected_md5)
            && md5.finalize().as_ref() != expected.as_slice()
        {
            return Err(bad_digest("Content-MD5"));
        }
        let computed = self.hasher.finalize();
        let trailers = self.transfer.take_trailers();
        for (algorithm, expected) in &self.expected {
            if algorithm.value(&computed) != Some(expected) {
                return Err(bad_digest(algorithm.name()));
            }
        }
        for algorithm in self.expected_trailers {
            let name = algorithm.name();
            let trailer = trailers.get(format!("{CHECKSUM_PREFIX}{name}"));
            let Some(expected) = trailer.and_then(|value| value.to_str().ok()) else {
                let code = S3ErrorCode::Custom("MalformedTrailerError".into());
                let message = format!("the announced trailer with the {name} checksum is missing");
                return Err(with_status(S3Error::with_message(code, message), StatusCode::BAD_REQUEST));
            };
            if algorithm.value(&computed) != Some(expected) {
                return Err(bad_digest(algorithm.name()));
            }
        }
        Ok(computed)
    }
}

fn bad_digest(name: &str) -> S3Error {
    s3_error!(BadDigest, "the {name} checksum does not match the body; nothing was written")
}

/// Returns the checksum to store with an object, as its algorithm and value, if there is one.
pub(crate) fn preferred(checksum: &Checksum) -> Option<(Algorithm, &str)> {
    Algorithm::ALL.into_iter().find_map(|algorithm| Some((algorithm, algorithm.value(checksum)?)))
}

/// Returns whether a value is the checksum of the checksums of an object's parts. It then ends with
/// a hyphen and the number of parts.
pub(crate) fn is_composite(value: &str) -> bool {
    value.contains('-')
}

/// Returns the type of a checksum that covers the content of an object.
pub(crate) fn full_object() -> ChecksumType {
    ChecksumType::from_static(ChecksumType::FULL_OBJECT)
}
