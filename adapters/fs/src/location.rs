//! Detects that the path of an open store leads to another directory.
//!
//! This happens after `mv data old && mv restored data`, or after a symbolic link was changed. New
//! processes then use the other directory, so two processes could hold the same lock.

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use leasehold_core::{Result, store_url};
use rustix::fs;

use crate::{
    error::{from_errno, store_removed},
    root::Root,
};

/// The time between two checks, in milliseconds. A check costs about half as much as a read.
const CHECK_INTERVAL_MS: u64 = 100;

/// The path at which a store was opened.
#[derive(Debug)]
pub(crate) struct Location {
    pub(crate) path: PathBuf,
    /// The monotonic time of the next check, in milliseconds.
    next_check: AtomicU64,
}

impl Location {
    pub(crate) fn new(path: &Path) -> Self {
        // A relative path has another meaning in another process, or after `chdir`.
        Self { path: store_url::absolute(path), next_check: AtomicU64::new(0) }
    }

    /// Returns an error if a check is due, and the path leads to another directory than `root`.
    ///
    /// It can run on the caller's thread: the kernel keeps the path of an open directory in memory.
    pub(crate) fn check(&self, root: &Root, now: Duration) -> Result<()> {
        let now = now.as_millis() as u64;
        if now < self.next_check.load(Ordering::Relaxed) {
            return Ok(());
        }
        let open = fs::fstat(root.fd()).map_err(from_errno)?;
        // An error proves nothing: the process may have called `chroot` or changed its user.
        if fs::stat(&self.path).is_ok_and(|found| (found.st_dev, found.st_ino) != (open.st_dev, open.st_ino))
        {
            return Err(store_removed());
        }
        self.next_check.store(now.saturating_add(CHECK_INTERVAL_MS), Ordering::Relaxed);
        Ok(())
    }
}
