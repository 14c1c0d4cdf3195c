//! Signs requests with AWS Signature Version 4.
//!
//! See <https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html>.

use std::{
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use hmac::{Hmac, KeyInit, Mac};
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use leasehold_core::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const DATE: HeaderName = HeaderName::from_static("x-amz-date");
const PAYLOAD_HASH: HeaderName = HeaderName::from_static("x-amz-content-sha256");
const SESSION_TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// The region and the service for which a signature is valid.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) region: &'a str,
    pub(crate) service: &'a str,
}

impl<'a> Scope<'a> {
    pub(crate) fn s3(region: &'a str) -> Self {
        Self { region, service: "s3" }
    }
}

/// An access key with its last signing key, so it must sign for one [`Scope`] only.
pub(crate) struct SigningCredentials {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<HeaderValue>,
    pub(crate) expires_at: Option<SystemTime>,
    last_key: Mutex<Option<SigningKey>>,
}

/// A signing key, which is valid for one day, and the timestamp of a request.
#[derive(Clone)]
struct SigningKey {
    /// The time of the request in seconds since 1970.
    unix_time: u64,
    /// That time as text, such as `20261121T145900Z`.
    timestamp: HeaderValue,
    key: Hmac<Sha256>,
}

impl SigningKey {
    fn timestamp(&self) -> &str {
        self.timestamp.to_str().expect("a timestamp consists of digits and letters")
    }

    /// Returns the date, as in `20261121`.
    fn date(&self) -> &str {
        &self.timestamp()[..8]
    }
}

impl SigningCredentials {
    /// # Errors
    /// [`PermissionDenied`](ErrorKind::PermissionDenied) if the id or the token is not valid in a
    /// header.
    pub(crate) fn new(
        access_key_id: &str,
        secret_access_key: &str,
        session_token: Option<&str>,
        expires_at: Option<SystemTime>,
    ) -> Result<Self> {
        let header = |text| {
            let mut value = HeaderValue::from_str(text).map_err(|_| {
                let message = "the credentials contain characters that are not valid in a header";
                Error::new(ErrorKind::PermissionDenied, message)
            })?;
            value.set_sensitive(true);
            Ok::<_, Error>(value)
        };
        header(access_key_id)?;
        Ok(Self {
            access_key_id: access_key_id.to_owned(),
            secret_access_key: secret_access_key.to_owned(),
            session_token: session_token.filter(|token| !token.is_empty()).map(header).transpose()?,
            expires_at,
            last_key: Mutex::new(None),
        })
    }

    /// Returns whether both have the same access key and session token.
    pub(crate) fn has_same_key(&self, other: &Self) -> bool {
        self.access_key_id == other.access_key_id
            && self.secret_access_key == other.secret_access_key
            && self.session_token == other.session_token
    }

    /// Returns the signing key for a request at `unix_time`.
    ///
    /// Deriving a key needs four of the six hashes of a signature, so this is done once a day.
    fn signing_key(&self, unix_time: u64, scope: Scope<'_>) -> SigningKey {
        let mut last_key = self.last_key.lock();
        if let Some(key) = last_key.as_ref().filter(|key| key.unix_time == unix_time) {
            return key.clone();
        }
        let time = UNIX_EPOCH + Duration::from_secs(unix_time);
        let timestamp = humantime::format_rfc3339_seconds(time).to_string().replace(['-', ':'], "");
        let date = &timestamp[..8];
        let key = match last_key.as_ref().filter(|key| key.date() == date) {
            Some(same_day) => same_day.key.clone(),
            None => self.derive_key(date, scope),
        };
        last_key.insert(SigningKey { unix_time, timestamp: ascii_header(&timestamp), key }).clone()
    }

    fn derive_key(&self, date: &str, scope: Scope<'_>) -> Hmac<Sha256> {
        let secret = [b"AWS4", self.secret_access_key.as_bytes()].concat();
        let key = [date, scope.region, scope.service, "aws4_request"]
            .iter()
            .fold(secret, |key, part| hmac(&key).chain_update(part).finalize().into_bytes().to_vec());
        hmac(&key)
    }
}

impl fmt::Debug for SigningCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SigningCredentials").field("expires_at", &self.expires_at).finish_non_exhaustive()
    }
}

fn hmac(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("HMAC accepts keys of any length")
}

/// The signed parts of a request, except for its headers.
pub(crate) struct CanonicalRequest<'a> {
    pub(crate) method: &'a Method,
    /// Percent-encoded once.
    pub(crate) path: &'a str,
    /// Percent-encoded and sorted by name.
    pub(crate) query: &'a str,
    /// The SHA-256 of the body in hexadecimal, or `UNSIGNED-PAYLOAD`.
    pub(crate) payload_hash: &'a HeaderValue,
}

/// Adds the headers that authenticate a request.
///
/// `headers` must already contain all other headers, including `host`. All of them are signed,
/// except for `accept-encoding`, which Cloudflare and Google change before they verify a signature.
pub(crate) fn sign(
    request: &CanonicalRequest<'_>,
    headers: &mut HeaderMap,
    credentials: &SigningCredentials,
    scope: Scope<'_>,
    now: SystemTime,
) {
    let unix_time = now.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO).as_secs();
    let key = credentials.signing_key(unix_time, scope);
    headers.insert(DATE, key.timestamp.clone());
    headers.insert(PAYLOAD_HASH, request.payload_hash.clone());
    if let Some(token) = &credentials.session_token {
        headers.insert(SESSION_TOKEN, token.clone());
    }

    let mut sorted: Vec<(&HeaderName, &HeaderValue)> =
        headers.iter().filter(|(name, _)| **name != header::ACCEPT_ENCODING).collect();
    sorted.sort_unstable_by_key(|(name, _)| name.as_str());
    let mut signed_headers = String::with_capacity(192);
    for (name, _) in &sorted {
        if !signed_headers.is_empty() {
            signed_headers.push(';');
        }
        signed_headers.push_str(name.as_str());
    }

    let mut canonical_hash = Sha256::new();
    for part in [request.method.as_str(), "\n", request.path, "\n", request.query, "\n"] {
        canonical_hash.update(part);
    }
    for (name, value) in &sorted {
        canonical_hash.update(name.as_str());
        canonical_hash.update(":");
        update_with_single_spaces(&mut canonical_hash, value.as_bytes().trim_ascii());
        canonical_hash.update("\n");
    }
    for part in ["\n".as_bytes(), signed_headers.as_bytes(), b"\n", request.payload_hash.as_bytes()] {
        canonical_hash.update(part);
    }

    let mut string_to_sign = String::with_capacity(192);
    let scope = ["/", scope.region, "/", scope.service, "/aws4_request"];
    string_to_sign.extend([ALGORITHM, "\n", key.timestamp(), "\n", key.date()]);
    string_to_sign.extend(scope);
    string_to_sign.push('\n');
    push_hex(&mut string_to_sign, &canonical_hash.finalize());
    let signature = key.key.clone().chain_update(&string_to_sign).finalize().into_bytes();

    let mut authorization = String::with_capacity(signed_headers.len() + 192);
    authorization.extend([ALGORITHM, " Credential=", &credentials.access_key_id, "/", key.date()]);
    authorization.extend(scope);
    authorization.extend([", SignedHeaders=", &signed_headers, ", Signature="]);
    push_hex(&mut authorization, &signature);
    let mut value = ascii_header(&authorization);
    value.set_sensitive(true);
    headers.insert(header::AUTHORIZATION, value);
}

/// Hashes the value of a header. In a canonical request, several spaces in a row count as one.
fn update_with_single_spaces(hash: &mut Sha256, mut value: &[u8]) {
    while let Some(index) = value.windows(2).position(|pair| pair == b"  ") {
        hash.update(&value[..=index]);
        value = value[index..].trim_ascii_start();
    }
    hash.update(value);
}

/// Returns the SHA-256 of a body in hexadecimal.
pub(crate) fn payload_hash(body: &[u8]) -> HeaderValue {
    let mut text = String::with_capacity(64);
    push_hex(&mut text, &Sha256::digest(body));
    ascii_header(&text)
}

/// Converts a text of visible ASCII characters. [`SigningCredentials::new`] rejects others.
fn ascii_header(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).expect("the text consists of visible ASCII characters")
}

pub(crate) fn push_hex(text: &mut String, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for byte in bytes {
        text.push(char::from(DIGITS[usize::from(byte >> 4)]));
        text.push(char::from(DIGITS[usize::from(byte & 15)]));
    }
}

#[cfg(test)]
mod tests {
    use aws_credential_types::Credentials;
    use aws_sigv4::http_request::{
        PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
        UriPathNormalizationMode,
    };
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn credentials_debug_output_hides_secrets() {
        let credentials = SigningCredentials::new("AKID", "hush", Some("session"), None).unwrap();
        let output = format!("{credentials:?} {:?}", credentials.session_token);
        assert!(!["AKID", "hush", "session"].iter().any(|secret| output.contains(secret)), "{output}");
    }

    fn authorization(credentials: &SigningCredentials, unix_time: u64) -> HeaderValue {
        let payload_hash = payload_hash(b"");
        let request =
            CanonicalRequest { method: &Method::GET, path: "/k", query: "", payload_hash: &payload_hash };
        let mut headers = HeaderMap::new();
        let now = UNIX_EPOCH + Duration::from_secs(unix_time);
        sign(&request, &mut headers, credentials, Scope::s3("eu-west-1"), now);
        headers[header::AUTHORIZATION].clone()
    }

    #[test]
    fn cached_signing_key_signs_like_a_new_one() {
        let new = || SigningCredentials::new("AKID", "hush", None, None).unwrap();
        let reused = new();
        for unix_time in [86_398, 86_399, 86_399, 86_400, 86_401, 86_399, 2 * 86_400, 0] {
            assert_eq!(authorization(&reused, unix_time), authorization(&new(), unix_time), "at {unix_time}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]
        #[test]
        fn signature_equals_that_of_the_aws_sdk(
            seconds in 0u64..4_000_000_000,
            path in "/[a-z0-9]{1,8}/[a-zA-Z0-9_.~-]{1,20}(%20|%C3%A9)?",
            query in prop::option::of("list-type=2&prefix=[a-z]{0,5}"),
            values in prop::collection::vec("[!-~]([ -~]{0,20}[!-~])?", 0..4),
            body in prop::collection::vec(any::<u8>(), 0..100),
            token in prop::option::of("[A-Za-z0-9+/=]{10,40}"),
        ) {
            let now = UNIX_EPOCH + Duration::from_secs(seconds);
            let mut headers = HeaderMap::new();
            headers.insert("host", HeaderValue::from_static("bucket.example:9000"));
            for (number, value) in values.iter().enumerate() {
                let name = HeaderName::try_from(format!("x-amz-meta-{number}")).unwrap();
                headers.insert(name, HeaderValue::from_str(value).unwrap());
            }
            let mut settings = SigningSettings::default();
            settings.percent_encoding_mode = PercentEncodingMode::Single;
            settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
            settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
            let identity = Credentials::new("AKID", "hush", token.clone(), None, "test").into();
            let parameters = aws_sigv4::sign::v4::SigningParams::builder()
                .identity(&identity).region("eu-west-1").name("s3").time(now).settings(settings)
                .build().unwrap().into();
            let uri = format!("http://bucket.example:9000{path}{}", query.as_ref().map_or(String::new(), |query| format!("?{query}")));
            let pairs: Vec<_> = headers.iter().map(|(name, value)| (name.as_str(), value.to_str().unwrap())).collect();
            let request = SignableRequest::new("PUT", &uri, pairs.into_iter(), SignableBody::Bytes(&body)).unwrap();
            let expected = aws_sigv4::http_request::sign(request, &parameters).unwrap().into_parts().1;

            let credentials = SigningCredentials::new("AKID", "hush", token.as_deref(), None).unwrap();
            let request = CanonicalRequest {
                method: &Method::PUT, path: &path, query: query.as_deref().unwrap_or(""), payload_hash: &payload_hash(&body),
            };
            for _ in 0..2 {
                let mut headers = headers.clone();
                sign(&request, &mut headers, &credentials, Scope::s3("eu-west-1"), now);
                let actual = headers["authorization"].to_str().unwrap();
                prop_assert!(actual.ends_with(&format!("Signature={expected}")), "{actual} {expected}");
            }
        }
    }
}
