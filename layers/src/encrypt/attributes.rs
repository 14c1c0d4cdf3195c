//! Encrypts the attributes of a value. They are stored as a single attribute.

use std::str;

use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD};
use leasehold_cipher::{Tag, XChaCha20Poly1305, XNonce};
use leasehold_core::{Attributes, Error, ErrorKind, Key, Result};

use super::chunks::TAG_BYTES;

/// The name of the stored attribute.
///
/// Its value has no format number. Another format needs another name.
const ENCRYPTED: &str = "encrypted";

/// Returns the size of the largest attributes if the store accepts `stored` bytes of them.
pub(super) fn max_bytes(stored: usize) -> usize {
    (stored.saturating_sub(ENCRYPTED.len()) * 3 / 4).saturating_sub(TAG_BYTES)
}

/// Returns the attributes to store for `attributes`. Only the value of `key` can have them.
pub(super) fn encrypt(
    cipher: &XChaCha20Poly1305,
    nonce: &XNonce,
    key: &Key,
    attributes: &Attributes,
) -> Result<Attributes> {
    if attributes.is_empty() {
        return Ok(Attributes::new());
    }
    let mut bytes = to_bytes(attributes);
    let tag = cipher
        .encrypt(nonce, key.as_bytes(), &mut bytes)
        .map_err(|_| Error::new(ErrorKind::Unexpected, "the cipher refused the attributes; this is a bug"))?;
    bytes.extend_from_slice(&tag);
    Attributes::new().with(ENCRYPTED, &BASE64_STANDARD_NO_PAD.encode(bytes))
}

/// Returns whether `stored` can be the attributes of preview 1, which were not encrypted.
pub(super) fn are_plain(stored: &Attributes) -> bool {
    // A shorter value has no tag, so it is an attribute of the application with the same name.
    let is_encrypted = stored.get(ENCRYPTED).is_some_and(|value| value.len() * 3 / 4 > TAG_BYTES);
    // Only later versions of combined stores and of the S3 endpoint add these.
    let is_newer =
        |name: &str| name.starts_with(Attributes::RESERVED_PREFIX) || matches!(name, "s3.writes" | "s3.md5");
    // Tools add this one when they copy a value without attributes.
    let is_default = |attribute| attribute == ("content-type", "application/octet-stream");
    !is_encrypted && !stored.iter().any(|(name, _)| is_newer(name)) && !stored.iter().all(is_default)
}

pub(super) fn not_encrypted() -> Error {
    Error::invalid_input(
        "the attributes of the value are not encrypted and may be forged; if Leasehold preview 1 wrote them, \
         run `leasehold upgrade` with the stack file, otherwise write the value again",
    )
}

/// Returns the attributes that were stored for the value of `key`, or `None` if they were changed.
///
/// Ignores attributes that another program added, because they are not authenticated.
pub(super) fn decrypt(
    cipher: &XChaCha20Poly1305,
    nonce: &XNonce,
    key: &Key,
    stored: &Attributes,
) -> Option<Attributes> {
    let Some(encrypted) = stored.get(ENCRYPTED) else { return Some(Attributes::new()) };
    let mut bytes = BASE64_STANDARD_NO_PAD.decode(encrypted).ok()?;
    let tag = Tag::try_from(bytes.split_off(bytes.len().checked_sub(TAG_BYTES)?).as_slice()).ok()?;
    cipher.decrypt(nonce, key.as_bytes(), &mut bytes, &tag).ok()?;
    from_bytes(&bytes)
}

/// Returns the names and values one after the other.
///
/// Separators would make the size limit depend on the number of attributes. Instead, the highest
/// bit distinguishes the characters of names from those of values, and a name starts with an
/// upper-case letter.
fn to_bytes(attributes: &Attributes) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(attributes.bytes());
    for (name, value) in attributes.iter() {
        let start = bytes.len();
        bytes.extend_from_slice(name.as_bytes());
        bytes[start].make_ascii_uppercase();
        bytes[start..].iter_mut().for_each(|byte| *byte |= 0x80);
        bytes.extend_from_slice(value.as_bytes());
    }
    bytes
}

fn from_bytes(bytes: &[u8]) -> Option<Attributes> {
    let starts_name = |byte: u8| !byte.is_ascii() && (byte & 0x7f).is_ascii_uppercase();
    let mut attributes = Attributes::new();
    for attribute in bytes.chunk_by(|_, next| !starts_name(*next)) {
        let value_start = attribute.iter().position(u8::is_ascii).unwrap_or(attribute.len());
        let (name, value) = attribute.split_at(value_start);
        let name: String = name.iter().map(|byte| char::from(byte & 0x7f).to_ascii_lowercase()).collect();
        attributes.insert(&name, str::from_utf8(value).ok()?).ok()?;
    }
    Some(attributes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_have_no_overhead_and_are_reversible() {
        for pairs in [
            &[][..],
            &[("a", "")],
            &[("a", ""), ("ab", ""), ("b", "B"), ("z-_.09az", "~ A\"z")],
            &[("content-type", "text/plain; charset=utf-8"), ("s3.checksum", "crc32:AAAAAA==")],
        ] {
            let attributes =
                pairs.iter().try_fold(Attributes::new(), |all, (name, value)| all.with(name, value));
            let attributes = attributes.unwrap();
            let bytes = to_bytes(&attributes);
            assert_eq!(bytes.len(), attributes.bytes());
            assert_eq!(from_bytes(&bytes), Some(attributes));
        }
    }
}
