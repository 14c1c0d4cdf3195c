//! The stored format of a fenced value: one line of text, then the unchanged value.
//!
//! `leasehold-fenced/1 lease=nightly token=7 sequence=12 op=… recent=…,… state=value`

use leasehold_core::{
    Bytes, Error, ErrorKind, Result,
    safety::{FENCED_PREFIX, InternalFolder},
    versioned,
};

use crate::{Token, history::History, outdated};

const MAGIC: &str = FENCED_PREFIX;
const FORMAT: u64 = 1;

/// The maximum length of the first line in bytes.
pub(super) const MAX_HEADER_BYTES: usize = 4096;

/// Returns whether a value starts like a fenced record. The rest may still be invalid.
pub(super) fn is_fenced(value: &[u8]) -> bool {
    value.starts_with(MAGIC.as_bytes()) || value.starts_with(outdated::FENCED)
}

/// The first line of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The lease that the record belongs to.
    pub(crate) lease: String,
    pub(crate) token: Token,
    pub(crate) history: History,
}

impl Header {
    /// Returns the record with `value`, or a tombstone for `None`.
    pub(crate) fn encode(&self, value: Option<&Bytes>) -> Bytes {
        let state = if value.is_some() { "value" } else { "tombstone" };
        let mut record = format!(
            "{MAGIC}{FORMAT} lease={} token={} sequence={} op={} recent={} state={state}\n",
            escape(&self.lease),
            self.token,
            self.history.sequence,
            self.history.operation,
            self.history.recent.join(","),
        )
        .into_bytes();
        record.extend_from_slice(value.map_or(&[][..], |value| value));
        record.into()
    }

    /// Works like [`decode`](Self::decode), but never advises to adopt a record of Leasehold.
    pub(super) fn decode_at(key: &str, record: &Bytes) -> Result<(Self, Option<Bytes>)> {
        match !is_fenced(record) && InternalFolder::of(key).is_some() {
            true => Err(internal_record(ErrorKind::Corrupt)),
            false => Self::decode(record),
        }
    }

    /// Parses a record. The value is `None` for a tombstone.
    ///
    /// # Errors
    /// `Corrupt` if the value is not a fenced record, and `InvalidInput` if it has another format.
    pub(crate) fn decode(record: &Bytes) -> Result<(Self, Option<Bytes>)> {
        if record.starts_with(outdated::FENCED) {
            return Err(outdated::error());
        }
        let end =
            record.iter().take(MAX_HEADER_BYTES).position(|byte| *byte == b'\n').ok_or_else(not_fenced)?;
        let line = std::str::from_utf8(&record[..end]).map_err(|_| not_fenced())?;
        let mut fields = line.strip_prefix(MAGIC).ok_or_else(not_fenced)?.split(' ');
        let format = fields.next().and_then(|format| format.parse().ok()).ok_or_else(not_fenced)?;
        versioned::check("the fenced record", format, FORMAT)?;
        let [mut lease, mut operation, mut recent, mut state] = [None; 4];
        let [mut token, mut sequence] = [None::<u64>; 2];
        for field in fields {
            let (name, content) = field.split_once('=').ok_or_else(not_fenced)?;
            match name {
                "lease" => lease = Some(content),
                "token" => token = content.parse().ok(),
                "sequence" => sequence = content.parse().ok(),
                "op" => operation = Some(content),
                "recent" => recent = Some(content),
                "state" => state = Some(content),
                _ => {}
            }
        }
        let value = match state {
            Some("value") => Some(record.slice(end + 1..)),
            Some("tombstone") => None,
            _ => return Err(not_fenced()),
        };
        let header = Self {
            lease: unescape(lease.ok_or_else(not_fenced)?).ok_or_else(not_fenced)?,
            token: Token::new(token.ok_or_else(not_fenced)?),
            history: History {
                sequence: sequence.filter(|sequence| *sequence > 0).ok_or_else(not_fenced)?,
                operation: operation.ok_or_else(not_fenced)?.to_owned(),
                recent: recent
                    .ok_or_else(not_fenced)?
                    .split(',')
                    .filter(|operation| !operation.is_empty())
                    .map(str::to_owned)
                    .collect(),
            },
        };
        Ok((header, value))
    }
}

/// Escapes the spaces in a name, because spaces separate the fields.
fn escape(name: &str) -> String {
    name.replace('%', "%25").replace(' ', "%20")
}

fn unescape(text: &str) -> Option<String> {
    let name = text.replace("%20", " ").replace("%25", "%");
    (escape(&name) == text).then_some(name)
}

pub(super) fn internal_record(kind: ErrorKind) -> Error {
    Error::new(kind, "Leasehold keeps its own state in this key, which was not changed; use another key")
}

fn not_fenced() -> Error {
    Error::new(
        ErrorKind::Corrupt,
        "the value was not written through a fenced store and was not changed; convert it with \
         `adopt`, or use another key",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> Header {
        let history = History::first("a".into()).successor("b".into());
        Header { lease: "100% of jobs".into(), token: Token::new(8), history }
    }

    #[test]
    fn record_encoded_decodes_to_the_same() {
        for value in [None, Some(Bytes::new()), Some(Bytes::from_static(b"two\nlines\0"))] {
            let record = header().encode(value.as_ref());
            assert_eq!(Header::decode(&record).unwrap(), (header(), value));
        }
    }

    #[test]
    fn fenced_format_matches_the_sample() {
        let sample =
            "leasehold-fenced/1 lease=100%25%20of%20jobs token=8 sequence=2 op=b recent=a state=value\nv";
        assert_eq!(header().encode(Some(&"v".into())), sample);
        assert_eq!(Header::decode(&sample.into()).unwrap(), (header(), Some("v".into())));
    }

    #[test]
    fn record_invalid_is_corrupt() {
        let valid = String::from_utf8(header().encode(None).into()).unwrap();
        for text in [
            "",
            "hello",
            "hello\n",
            "leasehold-fenced/\n",
            "leasehold-fenced/1\n",
            &valid.replace("token=8", "token=x"),
            &valid.replace("sequence=2", "sequence=0"),
            &valid.replace("state=tombstone", "state=gone"),
            &valid.replace("%25", "%"),
            valid.trim_end(),
        ] {
            let error = Header::decode(&Bytes::copy_from_slice(text.as_bytes())).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corrupt, "{text:?}");
        }
        assert_eq!(Header::decode(&Bytes::from_static(b"\xff\n")).unwrap_err().kind(), ErrorKind::Corrupt);
    }

    #[test]
    fn record_newer_format_asks_for_an_upgrade() {
        let error = Header::decode(&"leasehold-fenced/2 lease=x\n".into()).unwrap_err();
        assert!(error.message().contains("format 2"), "{error}");
    }
}
