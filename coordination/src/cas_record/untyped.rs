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
    Backoff, Bytes, Error, ErrorKind, GetOptions, GetResult, Key, Result, Store, Version, versioned,
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;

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
pub(super) struct CachedRecord {
    pub(super) state: AnyState,
    history: History,
    version: Version,
}

/// A state to write, with its JSON.
pub(super) struct NewState {
    pub(super) json: String,
    pub(super) state: AnyState,
}

/// Returns the state to write, or `None` to keep the record as it is.
pub(super) type DecideState<'a> = dyn FnMut(Option<&CachedRecord>) -> Result<Option<NewState>> + Send + 'a;

pub(super) struct UntypedRecord {
    pub(super) store: Store,
    pub(super) key: Key,
    /// See [`State::KIND`](super::State::KIND).
    pub(super) kind: &'static str,
    pub(super) decode: fn(Value) -> Result<AnyState>,
    /// May be outdated. A write that is based on an outdated entry conflicts.
    pub(super) cache: Mutex<Option<CachedRecord>>,
    /// `true` if the next change may create the record without a read. May be outdated, too.
    pub(super) was_absent: AtomicBool,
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
    /// Reads the record. Transient errors are retried for 10 s.
    pub(super) fn read(&self) -> BoxFuture<'_, Result<Option<CachedRecord>>> {
        Box::pin(retry_transient(self.store.environment(), || self.fetch()))
    }

    /// Changes the record; see [`CasRecord::change`](super::CasRecord::change).
    pub(super) fn change<'a>(&'a self, decide: &'a mut DecideState<'_>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let cached = self.cache.lock().clone();
            let was_absent = self.was_absent.swap(false, Ordering::Relaxed);
            if (cached.is_some() || was_absent) && self.try_change(cached, decide, true).await? {
                return Ok(());
            }
            let backoff = Backoff::default();
            for attempt in 0..backoff.max_attempts {
                let current = self.read().await?;
                if self.try_change(current, decide, false).await? {
                    return Ok(());
                }
                if attempt > 0 {
                    backoff.wait(attempt, self.store.environment()).await;
                }
            }
            let message = "other processes kept changing the record; nothing was written, try again later";
            Err(self.with_context(Error::conflict(message)))
        })
    }

    /// Makes one decision and writes its result. Returns `false` if the decision must be repeated
    /// on a fresh record.
    async fn try_change(
        &self,
        record: Option<CachedRecord>,
        decide: &mut DecideState<'_>,
        may_be_stale: bool,
    ) -> Result<bool> {
        let NewState { json, state } = match decide(record.as_ref()) {
            Ok(None) | Err(_) if may_be_stale => return Ok(false),
            Ok(None) => return Ok(true),
            Ok(Some(new)) => new,
            Err(error) => return Err(error),
        };
        let operation = self.store.environment().random_id();
        let history = match &record {
            Some(record) => record.history.successor(operation),
            None => History::first(operation),
        };
        let bytes = self.encode(&json, &history)?;
        let write = ConditionalWrite {
            store: &self.store,
            key: &self.key,
            bytes: &bytes,
            base: record.as_ref().map(|record| &record.version),
            history: &history,
            limit: None,
        };
        let history_of = |bytes: &Bytes| self.decode(bytes).map(|(_, history)| history);
        match write.send(&|| Ok(CALL_WITHIN), &history_of).await {
            Ok(Some(version)) => *self.cache.lock() = Some(CachedRecord { state, history, version }),
            Ok(None) => *self.cache.lock() = None,
            Err(error) => {
                *self.cache.lock() = None;
                if error.is_lost_race() {
                    return Ok(false);
                }
                return Err(self.with_context(error));
            }
        }
        Ok(true)
    }

    /// Reads the record once and caches it.
    async fn fetch(&self) -> Result<Option<CachedRecord>> {
        let cached = self.cache.lock().clone();
        let mut options = GetOptions::default();
        options.if_none_match = cached.as_ref().map(|cached| cached.version.clone());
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
        self.cache.lock().clone_from(&current);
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
        let record = UntypedRecord {
            store: Store::new(Memory::new()),
            key: Key::new("k").unwrap(),
            kind: "counter",
            decode: |state| Ok(Arc::new(state)),
            cache: Mutex::default(),
            was_absent: AtomicBool::default(),
        };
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
