//! Interprets the error responses of a server.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use http::{HeaderMap, StatusCode, header};
use leasehold_core::{Capability, Error, ErrorKind, safety::Archived};
use serde::Deserialize;

/// The text of the proxy Envoy for a broken connection to the server.
///
/// Envoy sends it with status 503, also if the server had already received the request.
const CONNECTION_RESET: &str = "disconnect/reset before headers";

/// The codes with which Alibaba, Tencent, Huawei and Volcengine refuse a bucket in the path.
const NO_PATH_STYLE: [&str; 4] = [
    "SecondLevelDomainForbidden",
    "PathStyleDomainForbidden",
    "VirtualHostDomainRequired",
    "InvalidPathAccess",
];

/// A response with an error, as S3 specifies it.
#[derive(Debug, Clone)]
pub(crate) struct ErrorResponse {
    pub(crate) status: StatusCode,
    /// The error code of S3. Empty if the server sent none, which is always so for `HEAD`.
    pub(crate) code: String,
    message: String,
    /// `true` if a proxy lost its connection to the server.
    is_connection_reset: bool,
    /// `true` if the key is missing because its newest version is a delete marker.
    pub(crate) is_delete_marker: bool,
    /// The region of the bucket.
    region: Option<String>,
    /// The time on the server's clock.
    date: Option<SystemTime>,
}

/// The largest difference between two clocks at which S3 accepts a signature.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(15 * 60);

/// The class of an error response. It decides whether a request is sent again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    /// The precondition did not hold.
    PreconditionFailed,
    /// The key does not exist.
    NoSuchKey,
    /// The multipart upload does not exist. It was completed, aborted, or never started.
    NoSuchUpload,
    /// The server applied none of several concurrent conditional writes. Send the request again.
    ConditionalRequestConflict,
    /// The server refused the request with status 429. It did not act on it.
    RateLimited,
    /// The server is overloaded. It probably did not act on the request.
    Throttled,
    /// The server failed. It may have acted on the request, but will not do so later.
    ServerError,
    /// A proxy or gateway failed, or the server did not say what happened. The server may have
    /// acted on the request, and may still do so.
    GatewayError,
    /// The request did not arrive intact, so the server did not act on it. Send it again.
    Damaged,
    /// The credentials have expired.
    ExpiredCredentials,
    /// The request will never succeed as it is.
    Permanent,
}

/// The XML document of an error response.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorDocument {
    code: String,
    message: String,
    region: Option<String>,
}

impl ErrorResponse {
    /// Parses an error response. `body` need not be an XML document.
    pub(crate) fn new(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Self {
        let text = std::str::from_utf8(body).unwrap_or_default();
        let mut document: ErrorDocument = quick_xml::de::from_str(text).unwrap_or_default();
        if document.code.is_empty() {
            // This is no response of S3. Its text can say what responded.
            document.message = page_title(text).to_owned();
        }
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let region = header("x-amz-bucket-region").or(document.region.as_deref());
        Self {
            status,
            code: printable(&document.code, 100),
            message: printable(&document.message, 300),
            is_connection_reset: text.contains(CONNECTION_RESET),
            is_delete_marker: header("x-amz-delete-marker") == Some("true"),
            region: region.map(|region| printable(region, 100)),
            date: header(header::DATE.as_str()).and_then(|date| httpdate::parse_http_date(date).ok()),
        }
    }

    /// Parses an error from the body of a response with status 200. S3 sends the status before it
    /// completes an upload.
    pub(crate) fn from_success_body(headers: &HeaderMap, body: &[u8]) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, headers, body)
    }

    /// Creates a response with status 404, where the server has not sent this `code` itself.
    pub(crate) fn not_found(code: &str) -> Self {
        Self { code: code.to_owned(), ..Self::new(StatusCode::NOT_FOUND, &HeaderMap::new(), &[]) }
    }

    pub(crate) fn class(&self) -> ErrorClass {
        match (self.code.as_str(), self.status.as_u16()) {
            ("PreconditionFailed", _) | (_, 412 | 304) => ErrorClass::PreconditionFailed,
            (_, 429) => ErrorClass::RateLimited,
            ("ObjectLockedByBucketPolicy", _) => ErrorClass::Permanent,
            ("ConditionalRequestConflict" | "OperationAborted", _) | (_, 409) => {
                ErrorClass::ConditionalRequestConflict
            }
            ("ExpiredToken" | "ExpiredTokenException" | "TokenRefreshRequired" | "ExpiredRequest", _) => {
                ErrorClass::ExpiredCredentials
            }
            (
                "SlowDown"
                | "Throttling"
                | "ThrottlingException"
                | "TooManyRequests"
                | "RequestLimitExceeded"
                | "ServiceUnavailable",
                _,
            ) => ErrorClass::Throttled,
            // https://developers.cloudflare.com/r2/api/error-codes
            ("BadDigest" | "ClientDisconnect" | "IncompleteBody" | "XAmzContentSHA256Mismatch", ..500) => {
                ErrorClass::Damaged
            }
            ("NoSuchUpload", _) => ErrorClass::NoSuchUpload,
            // Without a code, a 404 usually means that the key is missing.
            ("NoSuchKey", _) | ("", 404) => ErrorClass::NoSuchKey,
            ("RequestTimeout" | "InternalError", _) | (_, 408 | 500) => ErrorClass::ServerError,
            ("NotImplemented" | "QuotaExceeded" | "XMinioStorageFull", _) | (_, 501 | 507) => {
                ErrorClass::Permanent
            }
            // HTTP defines this status as: the server did not handle the request, because it is
            // overloaded. Only the response to a `HEAD`, or that of a proxy, has no code.
            ("", 503) if !self.is_connection_reset => ErrorClass::Throttled,
            (code, 503) if !code.is_empty() => ErrorClass::ServerError,
            (_, 500..=599) => ErrorClass::GatewayError,
            _ => ErrorClass::Permanent,
        }
    }

    /// Returns the error for the caller, with the response as its source.
    ///
    /// `now` is the time of this machine, and `region` the one that the request was signed for.
    pub(crate) fn to_error(&self, now: SystemTime, bucket: &str, region: &str) -> Error {
        let (kind, message) = match self.class() {
            ErrorClass::PreconditionFailed => {
                (ErrorKind::Conflict, "the precondition did not hold; nothing was written".to_owned())
            }
            ErrorClass::ConditionalRequestConflict => {
                let message = "another write of the key was running; send the request again";
                (ErrorKind::Unavailable, message.to_owned())
            }
            ErrorClass::RateLimited | ErrorClass::Throttled => {
                let message = "the server is overloaded or asks for a lower request rate; try again later";
                (ErrorKind::Throttled, message.to_owned())
            }
            ErrorClass::ServerError | ErrorClass::GatewayError => {
                let message = format!("the server failed with status {}; try again", self.status.as_u16());
                (ErrorKind::Unavailable, message)
            }
            ErrorClass::Damaged => {
                (ErrorKind::Unavailable, "the request was damaged in transit; send it again".to_owned())
            }
            // Requests for a key handle this themselves.
            ErrorClass::NoSuchKey => {
                let message = "the key does not exist; check that the endpoint does not end with the bucket";
                (ErrorKind::Unexpected, message.to_owned())
            }
            ErrorClass::NoSuchUpload => {
                (ErrorKind::Unexpected, "the multipart upload does not exist any more".to_owned())
            }
            // R2 also sends this if the time of the signature is wrong.
            ErrorClass::ExpiredCredentials if self.code == "ExpiredRequest" && self.has_clock_skew(now) => {
                (ErrorKind::PermissionDenied, self.explain_clock_skew(now))
            }
            ErrorClass::ExpiredCredentials => {
                (ErrorKind::PermissionDenied, "the credentials have expired; get new ones".to_owned())
            }
            ErrorClass::Permanent => self.explain_permanent(now, bucket, region),
        };
        let message = if self.is_foreign() {
            "the server does not respond as S3 does; check the endpoint".to_owned()
        } else {
            message
        };
        match self.code.as_str() {
            "InvalidObjectState" => Error::new(kind, message).with_source(Archived(self.to_string())),
            _ => Error::new(kind, message).with_source(self.to_string()),
        }
    }

    /// Returns whether the server does not accept the credentials, so that newer ones may help.
    pub(crate) fn rejects_credentials(&self) -> bool {
        self.class() == ErrorClass::ExpiredCredentials
            || self.status == StatusCode::UNAUTHORIZED
            || matches!(&*self.code, "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken")
    }

    /// Returns whether the bucket has no free space.
    pub(crate) fn is_full(&self) -> bool {
        self.status == StatusCode::INSUFFICIENT_STORAGE
            || matches!(&*self.code, "QuotaExceeded" | "XMinioStorageFull")
    }

    /// Returns whether something else than S3 responded, such as a web server or a TLS port.
    fn is_foreign(&self) -> bool {
        let is_final = matches!(self.class(), ErrorClass::Permanent | ErrorClass::NoSuchKey);
        is_final
            && self.code.is_empty()
            && !self.message.is_empty()
            && !matches!(self.status.as_u16(), 407 | 413)
    }

    fn explain_permanent(&self, now: SystemTime, bucket: &str, region: &str) -> (ErrorKind, String) {
        match (self.code.as_str(), self.status.as_u16()) {
            ("NoSuchBucket", _) => (
                ErrorKind::StoreNotFound,
                format!("bucket {bucket:?} does not exist; check its name, or create it"),
            ),
            (
                "PermanentRedirect" | "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException",
                _,
            )
            | (_, 301 | 307) => {
                let other = self.region.as_deref().filter(|other| !other.is_empty() && *other != region);
                let other = other.map_or("another region".to_owned(), |other| format!("region {other:?}"));
                let message = format!("bucket {bucket:?} is in {other}, not in {region:?}; set region to it");
                (ErrorKind::InvalidInput, message)
            }
            ("RequestTimeTooSkewed" | "RequestExpired", _) => {
                (ErrorKind::PermissionDenied, self.explain_clock_skew(now))
            }
            ("SignatureDoesNotMatch", _) => {
                let message = "the signature does not match; check the secret access key and the region";
                (ErrorKind::PermissionDenied, message.to_owned())
            }
            ("InvalidAccessKeyId", _) => (
                ErrorKind::PermissionDenied,
                "the server does not know the access key ID; check it".to_owned(),
            ),
            ("InvalidToken", _) => {
                (ErrorKind::PermissionDenied, "the session token is not valid; get a new one".to_owned())
            }
            ("ObjectLockedByBucketPolicy", _) => (
                ErrorKind::PermissionDenied,
                "a lock rule of the bucket protects this key; use a prefix without such a rule".to_owned(),
            ),
            ("InvalidObjectState", _) => (
                ErrorKind::PermissionDenied,
                "the value is archived; restore it, and exclude the store from rules that archive objects"
                    .to_owned(),
            ),
            ("KeyTooLongError", _) => {
                (ErrorKind::InvalidInput, "the key is longer than the server accepts".to_owned())
            }
            ("EntityTooLarge", _) | (_, 413) => {
                (ErrorKind::InvalidInput, "the value is larger than the server accepts".to_owned())
            }
            _ if self.is_full() => (
                ErrorKind::StorageFull,
                "the store is full; free some space, or use another store".to_owned(),
            ),
            ("NotImplemented", _) | (_, 501) => (
                ErrorKind::Unsupported(Capability::ConditionalPut),
                "the server does not implement this request; nothing was written".to_owned(),
            ),
            (_, 407) => (
                ErrorKind::PermissionDenied,
                "the proxy requires credentials; add them to HTTP_PROXY".to_owned(),
            ),
            // The response to a HEAD has no code.
            ("", 400 | 403) if self.has_clock_skew(now) => {
                (ErrorKind::PermissionDenied, self.explain_clock_skew(now))
            }
            (code, _) if NO_PATH_STYLE.contains(&code) => (
                ErrorKind::InvalidInput,
                "the server needs virtual hosts; set path_style to false".to_owned(),
            ),
            (_, 401 | 403) => {
                let message = format!("access to bucket {bucket:?} is denied; check credentials and policy");
                (ErrorKind::PermissionDenied, message)
            }
            (_, 400..=499) => {
                (ErrorKind::InvalidInput, "the server rejected the request as invalid".to_owned())
            }
            _ => (ErrorKind::Unexpected, "the server sent an unexpected response".to_owned()),
        }
    }

    fn has_clock_skew(&self, now: SystemTime) -> bool {
        self.date.is_some_and(|date| date > now + MAX_CLOCK_SKEW || date + MAX_CLOCK_SKEW < now)
    }

    fn explain_clock_skew(&self, now: SystemTime) -> String {
        let Some(server) = self.date else {
            return "the clock of this machine differs too much from the server's; correct it".to_owned();
        };
        let (difference, direction) = match now.duration_since(server) {
            Ok(difference) => (difference, "ahead of"),
            Err(error) => (error.duration(), "behind"),
        };
        let minutes = difference.as_secs() / 60;
        format!("the clock of this machine is {minutes} minutes {direction} the server's; correct it")
    }
}

/// Returns the start of a text of the server, without the characters that control a terminal.
pub(crate) fn printable(text: &str, max_chars: usize) -> String {
    text.chars().take(max_chars).map(|it| if it.is_control() { ' ' } else { it }).collect()
}

/// Returns the title of an HTML page, or the first line of any other text.
fn page_title(text: &str) -> &str {
    let title = text.split_once("<title>").and_then(|(_, rest)| rest.split_once("</title>"));
    title.map_or_else(|| text.trim().lines().next().unwrap_or_default(), |(title, _)| title.trim())
}

impl fmt::Display for ErrorResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "status {}", self.status.as_u16())?;
        match (self.code.as_str(), self.message.as_str()) {
            ("", "") => Ok(()),
            ("", text) => write!(f, ": {text}"),
            (code, "") => write!(f, ", {code}"),
            (code, message) => write!(f, ", {code}: {message}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    fn response(status: u16, code: &str) -> ErrorResponse {
        let body = format!(
            "<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>m</Message><Region>eu-1</Region></Error>"
        );
        ErrorResponse::new(StatusCode::from_u16(status).unwrap(), &HeaderMap::new(), body.as_bytes())
    }

    #[test]
    fn class_depends_on_code_and_status() {
        for (status, code, class) in [
            (412, "PreconditionFailed", ErrorClass::PreconditionFailed),
            (412, "", ErrorClass::PreconditionFailed),
            (304, "", ErrorClass::PreconditionFailed),
            (409, "ConditionalRequestConflict", ErrorClass::ConditionalRequestConflict),
            (409, "", ErrorClass::ConditionalRequestConflict),
            (409, "ObjectLockedByBucketPolicy", ErrorClass::Permanent),
            (429, "TooManyRequests", ErrorClass::RateLimited),
            (429, "", ErrorClass::RateLimited),
            (503, "SlowDown", ErrorClass::Throttled),
            (503, "ServiceUnavailable", ErrorClass::Throttled),
            (503, "SlowDownWrite", ErrorClass::ServerError),
            (500, "InternalError", ErrorClass::ServerError),
            (500, "", ErrorClass::ServerError),
            (502, "", ErrorClass::GatewayError),
            (503, "", ErrorClass::Throttled),
            (504, "", ErrorClass::GatewayError),
            (520, "", ErrorClass::GatewayError),
            (524, "", ErrorClass::GatewayError),
            (501, "NotImplemented", ErrorClass::Permanent),
            (507, "", ErrorClass::Permanent),
            (404, "NoSuchKey", ErrorClass::NoSuchKey),
            (404, "", ErrorClass::NoSuchKey),
            (404, "NoSuchUpload", ErrorClass::NoSuchUpload),
            (404, "NoSuchBucket", ErrorClass::Permanent),
            (400, "ExpiredToken", ErrorClass::ExpiredCredentials),
            (400, "ClientDisconnect", ErrorClass::Damaged),
            (403, "AccessDenied", ErrorClass::Permanent),
        ] {
            assert_eq!(response(status, code).class(), class, "{status} {code}");
        }
        let body = b"upstream connect error or disconnect/reset before headers";
        let reset = ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, &HeaderMap::new(), body);
        assert_eq!(reset.class(), ErrorClass::GatewayError);
    }

    #[test]
    fn error_names_the_cause_and_the_next_step() {
        let now = UNIX_EPOCH + Duration::from_secs(1_000_000_000);
        for (status, code, kind, words) in [
            (404, "NoSuchBucket", ErrorKind::StoreNotFound, "bucket \"photos\" does not exist"),
            (301, "PermanentRedirect", ErrorKind::InvalidInput, "region \"eu-1\""),
            (403, "SignatureDoesNotMatch", ErrorKind::PermissionDenied, "secret access key"),
            (403, "InvalidAccessKeyId", ErrorKind::PermissionDenied, "access key"),
            (403, "AccessDenied", ErrorKind::PermissionDenied, "policy"),
            (400, "KeyTooLongError", ErrorKind::InvalidInput, "longer than the server accepts"),
            (403, "RequestTimeTooSkewed", ErrorKind::PermissionDenied, "clock of this machine"),
            (400, "ExpiredToken", ErrorKind::PermissionDenied, "expired"),
            (404, "NoSuchKey", ErrorKind::Unexpected, "end with the bucket"),
        ] {
            let error = response(status, code).to_error(now, "photos", "us-east-1");
            assert_eq!(error.kind(), kind, "{error}");
            assert!(error.to_string().contains(words), "{error}");
        }
        let of_nginx =
            ErrorResponse::new(StatusCode::PAYLOAD_TOO_LARGE, &HeaderMap::new(), b"<title>413</title>");
        assert!(of_nginx.to_error(now, "photos", "us-east-1").message().contains("larger than the server"));
        for (body, title) in [
            ("<html><head><title>Not here</title></head></html>", "Not here"),
            ("{\"error\": \"no\"}", "{\"error\""),
            ("Client sent an HTTP request to an HTTPS server.\n", "to an HTTPS server"),
        ] {
            for status in [400, 403, 404] {
                let status = StatusCode::from_u16(status).unwrap();
                let response = ErrorResponse::new(status, &HeaderMap::new(), body.as_bytes());
                let error = response.to_error(now, "photos", "us-east-1");
                assert!(error.to_string().contains("check the endpoint"), "{error}");
                assert!(response.to_string().contains(title), "{response}");
            }
        }
        let mut skewed = response(403, "RequestTimeTooSkewed");
        skewed.date = Some(now - Duration::from_secs(3_600));
        assert!(skewed.to_error(now, "b", "r").to_string().contains("60 minutes ahead of"));
    }
}
