//! The keys that a transaction has read and written, and the batch that commits them.

use bytes::Bytes;

use crate::{
    DeleteOptions, Error, GetOptions, Key, Metadata, Operation, Precondition, PutOptions, Result, Version,
    safety::{FENCED_PREFIX, InternalFolder},
};

/// The largest number of keys in a transaction. An atomic batch in etcd has at most 125.
const MAX_KEYS: usize = 100;

/// The size of all values of a transaction, in bytes.
pub(super) const MAX_BYTES: usize = 4 << 20;

/// The keys that a transaction has read and written, in the order of their first use.
///
/// A transaction has few keys, and often only two or three. A map would cost more than it saves.
#[derive(Default)]
pub(crate) struct AccessSet(Vec<Access>);

/// The position of a key in its [`AccessSet`].
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Index(usize);

/// The accesses to one key. `Some(None)` stands for a key without a value.
struct Access {
    key: Key,
    read: Option<Option<ReadValue>>,
    written: Option<Option<Bytes>>,
}

/// A value as it was read from the store.
pub(crate) struct ReadValue {
    pub(crate) metadata: Metadata,
    pub(crate) bytes: Bytes,
}

/// How a commit ensures that the keys that were only read have not changed.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Conditions {
    /// The adapter compares their versions.
    Compare,
    /// They are written again unchanged, because all adapters check the preconditions of writes.
    Rewrite,
}

impl AccessSet {
    /// Returns `true` if the transaction has put or deleted a key.
    pub(crate) fn has_writes(&self) -> bool {
        self.0.iter().any(|access| access.written.is_some())
    }

    /// Returns each key that was read, with its version or `None` if it was missing.
    pub(crate) fn reads(&self) -> Vec<(&Key, Option<&Version>)> {
        let reads = self.0.iter().filter_map(|access| Some((&access.key, access.read.as_ref()?)));
        reads.map(|(key, value)| (key, value.as_ref().map(|value| &value.metadata.version))).collect()
    }

    /// Returns the keys that were read and written.
    pub(crate) fn updates(&self) -> impl Iterator<Item = &Key> {
        self.0.iter().filter(|access| access.read.is_some() && access.written.is_some()).map(|it| &it.key)
    }

    /// Returns the keys that were written without a read.
    pub(crate) fn blind_writes(&self) -> Vec<Key> {
        let blind = self.0.iter().filter(|access| access.read.is_none() && access.written.is_some());
        blind.map(|access| access.key.clone()).collect()
    }

    /// Records the start of the value that a blind write replaces, as if it had been read.
    pub(crate) fn record_replaced(&mut self, key: &Key, start: Option<ReadValue>) {
        if let Some(access) = self.0.iter_mut().find(|access| access.key == *key) {
            access.read = Some(start);
        }
    }

    /// Checks that no write replaces a fenced value. Its holder could not read it any more.
    pub(crate) fn check_fences(&self) -> Result<()> {
        let is_fenced = |bytes: &Bytes| bytes.starts_with(FENCED_PREFIX.as_bytes());
        let mut writes = self.0.iter().filter(|access| access.written.is_some());
        let Some(access) = writes.find(|access| access.read_bytes().is_some_and(is_fenced)) else {
            return Ok(());
        };
        let message = "the value is fenced; nothing was written, use the transaction of its fenced store";
        Err(Error::invalid_input(message).with_context("transaction", &access.key))
    }

    /// Returns an atomic batch that applies the writes if no key that was read has changed.
    pub(crate) fn to_commit(&self, conditions: Conditions) -> Vec<Operation> {
        let mut operations = Vec::with_capacity(self.0.len());
        for access in &self.0 {
            let key = || access.key.clone();
            let put = |bytes: Bytes, options| Operation::Put(key(), bytes.into(), options);
            let delete = |options| Operation::Delete(key(), options);
            let old = access.read.as_ref().map(|read| read.as_ref().map(|value| &value.metadata));
            let changes_nothing = matches!((&access.written, old), (None, _) | (Some(None), Some(None)));
            match (access.value(), old) {
                (_, Some(old)) if changes_nothing && conditions == Conditions::Compare => {
                    let version = old.map(|old| old.version.clone());
                    operations.push(Operation::Get(key(), GetOptions::expecting(version)));
                }
                (Some(bytes), Some(Some(old))) => {
                    let options = PutOptions::from(Precondition::Matches(old.version.clone()));
                    let kept = old.attributes.clone();
                    let attributes = if changes_nothing { kept } else { kept.for_new_content() };
                    operations.push(put(bytes, options.attributes(attributes)));
                }
                (None, Some(Some(old))) => {
                    operations.push(delete(DeleteOptions::matching(old.version.clone())))
                }
                (Some(bytes), Some(None)) => operations.push(put(bytes, Precondition::Absent.into())),
                (None, Some(None)) => {
                    // Of the writes, only a put can require that a key is missing. No reader sees
                    // its value.
                    operations.push(put(Bytes::new(), Precondition::Absent.into()));
                    operations.push(delete(DeleteOptions::default()));
                }
                (Some(bytes), None) => operations.push(put(bytes, PutOptions::default())),
                (None, None) if access.written.is_some() => operations.push(delete(DeleteOptions::default())),
                // The read was cancelled.
                (None, None) => {}
            }
        }
        operations
    }

    /// Adds a key before it is read or written.
    pub(super) fn add(&mut self, key: Key) -> Result<Index> {
        if let Some(index) = self.0.iter().position(|access| access.key == key) {
            return Ok(Index(index));
        }
        let problem = if InternalFolder::of(&key).is_some() {
            // On some stores, even a read writes the key, and so disturbs the holder of a lease.
            "Leasehold keeps its own state in this key; use another key".to_owned()
        } else if self.0.len() == MAX_KEYS {
            format!("a transaction has at most {MAX_KEYS} keys; nothing was written, use fewer keys")
        } else {
            self.0.push(Access { key, read: None, written: None });
            return Ok(Index(self.0.len() - 1));
        };
        Err(Error::invalid_input(problem).with_context("transaction", &key))
    }

    /// Returns the keys among `indexes` that were neither read nor written, each of them once.
    pub(super) fn unknown(&self, indexes: &[Index]) -> (Vec<Index>, Vec<Key>) {
        let accesses = self.0.iter().enumerate().map(|(index, access)| (Index(index), access));
        accesses
            .filter(|(index, access)| {
                access.read.is_none() && access.written.is_none() && indexes.contains(index)
            })
            .map(|(index, access)| (index, access.key.clone()))
            .collect()
    }

    /// Returns the value that a key has in the transaction.
    pub(super) fn value(&self, index: Index) -> Option<Bytes> {
        self.0[index.0].value()
    }

    /// Records the result of a read. Returns its error with the key.
    pub(super) fn record_read(&mut self, index: Index, value: Result<Option<ReadValue>>) -> Result<()> {
        // If two reads of a key overlap, the caller may already have used the first result.
        let recorded = value.map(|value| _ = self.0[index.0].read.get_or_insert(value));
        self.check(index, recorded)
    }

    /// Records a put, or a delete for `None`. Returns the error of `value` with the key.
    pub(super) fn record_write(&mut self, index: Index, value: Result<Option<Bytes>>) -> Result<()> {
        let recorded = value.map(|value| self.0[index.0].written = Some(value));
        self.check(index, recorded)
    }

    fn check(&self, index: Index, recorded: Result<()>) -> Result<()> {
        let checked = recorded.and_then(|()| match self.0.iter().map(Access::size).sum::<usize>() {
            ..=MAX_BYTES => Ok(()),
            _ => Err(too_large()),
        });
        checked.map_err(|error| error.with_context("transaction", &self.0[index.0].key))
    }
}

impl Access {
    fn value(&self) -> Option<Bytes> {
        self.written.clone().unwrap_or_else(|| self.read_bytes().cloned())
    }

    /// Returns the size of the old or the new value, whichever is larger.
    fn size(&self) -> usize {
        let written = self.written.as_ref().and_then(Option::as_ref);
        self.read_bytes().map_or(0, Bytes::len).max(written.map_or(0, Bytes::len))
    }

    fn read_bytes(&self) -> Option<&Bytes> {
        Some(&self.read.as_ref()?.as_ref()?.bytes)
    }
}

pub(super) fn too_large() -> Error {
    Error::invalid_input(format!(
        "the values of a transaction have at most {} MiB; nothing was written, use smaller values",
        MAX_BYTES >> 20
    ))
}
