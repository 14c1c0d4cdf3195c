//! One fenced write: replaces a record by one that carries this fencing token.

use leasehold_core::{Body, Bytes, Error, Key, Result, Version};

use super::{
    header::{Header, MAX_HEADER_BYTES},
    store::{FencedStore, RecordVersion},
};
use crate::{conditional_write::ConditionalWrite, history::History};

impl FencedStore {
    /// Replaces the record `base` by one with `value`, or creates it.
    ///
    /// # Errors
    /// `Conflict`, not indeterminate, if the record has changed since `base` was read.
    pub(super) async fn commit(
        &self,
        key: &Key,
        base: Option<RecordVersion>,
        value: Option<&Bytes>,
    ) -> Result<()> {
        let history = self.history_after(base.as_ref());
        self.replace(key, base.as_ref().map(|base| &base.version), history, value).await
    }

    /// Returns the history of the record that replaces `base`.
    pub(super) fn history_after(&self, base: Option<&RecordVersion>) -> History {
        let operation = self.store.environment().random_id();
        match base {
            Some(base) => base.header.history.successor(operation),
            None => History::first(operation),
        }
    }

    /// Replaces the version `base` of a record, or creates the record if `base` is `None`.
    pub(super) async fn replace(
        &self,
        key: &Key,
        base: Option<&Version>,
        history: History,
        value: Option<&Bytes>,
    ) -> Result<()> {
        let _write = self.cells.other_write(self.path(key));
        let (base, value) = (base.cloned(), value.cloned());
        let send =
            async move |store: Self, key| store.send(&key, base.as_ref(), history, value.as_ref()).await;
        let written = self.detached(key, send).await;
        match &written {
            Ok(Some(record)) => self.cache(key, record.clone()),
            Ok(None) | Err(_) => self.uncache(key),
        }
        written.map(drop)
    }

    /// Works like [`replace`](Self::replace), but changes no cache. Returns the new record, or
    /// `None` if another write has replaced it already.
    pub(super) async fn send(
        &self,
        key: &Key,
        base: Option<&Version>,
        history: History,
        value: Option<&Bytes>,
    ) -> Result<Option<RecordVersion>> {
        self.check_size(key, value)?;
        let header = Header { lease: (*self.lease).into(), token: self.token, history };
        let bytes = header.encode(value);
        let (store, history, limit) = (&self.store, &header.history, Some(&self.cells.limit));
        let write = ConditionalWrite { store, key, bytes: &bytes, base, history, limit };
        let history_of = |record: &Bytes| Header::decode(record).map(|(header, _)| header.history);
        let version = write.send(&|| self.time_left(), &history_of).await;
        let version = version.map_err(|error| self.with_context(error, key))?;
        Ok(version.map(|version| RecordVersion { header, version }))
    }

    /// Returns the limit of a value, which leaves room for the longest possible header. A later
    /// holder could otherwise not seal its record.
    pub(super) fn max_value_bytes(&self) -> usize {
        let max_record_bytes =
            Body::MAX_COLLECT_BYTES.min(self.store.capabilities().limits().max_value_bytes);
        (max_record_bytes as usize).saturating_sub(MAX_HEADER_BYTES)
    }

    pub(super) fn check_size(&self, key: &Key, value: Option<&Bytes>) -> Result<()> {
        let max_value_bytes = self.max_value_bytes();
        match value {
            Some(value) if value.len() > max_value_bytes => Err(self.with_context(
                Error::invalid_input(format!(
                    "a fenced value has at most {max_value_bytes} bytes, this one has {}",
                    value.len()
                )),
                key,
            )),
            _ => Ok(()),
        }
    }
}
