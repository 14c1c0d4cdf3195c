//! [`Storage`]: reads and writes keys and commit records in the store below the layer.

use std::sync::Arc;

use futures_util::{TryStreamExt, future::join_all};
use leasehold_core::{
    Bytes, Environment, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Metadata, Precondition,
    Prefix, PutOptions, Result, StorageAdapter, Version,
};

use crate::{
    header::{Content, DecodeError, Intent, MAX_BYTES, MAX_HEADER_BYTES, MAX_STORED_BYTES, Value},
    id::Id,
    keys,
    marker::Marker,
    record::Record,
    tombstones::Tombstones,
};

/// The number of times that an intent is read and replaced, if responses are lost.
const MAX_SETTLE_ATTEMPTS: usize = 4;

/// The store below the layer.
#[derive(Debug)]
pub(crate) struct Storage {
    pub(crate) inner: Arc<dyn StorageAdapter>,
    pub(crate) environment: Environment,
    pub(crate) tombstones: Tombstones,
    marker: Marker,
}

/// The part of a key that is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    Header,
    /// Also the values, unless they are larger than any that the layer writes.
    Whole,
}

/// A key as it was read from the store.
#[derive(Debug)]
pub(crate) struct StoredKey {
    /// The metadata in the store, or `None` if the key was never written.
    pub(crate) metadata: Option<Metadata>,
    /// The content, or `None` if the header is damaged.
    pub(crate) content: Option<Content>,
}

/// A commit record as it was read from the store, or written to it.
#[derive(Clone, Debug)]
pub(crate) struct StoredRecord {
    pub(crate) number: u16,
    pub(crate) record: Record,
    /// The precondition that holds until the record changes.
    pub(crate) base: Precondition,
}

impl StoredKey {
    /// Returns the precondition that holds until the key changes.
    pub(crate) fn base(&self) -> Precondition {
        let version = self.metadata.as_ref().map(|metadata| metadata.version.clone());
        version.map_or(Precondition::Absent, Precondition::Matches)
    }
}

impl Storage {
    pub(crate) fn new(inner: Arc<dyn StorageAdapter>, environment: Environment) -> Self {
        Self { inner, environment, tombstones: Tombstones::default(), marker: Marker::default() }
    }

    /// Returns the size of the largest value. An intent has two values and the header.
    pub(crate) fn max_value_bytes(&self) -> u64 {
        let stored = self.inner.capabilities().limits().max_value_bytes;
        (stored.saturating_sub(MAX_HEADER_BYTES) / 2).min(MAX_BYTES)
    }

    /// Prepares the handle for its first read.
    pub(crate) async fn prepare_read(&self) -> Result<()> {
        self.marker.prepare_read(&*self.inner).await.map(drop)
    }

    /// Prepares the handle for its first write.
    pub(crate) async fn prepare_write(&self) -> Result<()> {
        self.marker.prepare_write(&*self.inner).await
    }

    pub(crate) async fn get_key(&self, key: &Key, extent: Extent) -> Result<StoredKey> {
        let options = match extent {
            Extent::Header => GetOptions::default().range(0..MAX_HEADER_BYTES),
            Extent::Whole => GetOptions::default(),
        };
        let plain = |value| Content { nonce: 0, value, intent: None };
        let Some(object) = self.inner.get(key, options).await?.found() else {
            return Ok(StoredKey { metadata: None, content: Some(plain(Value::UNWRITTEN)) });
        };
        let (metadata, size) = (object.metadata.clone(), object.metadata.size);
        let bytes = match size <= MAX_STORED_BYTES {
            true => object.body.receive(MAX_STORED_BYTES).await,
            false => Ok(Bytes::new()),
        };
        let bytes = bytes.map_err(|error| error.with_context("get", key))?;
        let content = match Content::decode(key, &bytes, size) {
            Ok(Some(content)) => Some(content),
            Ok(None) => {
                let bytes = if bytes.len() as u64 == size { bytes } else { Bytes::new() };
                Some(plain(Value { id: Id::of_plain_value(&metadata.version), size: Some(size), bytes }))
            }
            Err(DecodeError::Damaged) => None,
            Err(DecodeError::Foreign(error)) => return Err(error.with_context("get", key)),
        };
        if content.as_ref().is_some_and(Content::is_tombstone) {
            self.tombstones.insert(key, &metadata.version);
        }
        Ok(StoredKey { metadata: Some(metadata), content })
    }

    /// Returns the version of a key that a layer below reports as damaged, or else `None`.
    pub(crate) async fn undecodable_version(&self, key: &Key) -> Result<Option<Version>> {
        // The list comes first, so that the version is never that of a later, intact write.
        let first = self.inner.list(ListOptions::prefix(Prefix::new(key.as_str())?)).try_next().await?;
        let Some(entry) = first.filter(|entry| entry.key == *key) else { return Ok(None) };
        let read = match self.inner.get(key, GetOptions::default().range(0..MAX_HEADER_BYTES)).await {
            Ok(GetResult::Found(object)) => object.bytes().await.map(drop),
            other => other.map(drop),
        };
        match read {
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(Some(entry.metadata.version)),
            read => read.map(|()| None),
        }
    }

    /// Writes a key if it has not changed since it had `base`.
    pub(crate) async fn put_key(
        &self,
        key: &Key,
        base: impl Into<PutOptions>,
        value: Value,
        intent: Option<Intent>,
    ) -> Result<Version> {
        let content = Content { nonce: self.environment.random.next_u64(), value, intent };
        let version = self.inner.put(key, content.encode(key).into(), base.into()).await?;
        if content.is_tombstone() {
            self.tombstones.insert(key, &version);
        }
        Ok(version)
    }

    pub(crate) async fn get_record(&self, number: u16) -> Result<StoredRecord> {
        let key = keys::record(number);
        let Some(object) = self.inner.get(&key, GetOptions::default()).await?.found() else {
            return Ok(StoredRecord { number, record: Record::default(), base: Precondition::Absent });
        };
        let base = Precondition::Matches(object.metadata.version);
        let record = object.body.receive(MAX_STORED_BYTES).await.and_then(|json| Record::decode(&json));
        Ok(StoredRecord { number, record: record.map_err(|error| error.with_context("get", &key))?, base })
    }

    /// Replaces the record `old` if it has not changed.
    pub(crate) async fn put_record(&self, old: &StoredRecord, new: &Record) -> Result<StoredRecord> {
        let key = keys::record(old.number);
        let version = self.inner.put(&key, new.encode().into(), old.base.clone().into()).await?;
        Ok(StoredRecord { number: old.number, record: new.clone(), base: Precondition::Matches(version) })
    }

    /// Reads a record, and replaces the remaining intents of its committed batch. After that, the
    /// record may be replaced (T5).
    pub(crate) async fn finish_record(&self, number: u16) -> Result<StoredRecord> {
        let stored = self.get_record(number).await?;
        if let Some(batch) = stored.record.id {
            let settled = join_all(stored.record.keys.iter().map(|key| self.settle(key, batch, true))).await;
            settled.into_iter().collect::<Result<()>>()?;
        }
        Ok(stored)
    }

    /// Replaces the intent of `batch` with the new or the old value, if `key` still has it.
    pub(crate) async fn settle(&self, key: &Key, batch: Id, is_committed: bool) -> Result<()> {
        for _ in 0..MAX_SETTLE_ATTEMPTS {
            let stored = self.get_key(key, Extent::Whole).await?;
            let base = stored.base();
            let value = match stored.content {
                Some(Content { value, intent: Some(intent), .. }) if intent.batch == batch => {
                    if is_committed { intent.value } else { value }
                }
                _ => return Ok(()),
            };
            match self.put_key(key, base, value, None).await {
                Err(error) if error.is_conflict() || error.is_indeterminate() => {}
                result => return result.map(drop),
            }
        }
        let message = "the store did not confirm the end of an earlier batch; nothing was changed, try again";
        Err(Error::new(ErrorKind::Unavailable, message).with_context("put", key))
    }
}
