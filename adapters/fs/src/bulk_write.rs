//! Writes many small values on one thread.
//!
//! All values are prepared and synced together. Then each one is published, and at the end every
//! changed directory is synced once.

use std::collections::{HashMap, hash_map};

use leasehold_core::{Bytes, DeleteOptions, Key, Operation, Outcome, PutOptions, Result};
use parking_lot::Mutex;

use crate::{
    bulk_sync::{self, BulkSync},
    dir_sync::{DirId, PendingDirSync, dir_id, dir_sync_error},
    error::WriteError,
    locks::LockWait,
    parent_dir::ParentDir,
    prepare::PreparedFile,
    records::{is_full, is_record},
    store::Inner,
};

/// The number of attempts to publish an entry while another writer holds its lock.
const MAX_TRIES: usize = 2;

/// The maximum number of threads that sync files, if each file needs its own `fsync`.
const MAX_SYNC_THREADS: usize = 16;

/// An operation of a batch that can be part of a bulk write.
#[derive(Clone, Debug)]
pub(crate) struct BulkEntry {
    /// The position of the operation in its batch.
    pub(crate) position: usize,
    pub(crate) key: Key,
    pub(crate) change: BulkChange,
}

#[derive(Clone, Debug)]
pub(crate) enum BulkChange {
    Put(Bytes, PutOptions),
    Delete(DeleteOptions),
}

impl BulkEntry {
    /// Returns the size of the value in bytes.
    pub(crate) fn size(&self) -> usize {
        match &self.change {
            BulkChange::Put(bytes, _) => bytes.len(),
            BulkChange::Delete(_) => 0,
        }
    }

    /// Returns the name of the operation for error messages.
    pub(crate) fn operation_name(&self) -> &'static str {
        match self.change {
            BulkChange::Put(..) => "put",
            BulkChange::Delete(_) => "delete",
        }
    }

    /// Converts the entry back into an operation and its position.
    pub(crate) fn into_operation(self) -> (usize, Operation) {
        let operation = match self.change {
            BulkChange::Put(bytes, options) => Operation::Put(self.key, bytes.into(), options),
            BulkChange::Delete(options) => Operation::Delete(self.key, options),
        };
        (self.position, operation)
    }
}

/// Performs `entries`, which all have different keys. Returns their results in the same order.
///
/// The result is [`WriteError::WouldBlock`] if an entry must run individually: another writer holds
/// its lock, or it is a record and needs reserved space. Nothing was written then.
pub(crate) fn perform(inner: &Inner, entries: &[BulkEntry]) -> Vec<Result<Outcome, WriteError>> {
    let mut write = BulkWrite::new(inner, entries);
    write.prepare();
    if inner.is_durable() {
        write.sync_files();
    }
    write.publish();
    write.sync_dirs();
    for (entry, result) in entries.iter().zip(&mut write.results) {
        if is_full(result) && is_record(&entry.key) {
            *result = Err(WriteError::WouldBlock);
        }
    }
    write.results
}

struct BulkWrite<'a> {
    inner: &'a Inner,
    entries: &'a [BulkEntry],
    /// One result for each entry. An entry that was not published yet has
    /// [`WriteError::WouldBlock`].
    results: Vec<Result<Outcome, WriteError>>,
    /// The entries that are not published yet: their index, and the new file for a put.
    prepared: Vec<(usize, Option<PreparedFile>)>,
    /// The directories that need a sync, with the indices of the entries that changed them. The
    /// root has the key `None`.
    changed_dirs: HashMap<Option<DirId>, (PendingDirSync, Vec<usize>)>,
}

impl<'a> BulkWrite<'a> {
    fn new(inner: &'a Inner, entries: &'a [BulkEntry]) -> Self {
        Self {
            inner,
            entries,
            results: entries.iter().map(|_| Err(WriteError::WouldBlock)).collect(),
            prepared: Vec::with_capacity(entries.len()),
            changed_dirs: HashMap::new(),
        }
    }

    fn prepare(&mut self) {
        for (index, entry) in self.entries.iter().enumerate() {
            let prepared = match &entry.change {
                BulkChange::Put(bytes, options) => self.prepare_put(&entry.key, bytes, options).map(Some),
                BulkChange::Delete(_) => Ok(None),
            };
            match prepared {
                Ok(file) => self.prepared.push((index, file)),
                Err(error) => self.results[index] = Err(error.into()),
            }
        }
    }

    fn prepare_put(&self, key: &Key, bytes: &Bytes, options: &PutOptions) -> Result<PreparedFile> {
        self.inner.check_attributes(options)?;
        self.inner.check_size(bytes.len() as u64)?;
        self.inner.prepare_bytes(key, bytes, options)
    }

    fn sync_files(&mut self) {
        let files: Vec<_> =
            self.prepared.iter().filter_map(|(_, file)| Some(&file.as_ref()?.staged)).collect();
        if !files.is_empty() {
            let result = bulk_sync::sync(&files);
            self.complete_sync(result);
        }
    }

    /// Does what is left to do for each file after [`bulk_sync::sync`].
    fn complete_sync(&mut self, bulk_sync: BulkSync) {
        if bulk_sync == BulkSync::Synced {
            return;
        }
        let Self { inner, entries, .. } = *self;
        let mut prepared = std::mem::take(&mut self.prepared);
        let results = parallel_map(&mut prepared, |(index, file)| {
            let BulkEntry { key, change: BulkChange::Put(bytes, options), .. } = &entries[*index] else {
                return Ok(());
            };
            if bulk_sync == BulkSync::Failed {
                *file = Some(inner.prepare_bytes(key, bytes, options)?);
            }
            file.as_ref().map_or(Ok(()), |file| inner.sync_file(file))
        });
        for ((index, file), result) in prepared.into_iter().zip(results) {
            match result {
                Ok(()) => self.prepared.push((index, file)),
                Err(error) => self.results[index] = Err(error.into()),
            }
        }
    }

    fn publish(&mut self) {
        for _ in 0..MAX_TRIES {
            for (index, mut file) in std::mem::take(&mut self.prepared) {
                match self.publish_one(index, file.as_mut()) {
                    Ok(pending) => {
                        let outcome =
                            file.map_or(Outcome::Deleted, |file| Outcome::Put(file.version.to_version()));
                        self.results[index] =
                            self.add_changed_dir(index, pending).map(|()| outcome).map_err(Into::into);
                    }
                    Err(WriteError::WouldBlock) => self.prepared.push((index, file)),
                    Err(error) => self.results[index] = Err(error),
                }
            }
        }
    }

    fn publish_one(
        &self,
        index: usize,
        file: Option<&mut PreparedFile>,
    ) -> Result<PendingDirSync, WriteError> {
        let BulkEntry { key, change, .. } = &self.entries[index];
        match (change, file) {
            (BulkChange::Put(_, options), Some(file)) => {
                self.inner.publish(key, file, &options.precondition, &LockWait::NoWait)
            }
            (BulkChange::Put(..), None) => unreachable!("every put has a prepared file"),
            (BulkChange::Delete(options), _) => {
                self.inner.unlink(key, &options.precondition(), &LockWait::NoWait)
            }
        }
    }

    fn add_changed_dir(&mut self, index: usize, pending: PendingDirSync) -> Result<()> {
        let id = match &pending.directory {
            ParentDir::Root => None,
            below @ ParentDir::Below(_) => Some(dir_id(below.fd(&self.inner.root)).map_err(dir_sync_error)?),
        };
        match self.changed_dirs.entry(id) {
            hash_map::Entry::Occupied(mut entry) => {
                let (first, indices) = entry.get_mut();
                first.may_be_empty |= pending.may_be_empty;
                indices.push(index);
            }
            hash_map::Entry::Vacant(entry) => {
                // With the replaced file, an entry would need two descriptors.
                entry.insert((PendingDirSync { obsolete: None, ..pending }, vec![index]));
            }
        }
        Ok(())
    }

    fn sync_dirs(&mut self) {
        for (pending, indices) in self.changed_dirs.values() {
            if let Err(errno) = self.inner.dir_syncer.sync(pending) {
                for index in indices {
                    self.results[*index] = Err(dir_sync_error(errno).into());
                }
            }
        }
    }
}

/// Calls `work` for each item, on up to [`MAX_SYNC_THREADS`] threads. Returns the results in the
/// order of the items.
fn parallel_map<T: Send>(items: &mut [T], work: impl Fn(&mut T) -> Result<()> + Sync) -> Vec<Result<()>> {
    let chunk_size = items.len().div_ceil(MAX_SYNC_THREADS).max(1);
    let work = &work;
    let (first, others) = items.split_at_mut(chunk_size.min(items.len()));
    let chunks: Vec<_> = others.chunks_mut(chunk_size).map(Mutex::new).collect();
    let map_chunk = |chunk: &Mutex<&mut [T]>| chunk.lock().iter_mut().map(work).collect::<Vec<_>>();
    let map_chunk = &map_chunk;
    std::thread::scope(|scope| {
        let threads: Vec<_> = chunks
            .iter()
            // If the system has no more threads, this thread does the chunk later.
            .map(|chunk| std::thread::Builder::new().spawn_scoped(scope, move || map_chunk(chunk)).ok())
            .collect();
        let mut results: Vec<_> = first.iter_mut().map(work).collect();
        for (chunk, thread) in chunks.iter().zip(threads) {
            results.extend(match thread {
                Some(thread) => thread.join().expect("a sync does not panic"),
                None => map_chunk(chunk),
            });
        }
        results
    })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::fs::fstat;

    use super::*;
    use crate::Fs;

    #[tokio::test]
    async fn values_are_written_to_new_files_after_failed_sync() {
        let directory = tempfile::tempdir().unwrap();
        let store = Fs::open(directory.path()).create(true).await.unwrap();
        let entry = |position| BulkEntry {
            position,
            key: Key::new(format!("key-{position}")).unwrap(),
            change: BulkChange::Put(Bytes::from(format!("value-{position}")), PutOptions::default()),
        };
        let entries: Vec<_> = (0..20).map(entry).collect();
        let mut write = BulkWrite::new(&store.0, &entries);
        let inodes = |write: &BulkWrite<'_>| -> Vec<u64> {
            let files = write.prepared.iter().filter_map(|(_, file)| file.as_ref());
            files.map(|file| fstat(file.staged.fd()).unwrap().st_ino).collect()
        };
        write.prepare();
        let unsynced = inodes(&write);
        write.complete_sync(BulkSync::Failed);
        let synced = inodes(&write);
        assert_eq!(synced.len(), 20);
        assert!(synced.iter().zip(&unsynced).all(|(new, old)| new != old), "{synced:?}, {unsynced:?}");
        write.publish();
        for (number, result) in write.results.iter().enumerate() {
            assert!(result.is_ok(), "{result:?}");
            let stored = std::fs::read_to_string(directory.path().join(format!("key-{number}"))).unwrap();
            assert_eq!(stored, format!("value-{number}"));
        }
    }
}
