//! Converts versions, attributes and metadata to HTTP headers and back.

use http::{HeaderMap, HeaderName, HeaderValue, header};
use leasehold_core::{Attributes, Error, ErrorKind, Metadata, Result, Version};

use crate::write_history::{WRITES, WriteHistory, WriteId};

/// The prefix of headers for custom attributes.
const METADATA_PREFIX: &str = "x-amz-meta-";

/// The content type that S3 reports for a value without one. It is always sent, because some
/// servers would guess a type instead.
const NO_CONTENT_TYPE: HeaderValue = HeaderValue::from_static("binary/octet-stream");

/// Inserts the headers for the attributes of a value and for its write history.
///
/// # Errors
/// [`InvalidInput`](ErrorKind::InvalidInput) if an attribute cannot be sent as a header.
pub(crate) fn insert_metadata(
    headers: &mut HeaderMap,
    attributes: &Attributes,
    id: &WriteId,
    previous_writes: &WriteHistory,
) -> Result<()> {
    headers.insert(header::CONTENT_TYPE, NO_CONTENT_TYPE);
    for (name, value) in attributes.iter() {
        let name = if Attributes::STANDARD.contains(&name) {
            HeaderName::try_from(name)
        } else {
            HeaderName::try_from(format!("{METADATA_PREFIX}{name}"))
        };
        let name = name.map_err(|source| {
            Error::invalid_input("the name of the attribute is not valid in a header").with_source(source)
        })?;
        if name == WRITES {
            return Err(Error::invalid_input(
                "the attribute \"leasehold-writes\" is reserved for the store; choose another name",
            ));
        }
        headers.insert(name, header_value(value)?);
    }
    headers.insert(WRITES, previous_writes.header_after(id));
    Ok(())
}

/// Reads the metadata of a value of `size` bytes.
pub(crate) fn metadata(headers: &HeaderMap, size: u64) -> Result<Metadata> {
    let date = |name| httpdate::parse_http_date(headers.get(name)?.to_str().ok()?).ok();
    let mut metadata = Metadata::new(version(headers)?, size).attributes(attributes(headers));
    metadata.modified = date(header::LAST_MODIFIED);
    // Both times are from the clock of the server.
    metadata.age = metadata
        .modified
        .zip(date(header::DATE))
        .map(|(modified, now)| now.duration_since(modified).unwrap_or_default());
    Ok(metadata)
}

/// Reads the version of a value, which is its ETag without quotes.
pub(crate) fn version(headers: &HeaderMap) -> Result<Version> {
    let etag = headers.get(header::ETAG).and_then(|value| value.to_str().ok());
    etag.map(version_of_etag).ok_or_else(|| {
        Error::new(
            ErrorKind::Unexpected,
            "the server does not respond as S3 does (no ETag); check the endpoint",
        )
    })
}

pub(crate) fn version_of_etag(etag: &str) -> Version {
    let etag = etag.trim();
    // Some proxies turn strong ETags into weak ones. The server accepts only the strong form.
    Version::new(etag.strip_prefix("W/").unwrap_or(etag).trim_matches('"'))
}

pub(crate) fn has_weak_etag(headers: &HeaderMap) -> bool {
    headers.get(header::ETAG).is_some_and(|etag| etag.as_bytes().starts_with(b"W/"))
}

/// Returns the ETag for a condition in a request, or `None` if no value can have this version.
pub(crate) fn etag(version: &Version) -> Option<HeaderValue> {
    let is_valid = version.as_str().bytes().all(|byte| byte.is_ascii_graphic() && byte != b'"');
    if is_valid { header_value(&format!("\"{}\"", version.as_str())).ok() } else { None }
}

pub(crate) fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Returns the error for a response without the length of its value.
pub(crate) fn missing_length() -> Error {
    Error::new(ErrorKind::Unexpected, "the server did not send the length of the value")
}

/// Converts a text to the value of a header.
///
/// # Errors
/// [`InvalidInput`](ErrorKind::InvalidInput) if it contains control characters.
pub(crate) fn header_value(text: &str) -> Result<HeaderValue> {
    HeaderValue::from_str(text)
        .map_err(|_| Error::invalid_input("the text contains characters that are not valid in a header"))
}

/// Reads the attributes of a value. Leaves out metadata of other programs that is not valid as an
/// attribute.
fn attributes(headers: &HeaderMap) -> Attributes {
    let mut attributes = Attributes::new();
    for (name, value) in headers {
        let name = name.as_str();
        let name = match name.strip_prefix(METADATA_PREFIX) {
            Some(custom) if name == WRITES.as_str() || Attributes::STANDARD.contains(&custom) => continue,
            Some(custom) => custom,
            None if Attributes::STANDARD.contains(&name) && value != NO_CONTENT_TYPE => name,
            None => continue,
        };
        if let Err(error) = attributes.insert(name, &String::from_utf8_lossy(value.as_bytes())) {
            // This is no warning, because a read loses nothing.
            tracing::debug!("a header of a value is left out of its attributes: {}", error.message());
        }
    }
    attributes
}

#[cfg(test)]
mod tests {
    use leasehold_core::Environment;

    use super::*;

    #[test]
    fn metadata_headers_can_be_read_back() {
        let given =
            Attributes::new().with("content-type", "text/plain").unwrap().with("owner", "ada").unwrap();
        let id = WriteId::random(&Environment::default());
        let mut headers = HeaderMap::new();
        insert_metadata(&mut headers, &given, &id, &WriteHistory::default()).unwrap();
        assert_eq!(attributes(&headers), given);
        assert!(WriteHistory::from_headers(&headers).contains(&id));
        assert_eq!(headers["x-amz-meta-owner"], "ada");
    }

    #[test]
    fn header_that_is_no_attribute_causes_no_warning() {
        let log = leasehold_testkit::CapturedLog::start(tracing::Level::DEBUG);
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-meta-author", HeaderValue::from_bytes("Zoë".as_bytes()).unwrap());
        assert!(attributes(&headers).is_empty());
        assert!(log.text().contains("\"author\"") && !log.text().contains("WARN"), "{}", log.text());
    }

    #[test]
    fn reserved_attribute_is_rejected() {
        let given = Attributes::new().with("leasehold-writes", "x").unwrap();
        let id = WriteId::random(&Environment::default());
        assert!(insert_metadata(&mut HeaderMap::new(), &given, &id, &WriteHistory::default()).is_err());
    }
}
