//! The requests of one cell, and their effects on its entry in memory.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use leasehold_core::{Bytes, Capability, Error, Key, Result, StorageAdapter};
use serde::de::DeserializeOwned;

use super::{
    draft::{Draft, Parsed, parse},
    lru::Id,
    table::{CellCache, Record},
};
use crate::{
    call::write_with_timeout,
    fenced::{
        alarm::{Alarm, Hint},
        store::{CurrentValue, FencedStore},
    },
    request_limit::{Access, Permit},
};

/// A cell without its type.
pub(super) struct Address {
    pub(super) store: FencedStore,
    pub(super) key: Key,
    pub(super) id: Id,
    pub(super) alarm: Option<Arc<Alarm>>,
}

impl Address {
    /// Returns the entry of the cell. Unless it [is fresh](Self::is_fresh), only a put may use it.
    pub(super) fn cached(&self) -> Option<(Arc<Record>, Option<Parsed>)> {
        let entry = self.cache().get(&self.id);
        entry.filter(|(record, _)| self.checks_expiry() && record.adapter.ptr_eq(&self.adapter()))
    }

    /// Returns whether `record` was compared with the store in the last time to live.
    pub(super) fn is_fresh(&self, record: &Record) -> bool {
        self.now().saturating_sub(record.checked_at) < self.store.cells.ttl.get()
    }

    /// Parses the value of `record` for a read, and keeps the result for the next one.
    pub(super) fn parse<T>(&self, record: &Arc<Record>) -> Result<Arc<T>>
    where
        T: DeserializeOwned + Default + Send + Sync + 'static,
    {
        let value = parse(record.json.as_ref()).map(Arc::<T>::new).map_err(|error| {
            self.cache().remove(&self.id);
            self.store.with_context(error, &self.key)
        })?;
        self.cache().set_parsed(&self.id, record, value.clone());
        Ok(value)
    }

    pub(super) fn check_ownership(&self) -> Result<()> {
        self.store.time_left().map(drop).map_err(|error| self.store.with_context(error, &self.key))
    }

    /// Reads the cell. If its version is the one in memory, it keeps its seal and its hint.
    pub(super) async fn load(&self, permit: Permit<'_>) -> Result<Arc<Record>> {
        self.cache().start_request(&self.id);
        let (checked_at, known) = (self.now(), self.cached());
        let CurrentValue { base, value } = self.store.read_uncached(&self.key, permit).await?;
        self.check_ownership()?;
        let loaded = Record { base, json: value, ..self.missing(checked_at) };
        Ok(self.keep(match known.filter(|(known, _)| known.version() == loaded.version()) {
            Some((known, _)) => Record { checked_at, ..Record::clone(&known) },
            None => loaded,
        }))
    }

    /// Replaces `record` by `draft`, after a hint of its due time is stored.
    pub(super) async fn put(&self, record: &Record, draft: Draft) -> Result<()> {
        let hint = self.cover(record.hint, &draft).await?;
        let (store, checked_at) = (&self.store, self.now());
        store.uncache(&self.key);
        self.cache().start_request(&self.id);
        let history = store.history_after(record.base.as_ref());
        let written = store.send(&self.key, record.version(), history, draft.json.as_ref()).await;
        if !matches!(written, Ok(Some(_))) {
            self.cache().remove(&self.id);
        }
        let base = written?;
        // The next owner may have read the former value, and would return it after our success.
        self.check_ownership().map_err(Error::indeterminate)?;
        if base.is_some() {
            let (Draft { json, parsed, known_to, .. }, adapter) = (draft, self.adapter());
            let record =
                self.keep(Record { adapter, base, json, known_to, checked_at, is_sealed: true, hint });
            parsed.into_iter().for_each(|parsed| self.cache().set_parsed(&self.id, &record, parsed));
        }
        Ok(())
    }

    /// Returns a hint that is not after the due time of `draft`. Stores one if `hint` is too late.
    pub(super) async fn cover(&self, hint: Option<Hint>, draft: &Draft) -> Result<Option<Hint>> {
        let Some(alarm) = &self.alarm else { return Ok(None) };
        // If the time is not known, the alarm runs at once, and reports the error.
        match alarm.due(draft.json.as_ref(), draft.parsed.as_ref()).unwrap_or(Some(0)) {
            Some(due) if hint.is_none_or(|hint| hint.time > due) => {
                alarm.add_hint(&self.store.cells.limit, &self.key, due, false).await.map(Some)
            }
            _ => Ok(hint),
        }
    }

    /// Removes the key, unless it has another version than `record`.
    pub(super) async fn erase(&self, record: &Record) -> Result<()> {
        let (store, checked_at) = (&self.store, self.now());
        let Some(version) = record.version() else { return self.check_ownership() };
        let has_condition = store.store.capabilities().supports(Capability::ConditionalDelete);
        // Otherwise a late delete would remove the later updates of the value.
        let needs_tombstone = !has_condition && record.json.is_some();
        if needs_tombstone {
            self.put(record, Draft::default()).await?;
        }
        store.uncache(&self.key);
        self.cache().remove(&self.id);
        self.cache().start_request(&self.id);
        let delete = async {
            let delete = store.store.delete(&self.key);
            let delete = if has_condition { delete.if_match(version.clone()) } else { delete };
            let permit = store.permit(Access::Write).await;
            permit.send(write_with_timeout(store.clock(), store.time_left()?, delete.into_future())).await
        };
        delete.await.map_err(|error| if needs_tombstone { error.indeterminate() } else { error })?;
        self.check_ownership().map_err(Error::indeterminate)?;
        self.keep(self.missing(checked_at));
        Ok(())
    }

    /// Makes `record` the entry of the cell.
    pub(super) fn keep(&self, record: Record) -> Arc<Record> {
        // The original can be a part of a much larger buffer.
        let json = record.json.as_deref().map(Bytes::copy_from_slice);
        let record = Arc::new(Record { json, ..record });
        self.cache().insert(&self.id, record.clone());
        record
    }

    /// Returns a draft with the value of `record`.
    pub(super) fn draft(&self, record: &Record) -> Draft {
        let (json, known_to, max_bytes) =
            (record.json.clone(), record.known_to, self.store.max_value_bytes());
        Draft { json, known_to, max_bytes, ..Draft::default() }
    }

    /// Returns `false` if only the store can reject a call. Each call then reads and seals the key.
    pub(super) fn checks_expiry(&self) -> bool {
        self.store.validity.is_some()
    }

    pub(super) fn adapter(&self) -> Weak<dyn StorageAdapter> {
        Arc::downgrade(self.store.store.base_and_prefix().0)
    }

    pub(super) fn cache(&self) -> &CellCache {
        self.store.cells.cache()
    }

    fn missing(&self, checked_at: Duration) -> Record {
        let (base, json, known_to, is_sealed, hint) = Default::default();
        Record { adapter: self.adapter(), base, json, known_to, checked_at, is_sealed, hint }
    }

    fn now(&self) -> Duration {
        self.store.clock().boottime()
    }
}
