//! Reads and changes a record without knowing the type of its state, so that the code is compiled
//! once for all types.

use std::{
    any::Any,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::future::BoxFuture;
use leasehold_core::{
    Bytes, Error, ErrorKind, GetOptions, GetResult, Key, Result, Store, Version, versioned,
};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::watch;

use super::changes::Queue;
use crate::{
    call::{CALL_WITHIN, read_with_timeout, retry_transient},
    conditional_write::ConditionalWrite,
    history::History,
    outdated,
};

/// The format that this version reads and writes. It includes the states of all kinds.
const FORMAT: u64 = 1;

/// The maximum size of a record in bytes.
const MAX_RECORD_BYTES: u64 = 4 << 20;

pub(super) type AnyState = Arc<dyn Any + Send + Sync>;

/// The content of a record when it was last read or written.
#[derive(Clone)]
pub(crate) struct CachedRecord {
    pub(super) state: AnyState,
    history: History,
    version: Version,
}

pub(super) struct UntypedRecord {
    pub(super) store: Store,
    pub(super) key: Key,
    /// See [`State::KIND`](super::State::KIND).
    pub(super) kind: &'static str,
    decode: fn(Value) -> Result<AnyState>,
    encode: fn(&AnyState) -> Result<String>,
    /// May be outdated. A write that is based on an outdated entry conflicts.
    pub(super) cache: watch::Sender<Option<CachedRecord>>,
    /// `true` if the next change may create the record without a read. May be outdated, too.
    pub(super) was_absent: AtomicBool,
    pub(super) queue: Queue,
}

/// The stored JSON object, without `format` and `kind`.
#[derive(Deserialize)]
struct StoredRecord {
    sequence: u64,
    op_id: String,
    recent: Vec<String>,
    state: Value,
}

impl UntypedRecord {
    pub(super) fn new(
        store: Store,
        key: Key,
        kind: &'static str,
        decode: fn(Value) -> Result<AnyState>,
        encode: fn(&AnyState) -> Result<String>,
    ) -> Self {
        let (cache, was_absent, queue) = Default::default();
        Self { store, key, kind, decode, encode, cache, was_absent, queue }
    }

    /// Reads the record. Transient errors are retried for 10 s.
    pub(super) fn read(&self) -> BoxFuture<'_, Result<Option<CachedRecord>>> {
        Box::pin(retry_transient(self.store.environment(), || self.fetch()))
    }

    /// Returns the last known record, or `Some(None)` once after a prefetch has found none.
    pub(super) fn take_known(&self) -> Option<Option<CachedRecord>> {
        let (cached, was_absent) =
            (self.cache.borrow().clone(), self.was_absent.swap(false, Ordering::Relaxed));
        (cached.is_some() || was_absent).then_some(cached)
    }

    /// Replaces `record`, or creates the record.
    pub(super) async fn write(&self, record: Option<CachedRecord>, state: AnyState) -> Result<()> {
        let operation = self.store.environment().random_id();
        let history = match &record {
            Some(record) => record.history.successor(operation),
            None => History::first(operation),
        };
        let bytes = self.encode(&(self.encode)(&state)?, &history)?;
        let write = ConditionalWrite {
            store: &self.store,
            key: &self.key,
            bytes: &bytes,
            base: record.as_ref().map(|record| &record.version),
            history: &history,
            limit: None,
        };
        let history_of = |bytes: &Bytes| self.decode(bytes).map(|(_, history)| history);
        let written = write.send(&|| Ok(CALL_WITHIN), &history_of).await;
        let version = written.as_ref().ok().cloned().flatten();
        self.cache.send_replace(version.map(|version| CachedRecord { state, history, version }));
        written.map(drop).map_err(|error| self.with_context(error))
    }

    /// Reads the record once and caches it.
    async fn fetch(&self) -> Result<Option<CachedRecord>> {
        let cached = self.cache.borrow().clone();
        let known = cached.as_ref().map(|cached| cached.version.clone());
        let mut options = GetOptions::default();
        options.if_none_match.clone_from(&known);
        let read = async {
            match self.store.adapter().get(&self.key, options).await? {
                GetResult::NotFound => Ok(None),
                GetResult::NotModified => Ok(cached),
                GetResult::Found(object) => {
                    let version = object.version().clone();
                    let (state, history) = self.decode(&object.body.collect(MAX_RECORD_BYTES).await?)?;
                    Ok(Some(CachedRecord { state, history, version }))
                }
            }
        };
        let read = read_with_timeout(&*self.store.environment().clock, CALL_WITHIN, Box::pin(read));
        let current = read.await.map_err(|error| self.with_context(error))?;
        self.cache.send_if_modified(|cached| {
            // A write that has ended meanwhile can be newer than this read.
            let is_latest = cached.as_ref().map(|cached| &cached.version) == known.as_ref();
            if is_latest {
                cached.clone_from(&current);
            }
            is_latest
        });
        Ok(current)
    }

    fn encode(&self, state: &str, history: &History) -> Result<Bytes> {
        let recent: Value = history.recent.iter().map(String::as_str).collect();
        let record = format!(
            r#"{{"format":{FORMAT},"kind":"{}","sequence":{},"op_id":{},"recent":{recent},"state":{state}}}"#,
            self.kind,
            history.sequence,
            Value::from(&*history.operation),
        );
        if record.len() as u64 > MAX_RECORD_BYTES {
            let message = format!("the record of this {} would be over {MAX_RECORD_BYTES} bytes", self.kind);
            return Err(self.with_context(Error::invalid_input(message)));
        }
        Ok(record.into())
    }

    /// Parses a record.
    ///
    /// # Errors
    /// `Corrupt` if the value is not a record, and `InvalidInput` if it has another kind or another
    /// format. Such values are never overwritten.
    fn decode(&self, bytes: &[u8]) -> Result<(AnyState, History)> {
        let corrupt = || corrupt(self.kind);
        let value: Value = serde_json::from_slice(bytes).map_err(|source| corrupt().with_source(source))?;
        let format = value.get("format").and_then(Value::as_u64).ok_or_else(corrupt)?;
        versioned::check(format_args!("the record of this {}", self.kind), format, FORMAT)?;
        outdated::check_json(&value)?;
        let kind = value.get("kind").and_then(Value::as_str).ok_or_else(corrupt)?;
        if kind != self.kind {
            return Err(Error::invalid_input(format!(
                "this is the name of a {kind:?} and not of a {}; use another name",
                self.kind
            )));
        }
        let stored: StoredRecord =
            serde_json::from_value(value).map_err(|source| corrupt().with_source(source))?;
        let state = (self.decode)(stored.state)?;
        if stored.sequence == 0 {
            return Err(corrupt());
        }
        let history = History { sequence: stored.sequence, operation: stored.op_id, recent: stored.recent };
        Ok((state, history))
    }

    pub(super) fn with_context(&self, error: Error) -> Error {
        error.with_context(self.kind, &self.key).with_store(&self.store)
    }
}

pub(super) fn corrupt(kind: &str) -> Error {
    let message = format!(
        "the stored value is not the record of a {kind} and was not changed; check that all programs \
         use the same layers, such as encrypt, and find the one that wrote it"
    );
    Error::new(ErrorKind::Corrupt, message)
}

#[cfg(test)]
mod tests {
    use leasehold_memory::Memory;
    use serde_json::json;

    use super::*;

    #[test]
    fn record_format_matches_the_sample() {
        let (store, key) = (Store::new(Memory::new()), Key::new("k").unwrap());
        let record =
            UntypedRecord::new(store, key, "counter", |state| Ok(Arc::new(state)), |_| Ok(String::new()));
        let sample =
            r#"{"format":1,"kind":"counter","sequence":2,"op_id":"b","recent":["a"],"state":{"value":7}}"#;
        let history = History::first("a".into()).successor("b".into());
        assert_eq!(record.encode(r#"{"value":7}"#, &history).unwrap(), sample);
        let (state, read) = record.decode(sample.as_bytes()).unwrap();
        assert_eq!((state.downcast_ref(), read), (Some(&json!({ "value": 7 })), history));
        for (other, message) in
            [(r#"{"format":2}"#, "has format 2"), (r#"{"format":1,"kind":"latch"}"#, "\"latch\"")]
        {
            let error = record.decode(other.as_bytes()).map(drop).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.message().contains(message), "{error}");
        }
    }
}
