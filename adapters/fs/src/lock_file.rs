//! The lock file of one stripe. It also remembers the highest version that was deleted.

use std::{
    os::fd::{AsFd, OwnedFd},
    sync::Arc,
};

use leasehold_core::Result;
use parking_lot::Mutex;
use rustix::{
    fs::{self, FlockOperation},
    io::Errno,
};

use crate::{
    descriptors::Kept,
    error::from_errno,
    root::read_at,
    version::{FileVersion, mtime_only},
};

/// A lock file, which is opened when it is needed, and stays open if descriptors are spare.
///
/// Programs that remove old temporary files also remove lock files. Then every writer must lock the
/// same new file.
#[derive(Debug, Default)]
pub(crate) struct LockFile(Mutex<Option<(Arc<OwnedFd>, Kept)>>);

/// A lock file that this process has locked. Dropping it unlocks the file.
#[derive(Debug)]
pub(crate) struct LockedFile(Arc<OwnedFd>);

impl LockFile {
    /// Returns the open file. Calls `open` if it is not open yet.
    pub(crate) fn open(&self, open: impl FnOnce() -> Result<OwnedFd>) -> Result<Arc<OwnedFd>> {
        let mut kept = self.0.lock();
        if let Some((file, _)) = &*kept {
            return Ok(file.clone());
        }
        let file = Arc::new(open()?);
        *kept = Kept::try_new().map(|right| (file.clone(), right));
        Ok(file)
    }

    /// Returns the highest modification time of all values that were deleted in the stripe.
    ///
    /// Returns `None` if `file` was removed. Then the next call of [`open`](Self::open) opens a new
    /// one.
    pub(crate) fn max_deleted_mtime(&self, file: &Arc<OwnedFd>) -> Result<Option<u64>> {
        let stat = fs::fstat(file).map_err(from_errno)?;
        if stat.st_nlink == 0 {
            self.0.lock().take_if(|(open, _)| Arc::ptr_eq(open, file));
            return Ok(None);
        }
        let mtime = FileVersion::from_stat(&stat).mtime;
        if stat.st_size == 0 {
            return Ok(Some(mtime));
        }
        let bytes = read_at(file.as_fd(), 0, size_of::<u64>()).map_err(from_errno)?;
        Ok(Some(bytes.try_into().map_or(mtime, |bytes| u64::from_le_bytes(bytes).max(mtime))))
    }
}

impl LockedFile {
    /// Returns the guard of `file`, which this process has just locked.
    pub(crate) fn new(file: Arc<OwnedFd>) -> Self {
        Self(file)
    }

    /// Sets the highest modification time of all deleted values.
    ///
    /// It is the modification time of the lock file, because that can change on a full filesystem.
    /// Only the owner of the file may set it, so other users write eight bytes into the file.
    pub(crate) fn set_max_deleted_mtime(&self, mtime: u64) -> Result<()> {
        match fs::futimens(&self.0, &mtime_only(mtime)) {
            Err(Errno::PERM | Errno::ACCESS) => {}
            result => return result.map_err(from_errno),
        }
        match rustix::io::pwrite(&self.0, &mtime.to_le_bytes(), 0) {
            // A full filesystem must allow deletes. The time matters only if the clock steps back.
            Ok(_) | Err(Errno::NOSPC | Errno::DQUOT) => Ok(()),
            Err(errno) => Err(from_errno(errno)),
        }
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        // Unlocking a file that this process has locked cannot fail.
        let _ = fs::flock(&self.0, FlockOperation::Unlock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_version_in_lock_file_matches_the_sample() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), [0x15, 0xcd, 0x5b, 0x07, 0, 0, 0, 0x40]).unwrap();
        let opened = Arc::new(file.reopen().unwrap().into());
        let mtime = LockFile::default().max_deleted_mtime(&opened).unwrap();
        assert_eq!(mtime, Some(0x4000_0000_075b_cd15));
    }
}
