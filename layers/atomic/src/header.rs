//! The stored form of a key: one line of text, the value, and with an intent also the new value.
//!
//! ```text
//! leasehold-atomic 1 KEY NONCE ID SIZE CHECKSUM
//! leasehold-atomic 1 KEY NONCE ID SIZE BATCH RECORD SEQUENCE ID SIZE CHECKSUM
//! ```
//!
//! `ID SIZE` describes a value, and the size of a deleted value is `-`. `KEY` and `CHECKSUM` are
//! the lower 32 bits of SipHash-2-4 with a zero key, of the key and of the line before the last
//! space.

use std::fmt::{self, Write};

use leasehold_core::{Bytes, Error, ErrorKind, Key, Result, versioned};
use leasehold_formats::atomic::MAGIC;
use siphasher::sip::SipHasher24;

use crate::{id::Id, marker::FORMAT, record::RECORDS};

/// The size of the longest header, in bytes.
pub(crate) const MAX_HEADER_BYTES: u64 = 256;
/// The size of the largest value, and of all values that a batch writes, in bytes.
pub(crate) const MAX_BYTES: u64 = 4 << 20;
/// The size of a key with an intent and the largest values. Anything larger has no header.
pub(crate) const MAX_STORED_BYTES: u64 = MAX_HEADER_BYTES + 2 * MAX_BYTES;

/// The result of one write of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Value {
    /// The write id, which callers see as the version.
    pub(crate) id: Id,
    /// The size in bytes, or `None` if the key does not exist for callers.
    pub(crate) size: Option<u64>,
    /// The content. It is empty if only the header was read.
    pub(crate) bytes: Bytes,
}

/// A change of a key that counts if its batch is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Intent {
    pub(crate) batch: Id,
    /// The number of the commit record that decides the batch.
    pub(crate) record: u16,
    /// The sequence at which that record decides it.
    pub(crate) sequence: u64,
    pub(crate) value: Value,
}

/// Everything that is stored under a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Content {
    /// A random number. Stored bytes never repeat, so a late write fails also if versions are
    /// hashes of the content.
    pub(crate) nonce: u64,
    /// The value, unless the intent is committed.
    pub(crate) value: Value,
    pub(crate) intent: Option<Intent>,
}

/// The reason why stored bytes have no [`Content`].
#[derive(Debug)]
pub(crate) enum DecodeError {
    Damaged,
    /// The bytes are intact, but for another program or another key.
    Foreign(Error),
}

impl Value {
    pub(crate) const UNWRITTEN: Self = Self { id: Id::UNWRITTEN, size: None, bytes: Bytes::new() };

    /// Creates a value, or a tombstone if `bytes` is `None`.
    pub(crate) fn new(id: Id, bytes: Option<Bytes>) -> Self {
        Self { id, size: bytes.as_ref().map(|bytes| bytes.len() as u64), bytes: bytes.unwrap_or_default() }
    }

    fn parse(id: &str, size: &str) -> Option<Self> {
        let size =
            if size == "-" { None } else { Some(size.parse().ok().filter(|size| *size <= MAX_BYTES)?) };
        Some(Self { id: id.parse().ok()?, size, bytes: Bytes::new() })
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.size {
            Some(size) => write!(f, "{} {size}", self.id),
            None => write!(f, "{} -", self.id),
        }
    }
}

impl Content {
    /// Returns `true` if the key does not exist for callers until it is written again.
    pub(crate) fn is_tombstone(&self) -> bool {
        self.value.size.is_none() && self.intent.is_none()
    }

    pub(crate) fn encode(&self, key: &Key) -> Bytes {
        let mut line = format!("{MAGIC}{FORMAT} {} {:016x} {}", hash(key), self.nonce, self.value);
        let mut new: &[u8] = &[];
        if let Some(Intent { batch, record, sequence, value }) = &self.intent {
            write!(line, " {batch} {record} {sequence} {value}").expect("a string accepts all text");
            new = &value.bytes;
        }
        [line.as_bytes(), b" ", hash(&line).as_bytes(), b"\n", &self.value.bytes, new].concat().into()
    }

    /// Decodes the `size` bytes that are stored under `key`. Returns `None` if they have no header.
    ///
    /// `start` has all of these bytes, or at least the header.
    pub(crate) fn decode(key: &Key, start: &Bytes, size: u64) -> Result<Option<Self>, DecodeError> {
        if !start.starts_with(MAGIC.as_bytes()) {
            return Ok(None);
        }
        let end = start.iter().take(MAX_HEADER_BYTES as usize).position(|byte| *byte == b'\n');
        let line = end.and_then(|end| str::from_utf8(&start[..end]).ok()).ok_or(DecodeError::Damaged)?;
        let mut content = Self::parse_line(key, line)?;

        let is_complete = start.len() as u64 == size;
        let mut offset = line.len() + 1;
        let new = content.intent.as_mut().map(|intent| &mut intent.value);
        for value in [Some(&mut content.value), new].into_iter().flatten() {
            let end = offset + value.size.unwrap_or(0) as usize;
            if is_complete && end <= start.len() {
                value.bytes = start.slice(offset..end);
            }
            offset = end;
        }
        if offset as u64 == size { Ok(Some(content)) } else { Err(DecodeError::Damaged) }
    }

    fn parse_line(key: &Key, line: &str) -> Result<Self, DecodeError> {
        let fields: Vec<&str> = line.split(' ').collect();
        let format = fields.get(1).and_then(|format| format.parse().ok()).ok_or(DecodeError::Damaged)?;
        versioned::check("the header of the layer Atomic", format, FORMAT).map_err(DecodeError::Foreign)?;
        let [_, _, key_hash, fields @ .., checksum] = &fields[..] else { return Err(DecodeError::Damaged) };
        if *checksum != hash(&line[..line.len() - checksum.len() - 1]) {
            return Err(DecodeError::Damaged);
        }
        if *key_hash != hash(key) {
            let message = "the layer Atomic has written this value under another key; add the layer to the \
                           same namespace in all programs";
            return Err(DecodeError::Foreign(Error::new(ErrorKind::Corrupt, message)));
        }
        Self::parse_fields(fields).ok_or(DecodeError::Damaged)
    }

    fn parse_fields(fields: &[&str]) -> Option<Self> {
        let [nonce, id, size, intent @ ..] = fields else { return None };
        let intent = match intent {
            [] => None,
            [batch, record, sequence, id, size] => Some(Intent {
                batch: batch.parse().ok()?,
                record: record.parse().ok().filter(|record| *record < RECORDS)?,
                sequence: sequence.parse().ok().filter(|sequence| *sequence > 0)?,
                value: Value::parse(id, size)?,
            }),
            _ => return None,
        };
        Some(Self { nonce: u64::from_str_radix(nonce, 16).ok()?, value: Value::parse(id, size)?, intent })
    }
}

fn hash(text: &str) -> String {
    format!("{:08x}", SipHasher24::new().hash(text.as_bytes()) as u32)
}
