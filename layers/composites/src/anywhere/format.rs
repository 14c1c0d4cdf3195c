//! The stored form of a record.
//!
//! ```text
//! leasehold-geo/1 CHECKSUM    SipHash-2-4 of the rest with the key 0, as 16 hexadecimal digits
//! {"seen":[…],"values":[…]}   the vector, and the dot, size and attributes of each value
//! …                           the bytes of the values, one after the other
//! ```

use std::collections::{BTreeMap, BTreeSet};

use leasehold_core::{Bytes, Error, ErrorKind, Json, Result, versioned};
use leasehold_formats::mirror::MULTI_PRIMARY_MAGIC as MAGIC;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

use super::record::{Content, Dot, Record};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Header {
    seen: BTreeSet<Dot>,
    values: Vec<ValueHeader>,
}

#[derive(Serialize, Deserialize)]
struct ValueHeader {
    dot: Dot,
    /// `None` for a tombstone.
    size: Option<usize>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
}

/// Returns `true` if `bytes` start like a record.
pub(super) fn is_record(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC.as_bytes())
}

/// Returns a hash that is the same in all processes.
pub(super) fn hash(bytes: &[u8]) -> u64 {
    SipHasher24::new().hash(bytes)
}

pub(super) fn encode(record: &Record) -> Result<Bytes> {
    let describe = |(dot, content): (&Dot, &Option<Content>)| ValueHeader {
        dot: dot.clone(),
        size: content.as_ref().map(|content| content.bytes.len()),
        attributes: content.as_ref().map(|content| content.attributes.clone()).unwrap_or_default(),
    };
    let header = Header { seen: record.seen.clone(), values: record.values.iter().map(describe).collect() };
    let mut rest = Vec::from(Json(header).to_bytes()?);
    rest.push(b'\n');
    record.values.values().flatten().for_each(|content| rest.extend_from_slice(&content.bytes));
    Ok([first_line(&rest).as_bytes(), b"\n", &rest].concat().into())
}

/// Reads the bytes of [`encode`].
///
/// # Errors
/// - [`InvalidInput`](ErrorKind::InvalidInput) if the record has a later format.
/// - [`Corrupt`](ErrorKind::Corrupt) if it is damaged.
pub(super) fn decode(bytes: &Bytes) -> Result<Record> {
    if let Some(format) = format_of(bytes).filter(|format| *format > FORMAT) {
        versioned::check("the record", format.into(), FORMAT)?;
    }
    parse(bytes).ok_or_else(|| {
        let message = "the record of this key is damaged; run `leasehold mirror verify --heal`";
        Error::new(ErrorKind::Corrupt, message)
    })
}

fn format_of(bytes: &[u8]) -> Option<u32> {
    let digits = bytes.strip_prefix(MAGIC.as_bytes())?.split(|byte| !byte.is_ascii_digit()).next()?;
    str::from_utf8(digits).ok()?.parse().ok()
}

fn parse(bytes: &Bytes) -> Option<Record> {
    let (_, rest) = split_line(bytes).filter(|(line, rest)| *line == first_line(rest).as_bytes())?;
    let (header, mut rest) = split_line(rest)?;
    let Header { seen, values } = Json::from_bytes(header).ok()?;
    let mut record = Record { seen, values: BTreeMap::new() };
    for ValueHeader { dot, size, attributes } in values {
        let content = match size {
            Some(size) => Some(Content { bytes: bytes.slice_ref(rest.split_off(..size)?), attributes }),
            None => None,
        };
        record.values.insert(dot, content);
    }
    rest.is_empty().then_some(record)
}

fn first_line(rest: &[u8]) -> String {
    format!("{MAGIC}{FORMAT} {:016x}", hash(rest))
}

fn split_line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some((&bytes[..end], &bytes[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        let dot = |region: &str| Dot { stamp: 7, region: region.to_owned(), nonce: 9, detached: false };
        let attributes = BTreeMap::from([("content-type".to_owned(), "text/plain".to_owned())]);
        let adopted = Record::adopt(dot("eu"), Content { bytes: "a\nb".into(), attributes });
        let empty = Content { bytes: Bytes::new(), attributes: BTreeMap::new() };
        let [deleted, empty] = [("us", None), ("asia", Some(empty))]
            .map(|(name, value)| Record::default().write(dot(name), value));
        adopted.join(&deleted).join(&empty)
    }

    #[test]
    fn decode_returns_the_encoded_record() {
        assert_eq!(record().values.len(), 3);
        assert_eq!(decode(&encode(&record()).unwrap()).unwrap(), record());
    }

    #[test]
    fn decode_changed_or_missing_byte_is_corrupt() {
        let bytes = encode(&record()).unwrap();
        for position in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[position] ^= 0x40;
            for damaged in [changed.into(), bytes.slice(..position)] {
                assert_eq!(decode(&damaged).unwrap_err().kind(), ErrorKind::Corrupt, "{position}");
            }
        }
    }

    #[test]
    fn decode_later_format_is_not_taken_for_damage() {
        let error = decode(&"leasehold-geo/2 anything".into()).unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("format 2"), "{error}");
    }
}
