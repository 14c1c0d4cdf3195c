//! Conversion between versions of the store and entity tags.
//!
//! Each version has exactly one tag, and each valid tag has exactly one version.
//!
//! Every tag contains a hyphen, as the tags of multipart uploads on S3. Clients take others for the
//! MD5 hash of the object, and refuse it or delete their copy.

use leasehold_core::Version;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use s3s::dto::ETag;

/// The characters that are percent-encoded in a tag.
///
/// HTTP does not allow some of them in a tag. Clients split or trim tags at others.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'"').add(b'%').add(b'\\').add(b',').add(b' ').add(b'*');

/// The tag of the empty version.
const EMPTY: &str = "%";

fn encode(version: &Version) -> String {
    let mut tag = match version.as_str() {
        "" => EMPTY.to_owned(),
        version => utf8_percent_encode(version, ESCAPED).to_string(),
    };
    // A single hyphen at the end is not a part of the version.
    if tag.find('-') == Some(tag.len() - 1) {
        tag.replace_range(tag.len() - 1.., "%2D");
    }
    if !tag.contains('-') {
        tag.push('-');
    }
    tag
}

/// Returns the tag of a version.
pub(crate) fn from_version(version: &Version) -> ETag {
    ETag::Strong(encode(version))
}

/// Returns the version of a tag, or `None` if this server cannot have created the tag.
pub(crate) fn to_version(tag: &str) -> Option<Version> {
    let text = match tag.find('-') {
        Some(hyphen) if hyphen == tag.len() - 1 => &tag[..hyphen],
        _ => tag,
    };
    let decoded = if text == EMPTY { "".into() } else { percent_decode_str(text).decode_utf8().ok()? };
    let version = Version::new(decoded);
    (encode(&version) == tag).then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_survives_conversion_to_etag() {
        for original in [
            "", "17", "1-ff", "a-", "a-b-", "-", "--", "a\"b", "100%", "%", "é\n", "W/", "*", "a, b", " ",
            "\\", "\u{7f}",
        ] {
            let version = Version::new(original);
            let header = from_version(&version).to_http_header().unwrap();
            let text = header.to_str().unwrap();
            assert!(text.is_ascii() && text.contains('-'), "{original:?}");
            let parsed = ETag::parse_http_header(header.as_bytes()).unwrap();
            assert_eq!(to_version(parsed.as_strong().unwrap()), Some(version), "{original:?}");
        }
    }

    #[test]
    fn etag_of_other_server_has_no_version() {
        for tag in ["100%", "a\"b", "%31", "%zz", "a b", "%ff", "d41d8cd98f00b204e9800998ecf8427e"] {
            assert_eq!(to_version(tag), None, "{tag:?}");
        }
    }
}
