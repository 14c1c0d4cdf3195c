//! Frees the files of replaced and deleted values after the write was acknowledged.
//!
//! The filesystem frees such a file when it is closed. If it discards the blocks at once, that
//! takes as long as a sync.

use std::os::fd::OwnedFd;

use parking_lot::Mutex;
use rustix::fs;

/// The size of the largest file that is freed later.
const MAX_FILE_BYTES: i64 = 1 << 20;
/// The free space below which a file is freed at once, because the next write may need its blocks.
const MIN_FREE_BYTES: u64 = 256 << 20;

/// Open files without a name, whose removal is durable.
#[derive(Debug, Default)]
pub(crate) struct ObsoleteFiles(Mutex<Vec<OwnedFd>>);

impl ObsoleteFiles {
    /// Keeps `file` until the next call of [`take`](Self::take), or closes it if its space may be
    /// needed.
    pub(crate) fn add(&self, file: OwnedFd) {
        let is_small = fs::fstat(&file).is_ok_and(|stat| stat.st_size <= MAX_FILE_BYTES);
        let free_bytes = || fs::fstatvfs(&file).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize));
        if is_small && free_bytes() >= MIN_FREE_BYTES {
            self.0.lock().push(file);
        }
    }

    /// Returns the files that were kept. Dropping them frees their space.
    pub(crate) fn take(&self) -> Vec<OwnedFd> {
        std::mem::take(&mut self.0.lock())
    }
}

#[cfg(test)]
mod tests {
    use std::{fs::File, path::Path};

    use leasehold_core::Store;
    use leasehold_testkit::Mounted;

    use super::*;
    use crate::Fs;

    fn is_kept(directory: &Path, bytes: i64) -> bool {
        let file = File::create(directory.join("value")).unwrap();
        file.set_len(bytes as u64).unwrap();
        let files = ObsoleteFiles::default();
        files.add(file.into());
        !files.take().is_empty()
    }

    #[test]
    fn file_is_freed_at_once_if_its_space_may_be_needed() {
        let Some(large) = Mounted::new("tmpfs", "size=1g") else { return };
        assert!(is_kept(large.path(), MAX_FILE_BYTES));
        assert!(!is_kept(large.path(), MAX_FILE_BYTES + 1));
        let Some(small) = Mounted::new("tmpfs", "size=16m") else { return };
        assert!(!is_kept(small.path(), 1));
    }

    #[tokio::test]
    async fn no_write_leaves_its_obsolete_file_to_a_later_one() {
        let directory = tempfile::tempdir().unwrap();
        let fs = Fs::open(directory.path()).create(true).await.unwrap();
        let store = Store::new(fs.clone());
        store.put("a", "1").await.unwrap();
        store.put("a", "2").await.unwrap();
        store.increment("a", 1).await.unwrap();
        store.delete("a").await.unwrap();
        assert!(fs.0.obsolete_files.take().is_empty());
    }
}
