//! Deletes: unlink a value's file under its lock, and sync its directory.

use leasehold_core::{Key, Precondition, Result};
use rustix::fs::{self, AtFlags};

use crate::{
    dir_sync::PendingDirSync,
    error::{WriteError, from_publish_errno},
    locks::LockWait,
    parent_dir::ParentDir,
    records::is_session,
    store::Inner,
    version::{FileVersion, check_precondition},
};

impl Inner {
    /// Deletes the value of `key` if `precondition` holds. Succeeds if there is no value.
    pub(crate) fn delete(
        &self,
        key: &Key,
        precondition: &Precondition,
        wait: &LockWait,
    ) -> Result<(), WriteError> {
        let pending = self.unlink(key, precondition, wait)?;
        Ok(self.sync_parent(pending)?)
    }

    /// Deletes the value without syncing its directory.
    pub(crate) fn unlink(
        &self,
        key: &Key,
        precondition: &Precondition,
        wait: &LockWait,
    ) -> Result<PendingDirSync, WriteError> {
        let path = self.layout.path_encoding.key_path(key);
        let guard = self.locks.lock(key, wait)?;
        let Some(directory) = ParentDir::open(&self.root, &path)? else {
            precondition.check(None)?;
            drop(guard);
            return Ok(self.dir_syncer.pending_for_missing(path.parent())?);
        };
        let stat = directory.stat_value(&self.root, path.file_name())?;
        let current = stat.as_ref().map(FileVersion::from_stat);
        check_precondition(precondition, current)?;
        let obsolete = stat.and_then(|stat| directory.open_obsolete(&self.root, path.file_name(), &stat));
        if let Some(current) = current {
            guard.record_delete(current.mtime)?;
            fs::unlinkat(directory.fd(&self.root), path.file_name(), AtFlags::empty())
                .map_err(from_publish_errno)?;
        }
        // The directory is synced even if there was no value. Another process may have deleted it a
        // moment ago and not have synced the directory yet.
        let may_be_empty = current.is_some() && !is_session(key);
        Ok(PendingDirSync { directory, path: path.parent().to_owned(), may_be_empty, obsolete })
    }
}
