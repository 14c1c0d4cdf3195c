//! Encodes file names outside of ASCII in `Content-Disposition`, as RFC 8187 defines it.
//!
//! Attributes and `s3s` accept only ASCII. A browser saves the file under the original name.

use http::{HeaderValue, header::CONTENT_DISPOSITION, request::Parts};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const PARAMETER: &str = "response-content-disposition=";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

/// Changes the header and the parameter of a request. Its signature must have been verified.
pub(crate) fn encode_file_names(request: &mut Parts) {
    if let Some(value) = request.headers.get_mut(CONTENT_DISPOSITION)
        && let Some(ascii) = str::from_utf8(value.as_bytes()).ok().and_then(to_ascii)
        && let Ok(ascii) = HeaderValue::try_from(ascii)
    {
        *value = ascii;
    }
    if let Some(query) = request.uri.query()
        && let Some(value) = query.split('&').find_map(|pair| pair.strip_prefix(PARAMETER))
        && let Some(ascii) = to_ascii(&percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy())
    {
        let encoded = format!("{PARAMETER}{}", utf8_percent_encode(&ascii, ENCODED));
        let query = query.replace(&format!("{PARAMETER}{value}"), &encoded);
        if let Ok(uri) = format!("{}?{query}", request.uri.path()).parse() {
            request.uri = uri;
        }
    }
}

/// Returns `None` if the value has no file name that needs to be encoded.
fn to_ascii(value: &str) -> Option<String> {
    let (before, rest) = value.split_once("filename=")?;
    let (name, after) = match rest.strip_prefix('"') {
        Some(quoted) => quoted.split_once('"')?,
        None => rest.split_at(rest.find(';').unwrap_or(rest.len())),
    };
    // Beside an encoded name, the plain one is only for old clients.
    let parameter = if value.contains("filename*=") { "filename=" } else { "filename*=UTF-8''" };
    (!name.is_ascii() && !name.contains('\\'))
        .then(|| format!("{before}{parameter}{}{after}", utf8_percent_encode(name, ENCODED)))
}
