//! Records: the values in which Leasehold keeps leases, locks and the state of clusters.
//!
//! Other values must not stop the renewal of a lease. So records have their own lock files, their
//! own permits, and a reserve of disk space.
//!
//! The reserve consists of files in `.leasehold/reserve`. If the filesystem is full, a write of a
//! record deletes one of them and tries again. The space of the replaced record then allows to
//! create the file again. Another program may use the free space first, so this can fail.

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_core::{
    ErrorKind, Key, Result,
    safety::{InternalFolder, is_placeholder_content},
};
use leasehold_formats::{Record, log, namespace_of, snapshots::CATALOG};
use rustix::fs::{self, AtFlags, FallocateFlags};

use crate::{
    error::{WriteError, from_errno},
    internal_files::{RESERVE_DIR, open_internal_dir, open_internal_file},
    path::PathEncoding,
    read,
    root::Root,
};

/// The number of reserved files.
///
/// A new lock needs up to six: for a staging directory, two records and the directories of both.
const RESERVED_FILES: u32 = 16;
/// The size of a reserved file. A record needs less, but another program may take a part.
const RESERVED_BYTES: u64 = 16 << 10;
/// The size of the largest value that fits. A larger one would release all files in vain.
const MAX_VALUE_BYTES: u64 = (RESERVED_FILES as u64 - 2) * RESERVED_BYTES;

/// Returns whether `key` is below `_locks/` or `_cluster/`, perhaps in a namespace.
pub(crate) fn is_record(key: &Key) -> bool {
    InternalFolder::is_coordination(key)
}

/// Returns whether a write may use the reserve: a record, or what a tier run needs to free space.
pub(crate) fn may_use_reserve(key: &Key, value: &[u8]) -> bool {
    is_record(key)
        || is_placeholder_content(value)
        || value.len() as u64 <= RESERVED_BYTES && InternalFolder::Leasehold.contains(key)
}

/// Returns whether a write shortens a value, as a prune and a trim do before they free space.
fn shortens(root: &Root, path: &str, value: &[u8]) -> bool {
    let size = value.len() as u64;
    size <= MAX_VALUE_BYTES && read::head(root, path).is_ok_and(|old| old.is_some_and(|old| size <= old.size))
}

/// Returns whether `key` is the session of a process that uses locks.
///
/// Their directory stays if it is empty. Otherwise each short process would create, sync and remove
/// it.
pub(crate) fn is_session(key: &Key) -> bool {
    Record::Session.matches(key)
}

/// Returns whether a write failed because the filesystem is full. Nothing was changed then.
pub(crate) fn is_full<T>(result: &Result<T, WriteError>) -> bool {
    matches!(result, Err(WriteError::Failed(error))
        if error.kind() == ErrorKind::StorageFull && !error.is_indeterminate())
}

/// The disk space that is reserved for records.
#[derive(Debug, Default)]
pub(crate) struct Reserve {
    /// Set while this process has no reason to think that a file is missing.
    is_complete: AtomicBool,
}

impl Reserve {
    /// Runs `write`, which writes `value` to `key`. If the filesystem is full and the write
    /// [may use the reserve](may_use_reserve), this releases reserved space and runs it again.
    pub(crate) fn run<T>(
        &self,
        root: &Root,
        encoding: PathEncoding,
        key: &Key,
        value: &[u8],
        write: impl Fn() -> Result<T, WriteError>,
    ) -> Result<T, WriteError> {
        let mut result = write();
        if is_full(&result) {
            self.is_complete.store(false, Ordering::Relaxed);
        }
        let is_catalog = namespace_of(key, CATALOG).is_some();
        if !may_use_reserve(key, value) && !is_catalog {
            return result;
        }
        // A new snapshot would stay unfinished, and new messages would take the whole reserve.
        if is_full(&result)
            && (is_catalog || log::has_messages(key, value))
            && !shortens(root, encoding.key_path(key).as_str(), value)
        {
            return result;
        }
        for _ in 0..RESERVED_FILES {
            if !is_full(&result) || !self.release(root) {
                break;
            }
            result = write();
        }
        if result.is_ok()
            && let Err(error) = self.refill(root)
        {
            tracing::debug!(%error, "the disk space that is reserved for locks could not be allocated");
        }
        result
    }

    /// Deletes a reserved file. Returns `false` if there is none.
    fn release(&self, root: &Root) -> bool {
        self.is_complete.store(false, Ordering::Relaxed);
        let Ok(directory) = open_internal_dir(root, RESERVE_DIR) else { return false };
        (0..RESERVED_FILES)
            .any(|number| fs::unlinkat(&directory, number.to_string(), AtFlags::empty()).is_ok())
    }

    /// Creates the missing files, as long as there is free space.
    fn refill(&self, root: &Root) -> Result<()> {
        if self.is_complete.load(Ordering::Relaxed) {
            return Ok(());
        }
        let directory = open_internal_dir(root, RESERVE_DIR)?;
        for number in 0..RESERVED_FILES {
            let name = number.to_string();
            let stat = fs::statat(&directory, &name, AtFlags::SYMLINK_NOFOLLOW);
            if !stat.is_ok_and(|stat| stat.st_size as u64 >= RESERVED_BYTES) {
                let file = open_internal_file(&directory, &name)?;
                fs::fallocate(&file, FallocateFlags::empty(), 0, RESERVED_BYTES).map_err(from_errno)?;
            }
        }
        self.is_complete.store(true, Ordering::Relaxed);
        Ok(())
    }
}
