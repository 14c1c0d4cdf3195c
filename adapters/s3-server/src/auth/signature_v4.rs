//! Verifies signatures of version 4.
//!
//! See <https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-authenticating-requests.html>.

use std::time::{Duration, SystemTime};

use hmac::{Hmac, KeyInit, Mac};
use http::{HeaderMap, HeaderValue, header, request::Parts};
use percent_encoding::{AsciiSet, percent_decode, percent_encode};
use s3s::{
    S3Result,
    dto::{Timestamp, TimestampFormat},
    s3_error,
};
use sha2::{Digest, Sha256};

use super::constant_time_eq;
use crate::query::{ENCODED_IN_QUERY, Query};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The end of the credential scope in signatures for S3.
const SCOPE_SUFFIX: &str = "s3/aws4_request";

/// The largest difference between the clocks of the client and the server, as on S3.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(15 * 60);

/// The longest validity of a presigned URL, as on S3: seven days.
const MAX_PRESIGNED_SECONDS: u64 = 7 * 24 * 3_600;

/// The characters that are percent-encoded in a canonical path.
const ENCODED_IN_PATH: &AsciiSet = &ENCODED_IN_QUERY.remove(b'/');

/// A signature of version 4 and the fields that it depends on.
pub(super) struct SignatureV4 {
    pub(super) access_key: String,
    pub(super) region: String,
    /// The time of signing, such as `20261121T145900Z`.
    timestamp: String,
    /// In ascending order.
    signed_headers: Vec<String>,
    /// In hexadecimal.
    signature: String,
    payload_hash: String,
    /// The validity of a presigned URL.
    expires_after: Option<Duration>,
}

impl SignatureV4 {
    /// Reads the signature from an `Authorization` header.
    ///
    /// The header has the form `AWS4-HMAC-SHA256 Credential=…, SignedHeaders=…, Signature=…`.
    pub(super) fn from_header(authorization: &HeaderValue, headers: &HeaderMap) -> S3Result<Self> {
        let malformed = |reason| {
            s3_error!(AuthorizationHeaderMalformed, "the Authorization header is malformed: {reason}")
        };
        let fields = authorization.to_str().ok().and_then(|text| text.strip_prefix(ALGORITHM));
        let fields = fields.ok_or_else(|| malformed("it does not start with AWS4-HMAC-SHA256"))?;
        let field = |name: &str| {
            let mut fields = fields.split([' ', ',']);
            fields.find_map(|field| field.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
        };
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        Self::new(
            field("Credential"),
            header("x-amz-date"),
            field("SignedHeaders"),
            field("Signature"),
            header("x-amz-content-sha256"),
        )
        .map_err(malformed)
    }

    /// Reads the signature from the query of a presigned URL.
    pub(super) fn from_query(query: &Query) -> S3Result<Self> {
        let malformed =
            |reason| s3_error!(AuthorizationQueryParametersError, "the presigned URL is malformed: {reason}");
        let parameter = |name| query.get(name).unwrap_or_default();
        if parameter("X-Amz-Algorithm") != ALGORITHM {
            return Err(malformed("X-Amz-Algorithm is not AWS4-HMAC-SHA256"));
        }
        let signature = Self::new(
            parameter("X-Amz-Credential"),
            parameter("X-Amz-Date"),
            parameter("X-Amz-SignedHeaders"),
            parameter("X-Amz-Signature"),
            // The body is not known when a URL is signed.
            "UNSIGNED-PAYLOAD",
        );
        let signature = signature.map_err(malformed)?;
        let seconds = parameter("X-Amz-Expires").parse::<i64>();
        let seconds = seconds.map_err(|_| malformed("X-Amz-Expires is not a number of seconds"))?;
        // A URL with a negative duration has expired.
        let seconds = u64::try_from(seconds).unwrap_or(0);
        if seconds > MAX_PRESIGNED_SECONDS {
            return Err(malformed("X-Amz-Expires is over the limit of 604800 seconds (one week)"));
        }
        Ok(Self { expires_after: Some(Duration::from_secs(seconds)), ..signature })
    }

    fn new(
        credential: &str,
        timestamp: &str,
        signed_headers: &str,
        signature: &str,
        payload_hash: &str,
    ) -> Result<Self, &'static str> {
        // Access keys contain no slash.
        let scope: Vec<_> = credential.splitn(4, '/').collect();
        let [access_key, date, region, SCOPE_SUFFIX] = scope[..] else {
            return Err("the scope of the credential must be KEY/DATE/REGION/s3/aws4_request");
        };
        if timestamp.get(..8) != Some(date) {
            return Err("X-Amz-Date is missing, or is not on the date in the scope of the credential");
        }
        if payload_hash.is_empty() {
            return Err("X-Amz-Content-SHA256 is missing");
        }
        let mut signed_headers: Vec<_> = signed_headers.split(';').map(str::to_ascii_lowercase).collect();
        signed_headers.sort_unstable();
        Ok(Self {
            access_key: access_key.to_owned(),
            region: region.to_owned(),
            timestamp: timestamp.to_owned(),
            signed_headers,
            signature: signature.to_owned(),
            payload_hash: payload_hash.to_owned(),
            expires_after: None,
        })
    }

    /// Checks that the signature is recent, or that the presigned URL has not expired.
    pub(super) fn check_time(&self, now: SystemTime) -> S3Result<()> {
        let text = &self.timestamp;
        // `20261121T145900Z` becomes `2026-11-21T14:59:00Z`.
        let parts = [(0, 4, "-"), (4, 6, "-"), (6, 11, ":"), (11, 13, ":"), (13, 16, "")];
        let parts = parts.map(|(start, end, separator)| [text.get(start..end).unwrap_or("?"), separator]);
        let signed = Timestamp::parse(TimestampFormat::DateTime, &parts.concat().concat());
        let signed = signed.ok().filter(|_| text.len() == 16);
        let signed = signed.ok_or_else(|| s3_error!(InvalidRequest, "X-Amz-Date is not a time"))?;
        let max_age = self.expires_after.unwrap_or(MAX_CLOCK_SKEW);
        if signed > Timestamp::from(now + MAX_CLOCK_SKEW) {
            Err(s3_error!(RequestTimeTooSkewed, "the request was signed in the future; correct the clock"))
        } else if signed >= Timestamp::from(now - max_age) {
            Ok(())
        } else if self.expires_after.is_some() {
            Err(s3_error!(AccessDenied, "the presigned URL has expired"))
        } else {
            Err(s3_error!(RequestTimeTooSkewed, "the request was signed too long ago; correct the clock"))
        }
    }

    /// Returns a header that changes a request and that the signature does not cover, if there is
    /// one.
    ///
    /// Otherwise an attacker could intercept a signed request and add such headers.
    pub(super) fn unsigned_header<'h>(&self, headers: &'h HeaderMap) -> Option<&'h str> {
        let is_signed = |name: &str| self.signed_headers.iter().any(|signed| signed == name);
        let mut names = headers.keys().map(header::HeaderName::as_str);
        names.find(|name| {
            // Clients add this hash to presigned requests. It can only make the request fail,
            // because the server compares it with the body.
            let is_harmless = self.expires_after.is_some() && *name == "x-amz-content-sha256";
            (*name == "host" || name.starts_with("x-amz-")) && !is_harmless && !is_signed(name)
        })
    }

    /// Verifies the signature of `request`. If it is valid, returns what is needed to verify the
    /// chunks of the body.
    pub(super) fn verify(self, request: &Parts, query: &Query, secret_key: &str) -> Option<ChunkSignatures> {
        let scope = format!("{}/{}/{SCOPE_SUFFIX}", &self.timestamp[..8], self.region);
        let secret = [b"AWS4", secret_key.as_bytes()].concat();
        let key = scope.split('/').fold(secret, |key, part| hmac(&key, part).into_bytes().to_vec());
        let scope = format!("{}\n{scope}", self.timestamp);
        let path = request.uri.path();
        // Clients encode the path before they sign it, but some send it with fewer escapes, and
        // some sign what they send.
        let encoded =
            percent_encode(&percent_decode(path.as_bytes()).collect::<Vec<_>>(), ENCODED_IN_PATH).to_string();
        let is_valid = [encoded.as_str(), path].iter().any(|path| {
            let hash = hex(&Sha256::digest(self.canonical_request(request, path, query)));
            let expected = hex(&hmac(&key, &format!("{ALGORITHM}\n{scope}\n{hash}")).into_bytes());
            constant_time_eq(expected.as_bytes(), self.signature.as_bytes())
        });
        is_valid.then_some(ChunkSignatures { key, scope, previous: self.signature })
    }

    fn canonical_request(&self, request: &Parts, path: &str, query: &Query) -> Vec<u8> {
        let query = query.encoded_and_sorted(|name| name != "X-Amz-Signature");
        let mut text = format!("{}\n{path}\n{query}\n", request.method).into_bytes();
        for name in &self.signed_headers {
            // Several spaces in a row count as one.
            let words = |value: &HeaderValue| {
                let words = value.as_bytes().split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
                words.collect::<Vec<_>>().join(&b' ')
            };
            let values: Vec<_> = request.headers.get_all(name).iter().map(words).collect();
            text.extend([name.as_bytes(), b":", &values.join(&b','), b"\n"].concat());
        }
        text.extend(format!("\n{}\n{}", self.signed_headers.join(";"), self.payload_hash).into_bytes());
        text
    }
}

/// Verifies the signatures of the chunks of a body, each of which depends on the previous one.
pub(crate) struct ChunkSignatures {
    key: Vec<u8>,
    /// The time of signing and the scope of the credential, on two lines.
    scope: String,
    previous: String,
}

impl ChunkSignatures {
    /// Returns whether `signature` is that of the next chunk, whose content has this hash.
    pub(crate) fn is_valid_chunk(&mut self, content: Sha256, signature: &str) -> bool {
        let headers = hex(&Sha256::digest(b""));
        self.is_valid(&format!("PAYLOAD\n{}\n{}\n{headers}", self.scope, self.previous), content, signature)
    }

    /// Returns whether `signature` is that of the trailers, which have this hash.
    pub(crate) fn is_valid_trailer(&mut self, trailers: Sha256, signature: &str) -> bool {
        self.is_valid(&format!("TRAILER\n{}\n{}", self.scope, self.previous), trailers, signature)
    }

    fn is_valid(&mut self, prefix: &str, hasher: Sha256, signature: &str) -> bool {
        let hash = hex(&hasher.finalize());
        let expected = hex(&hmac(&self.key, &format!("{ALGORITHM}-{prefix}\n{hash}")).into_bytes());
        let is_valid = constant_time_eq(expected.as_bytes(), signature.as_bytes());
        self.previous = expected;
        is_valid
    }
}

fn hmac(key: &[u8], text: &str) -> hmac::digest::CtOutput<Hmac<Sha256>> {
    let hmac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    hmac.chain_update(text).finalize()
}

/// Returns `bytes` in hexadecimal.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The secret key in the examples of the S3 documentation.
    const SECRET_KEY: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

    fn hash(content: impl AsRef<[u8]>) -> Sha256 {
        Sha256::new_with_prefix(content)
    }

    #[test]
    fn signatures_of_the_documentation_are_valid() {
        let request = |hash: &str, trailer: &str, signature: &str| {
            let trailer_name = if trailer.is_empty() { "" } else { ";x-amz-trailer" };
            let mut request = http::Request::put("/examplebucket/chunkObject.txt")
                .header("host", "s3.amazonaws.com")
                .header("x-amz-date", "20130524T000000Z")
                .header("x-amz-storage-class", "REDUCED_REDUNDANCY")
                .header("x-amz-content-sha256", hash)
                .header("content-encoding", "aws-chunked")
                .header("x-amz-decoded-content-length", "66560");
            let mut length = "";
            if trailer.is_empty() {
                request = request.header("content-length", "66824");
                length = "content-length;";
            } else {
                request = request.header("x-amz-trailer", trailer);
            }
            let authorization = format!(
                "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
                 SignedHeaders=content-encoding;{length}host;x-amz-content-sha256;x-amz-date;\
                 x-amz-decoded-content-length;x-amz-storage-class{trailer_name},Signature={signature}"
            );
            let (parts, ()) = request.header("authorization", authorization).body(()).unwrap().into_parts();
            let signature =
                SignatureV4::from_header(&parts.headers["authorization"], &parts.headers).unwrap();
            signature.verify(&parts, &Query::default(), SECRET_KEY)
        };
        let mut chunks = request(
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
            "",
            "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9",
        )
        .expect("the signature is valid");
        for (bytes, signature) in [
            (65_536, "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648"),
            (1_024, "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497"),
            (0, "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9"),
        ] {
            assert!(chunks.is_valid_chunk(hash("a".repeat(bytes)), signature), "{bytes}");
        }
        let mut chunks = request(
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
            "x-amz-checksum-crc32c",
            "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e",
        )
        .expect("the signature is valid");
        for (bytes, signature) in [
            (65_536, "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2"),
            (1_024, "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7"),
            (0, "2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992"),
        ] {
            assert!(chunks.is_valid_chunk(hash("a".repeat(bytes)), signature), "{bytes}");
        }
        let signature = "d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435";
        assert!(chunks.is_valid_trailer(hash("x-amz-checksum-crc32c:sOO8/Q==\n"), signature));
        assert!(!chunks.is_valid_trailer(hash("x-amz-checksum-crc32c:sOO8/Q==\n"), signature));
        let wrong = "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0aa";
        assert!(request("STREAMING-AWS4-HMAC-SHA256-PAYLOAD", "", wrong).is_none());
    }
}
