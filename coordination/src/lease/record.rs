//! The stored record of a lease: one JSON object, written only by conditional puts and never
//! deleted.

use std::{fmt, time::Duration};

use leasehold_core::{Bytes, Error, ErrorKind, Result, versioned};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Node, Token, Ttl, outdated};

/// The format that this version reads and writes.
pub(crate) const FORMAT: u64 = 1;

/// The number of earlier operation IDs that a record keeps.
pub(crate) const MAX_RECENT: usize = 8;

/// The maximum size of a record in bytes. A larger value is not a lease record.
pub(crate) const MAX_RECORD_BYTES: u64 = 64 << 10;

/// The state of a lease as its record shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum LeaseState {
    /// A node holds the lease, or has crashed while it held it.
    Held,
    /// The lease is free.
    Released,
    /// The lease is reserved for one node, which can acquire it immediately. Other nodes can
    /// acquire it after its time to live.
    Transferred {
        /// The name of that node.
        to: String,
    },
}

impl fmt::Display for LeaseState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Held => f.write_str("held"),
            Self::Released => f.write_str("released"),
            Self::Transferred { to } => write!(f, "transferred to {to}"),
        }
    }
}

/// The record of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) token: Token,
    pub(crate) holder: Node,
    /// The ID of the holder's process in the [`ProcessRegistry`](leasehold_core::ProcessRegistry)
    /// of the store, if it has one.
    pub(crate) process: Option<String>,
    pub(crate) state: LeaseState,
    /// The number of writes so far. It shows whether `recent` is complete.
    pub(crate) sequence: u64,
    pub(crate) ttl: Ttl,
    /// The ID of the write that created this record. It makes the content of each write unique, so
    /// that versions that are computed from the content never repeat.
    pub(crate) operation: String,
    /// The IDs of the writes before it, newest first.
    pub(crate) recent: Vec<String>,
    /// The wall-clock time at which the holder has sent this write, in milliseconds since 1970.
    /// Preview 3 and earlier releases ignore it, and omit it from their writes.
    pub(crate) written_ms: Option<u64>,
}

#[derive(Deserialize)]
struct StoredLease {
    token: Token,
    holder: StoredHolder,
    state: LeaseState,
    sequence: u64,
    ttl_ms: u64,
    op_id: String,
    recent: Vec<String>,
    #[serde(default)]
    written_ms: Option<u64>,
}

#[derive(Deserialize)]
struct StoredHolder {
    node: String,
    incarnation: String,
    #[serde(default)]
    process: Option<String>,
}

impl Record {
    /// Returns whether `node` may acquire the lease without waiting for it to expire.
    pub(crate) fn is_free_for(&self, node: &Node) -> bool {
        match &self.state {
            LeaseState::Released => true,
            LeaseState::Transferred { to } => to == node.name(),
            LeaseState::Held => false,
        }
    }

    /// Returns the record that the next write, with the ID `operation`, starts from.
    pub(crate) fn successor(&self, operation: String) -> Self {
        let mut recent = Vec::with_capacity(MAX_RECENT);
        recent.push(self.operation.clone());
        recent.extend(self.recent.iter().take(MAX_RECENT - 1).cloned());
        Self { sequence: self.sequence.saturating_add(1), operation, recent, ..self.clone() }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let text = |text: &str| Value::from(text);
        let state = match &self.state {
            LeaseState::Held => text("held"),
            LeaseState::Released => text("released"),
            LeaseState::Transferred { to } => serde_json::json!({ "transferred": { "to": to } }),
        };
        let process = match &self.process {
            Some(id) => format!(r#","process":{}"#, text(id)),
            None => String::new(),
        };
        let written = self.written_ms.map_or_else(String::new, |time| format!(r#","written_ms":{time}"#));
        let recent: Value = self.recent.iter().map(|operation| text(operation)).collect();
        format!(
            concat!(
                r#"{{"format":{format},"kind":"lease","token":{token},"state":{state},"#,
                r#""holder":{{"node":{node},"incarnation":{incarnation}{process}}},"#,
                r#""sequence":{sequence},"ttl_ms":{ttl},"op_id":{operation},"recent":{recent}{written}}}"#
            ),
            format = FORMAT,
            token = self.token,
            state = state,
            node = text(self.holder.name()),
            incarnation = text(self.holder.incarnation()),
            process = process,
            sequence = self.sequence,
            ttl = self.ttl.get().as_millis(),
            operation = text(&self.operation),
            recent = recent,
            written = written,
        )
        .into()
    }

    /// Parses a record.
    ///
    /// # Errors
    /// `Corrupt` if the value is not a lease record, and `InvalidInput` if it has another format or
    /// belongs to a lock. Such values are never overwritten.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        let value: Value = serde_json::from_slice(bytes).map_err(|source| corrupt().with_source(source))?;
        let format = value.get("format").and_then(Value::as_u64).ok_or_else(corrupt)?;
        versioned::check("the lease record", format, FORMAT)?;
        outdated::check_json(&value)?;
        let kind = value.get("kind").and_then(Value::as_str).ok_or_else(corrupt)?;
        if kind != "lease" {
            return Err(Error::invalid_input(format!(
                "this is the name of a {kind} and not of a lease; use another name"
            )));
        }
        let stored: StoredLease =
            serde_json::from_value(value).map_err(|source| corrupt().with_source(source))?;
        let ttl =
            Ttl::new(Duration::from_millis(stored.ttl_ms)).map_err(|source| corrupt().with_source(source))?;
        if stored.token.get() == 0 || stored.token.get() == u64::MAX {
            return Err(corrupt());
        }
        Ok(Self {
            token: stored.token,
            holder: Node::recorded(stored.holder.node, stored.holder.incarnation),
            process: stored.holder.process,
            state: stored.state,
            sequence: stored.sequence,
            ttl,
            operation: stored.op_id,
            recent: stored.recent,
            written_ms: stored.written_ms,
        })
    }
}

fn corrupt() -> Error {
    Error::new(
        ErrorKind::Corrupt,
        "the stored value is not a lease record and was not changed; find the program that wrote it, \
         and move it away when no process can hold this lease",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        Record {
            token: Token::new(7),
            holder: Node::new("node \"1\"").unwrap(),
            process: Some("p".into()),
            state: LeaseState::Transferred { to: "node-2".into() },
            sequence: 3,
            ttl: Ttl::default(),
            operation: "b".into(),
            recent: vec!["a".into()],
            written_ms: None,
        }
    }

    #[test]
    fn record_encoded_decodes_to_the_same() {
        for state in [LeaseState::Held, LeaseState::Released, record().state] {
            let process = record().process.filter(|_| state == LeaseState::Held);
            let record = Record { state, process, ..record() };
            assert_eq!(Record::decode(&record.encode()).unwrap(), record);
        }
    }

    #[test]
    fn lease_format_matches_the_sample() {
        let record = Record { holder: Node::recorded("node-1".into(), "0a".into()), ..record() };
        let sample = concat!(
            r#"{"format":1,"kind":"lease","token":7,"state":{"transferred":{"to":"node-2"}},"#,
            r#""holder":{"node":"node-1","incarnation":"0a","process":"p"},"#,
            r#""sequence":3,"ttl_ms":10000,"op_id":"b","recent":["a"]}"#
        );
        assert_eq!(record.encode(), sample);
        assert_eq!(Record::decode(sample.as_bytes()).unwrap(), record);

        let (record, sample) =
            (Record { written_ms: Some(5), ..record }, sample.replace("]}", r#"],"written_ms":5}"#));
        assert_eq!(record.encode(), sample);
        assert_eq!(Record::decode(sample.as_bytes()).unwrap(), record);
    }

    #[test]
    fn record_with_unknown_field_decodes() {
        let text = String::from_utf8(record().encode().into()).unwrap();
        assert!(Record::decode(text.replacen('{', "{\"note\":1,", 1).as_bytes()).is_ok());
    }

    #[test]
    fn record_invalid_is_corrupt() {
        let valid = String::from_utf8(record().encode().into()).unwrap();
        for text in [
            "",
            "hello",
            "[]",
            "{}",
            r#"{"format":1}"#,
            &valid.replace("\"token\":7", "\"token\":0"),
            &valid.replace("\"token\":7", "\"token\":18446744073709551615"),
            &valid.replace("10000", "0"),
            &valid[..valid.len() - 1],
        ] {
            assert_eq!(Record::decode(text.as_bytes()).unwrap_err().kind(), ErrorKind::Corrupt, "{text}");
        }
    }

    #[test]
    fn record_newer_format_asks_for_an_upgrade() {
        let error = Record::decode(br#"{"format":2,"anything":true}"#).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().contains("format 2") && error.message().contains("upgrade"), "{error}");
    }

    #[test]
    fn recent_operations_are_limited_and_newest_first() {
        let mut record = record();
        for operation in 0..20 {
            record = record.successor(operation.to_string());
        }
        assert_eq!(record.recent.len(), MAX_RECENT);
        assert_eq!((record.operation.as_str(), record.recent[0].as_str()), ("19", "18"));
        assert_eq!(record.sequence, 23);
    }
}
