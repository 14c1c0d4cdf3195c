//! Sync marks: the evidence for later processes that the path to a directory is durable.
//!
//! A process sets the mark, an extended attribute of the directory, after it has synced all
//! directories above it. The mark itself is not synced, because a lost one only costs these syncs
//! again. It contains the identity of the directory, so a clone has no valid mark. It also contains
//! the last change of the root's parent, so a store that was moved has none either.

use std::os::fd::BorrowedFd;

use rustix::fs::{self, Mode};

use crate::{open_flags::OPEN_DIR, root::Root, system, xattr};

const NAME: &str = "user.leasehold.synced";

/// The size of a mark. It fits into an inode of ext4, and so needs no block.
const PLACEHOLDER_BYTES: usize = 32;

/// Reads and writes the marks of one store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SyncMarks {
    /// The inode of the root's parent, and the time of its last change in nanoseconds.
    parent: (u64, u64),
}

impl SyncMarks {
    /// Reads the state of the root's parent. Call it before that directory is synced.
    ///
    /// Returns `None` if the filesystem cannot store marks, or if this process cannot sync the
    /// parent.
    pub(crate) fn of(root: &Root) -> Option<Self> {
        if !system::SUPPORTS_SYNC_MARKS || !root.supports_attributes {
            return None;
        }
        let stat = fs::openat(root.fd(), "..", OPEN_DIR, Mode::empty()).and_then(fs::fstat).ok()?;
        let changed =
            (stat.st_ctime as u64).wrapping_mul(1_000_000_000).wrapping_add(stat.st_ctime_nsec as u64);
        Some(Self { parent: (stat.st_ino, changed) })
    }

    /// Returns whether `directory`, whose identity is `id`, has a valid mark.
    pub(crate) fn is_set(self, directory: BorrowedFd<'_>, id: (u64, u64)) -> bool {
        xattr::get(directory, NAME, PLACEHOLDER_BYTES).is_ok_and(|mark| mark == self.mark(id))
    }

    /// Marks `directory`, whose identity is `id`.
    pub(crate) fn set(self, directory: BorrowedFd<'_>, id: (u64, u64)) {
        // Without the mark, the next process syncs again.
        let _ = xattr::set(directory, NAME, &self.mark(id));
    }

    fn mark(self, id: (u64, u64)) -> Vec<u8> {
        [id.0, id.1, self.parent.0, self.parent.1].map(u64::to_le_bytes).concat()
    }
}
