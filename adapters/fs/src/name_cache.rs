//! Keeps the names of large directories in memory between lists.
//!
//! A client that reads a long list in pages starts a new list for each page. Without the cache,
//! each page would read the whole directory again.

use std::{
    os::fd::OwnedFd,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use leasehold_core::{Clock, Result};
use parking_lot::Mutex;
use rustix::fs;

use crate::{dir_names::DirNames, error::from_errno, path::PathEncoding, root::Root, version::FileVersion};

/// Smaller directories are read again, which is fast.
const MIN_NAMES: usize = 2_000;

/// The size of all cached names in memory, in bytes.
const MAX_BYTES: usize = 64 << 20;

/// The time after a change of a directory in which its names are not cached.
///
/// Some filesystems store modification times in steps of two seconds. Another change in the same
/// step would leave the time as it is.
const MIN_AGE: Duration = Duration::from_secs(3);

/// The maximum number of times a directory is read while its names change.
const MAX_PASSES: usize = 3;

/// The names of the directories that were listed last, the latest at the end.
#[derive(Debug, Default)]
pub(crate) struct NameCache(Mutex<Vec<CachedDir>>);

#[derive(Debug)]
struct CachedDir {
    state: DirState,
    names: Arc<DirNames>,
}

/// The identity of a directory, and the time at which a name was last added or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DirState {
    device: u64,
    version: FileVersion,
}

impl DirState {
    #[allow(clippy::unnecessary_cast, reason = "the device is signed on some systems")]
    fn read(directory: &OwnedFd) -> Result<Self> {
        let stat = fs::fstat(directory).map_err(from_errno)?;
        Ok(Self { device: stat.st_dev as u64, version: FileVersion::from_stat(&stat) })
    }

    /// Returns whether every later change will change the time.
    fn is_settled(&self, clock: &dyn Clock) -> bool {
        let changed_at = UNIX_EPOCH + Duration::from_nanos(self.version.mtime);
        clock.wall().duration_since(changed_at).is_ok_and(|age| age >= MIN_AGE)
    }
}

impl NameCache {
    /// Returns the names in `directory`, from the cache if they have not changed.
    pub(crate) fn read(
        &self,
        root: &Root,
        encoding: PathEncoding,
        directory: &OwnedFd,
        clock: &dyn Clock,
    ) -> Result<Arc<DirNames>> {
        let mut before = DirState::read(directory)?;
        if let Some(names) = self.get(before) {
            return Ok(names);
        }
        let is_settled = before.is_settled(clock);
        for pass in 1.. {
            let names = Arc::new(DirNames::read(encoding, directory)?);
            let after = DirState::read(directory)?;
            if before == after && is_settled {
                self.insert(before, &names);
            }
            // On an in-memory filesystem, replacing a file can move its name to a position that was
            // already read. So the directory is read again if it has changed.
            if before == after || !root.in_memory || pass == MAX_PASSES {
                return Ok(names);
            }
            fs::seek(directory, fs::SeekFrom::Start(0)).map_err(from_errno)?;
            before = after;
        }
        unreachable!("the last pass returns")
    }

    fn get(&self, state: DirState) -> Option<Arc<DirNames>> {
        let mut cached = self.0.lock();
        let index = cached.iter().position(|directory| directory.state == state)?;
        cached[index..].rotate_left(1);
        cached.last().map(|directory| directory.names.clone())
    }

    fn insert(&self, state: DirState, names: &Arc<DirNames>) {
        // A change in the directory of a long segment does not change the time of `state`.
        if names.len() < MIN_NAMES || names.has_long_segments {
            return;
        }
        let is_same =
            |other: &DirState| (other.device, other.version.inode) == (state.device, state.version.inode);
        let mut cached = self.0.lock();
        cached.retain(|directory| !is_same(&directory.state));
        cached.push(CachedDir { state, names: names.clone() });
        let mut bytes: usize = cached.iter().map(|directory| directory.names.bytes()).sum();
        while bytes > MAX_BYTES {
            bytes -= cached.remove(0).names.bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::SystemClock;

    use super::*;
    use crate::{open_flags::OPEN_DIR, store::Fs};

    #[tokio::test]
    async fn names_are_read_again_only_after_a_change() {
        let directory = tempfile::tempdir().unwrap();
        let store = Fs::open(directory.path()).create(true).await.unwrap();
        let create = |number: usize| std::fs::write(directory.path().join(format!("f{number}")), "").unwrap();
        (0..MIN_NAMES).for_each(create);
        let (cache, root) = (NameCache::default(), &store.0.root);
        let read = || {
            let directory = fs::openat(root.fd(), ".", OPEN_DIR, fs::Mode::empty()).unwrap();
            cache.read(root, PathEncoding::Plain, &directory, &SystemClock).unwrap()
        };
        // A directory that has just changed is not cached.
        assert!(!Arc::ptr_eq(&read(), &read()));

        let an_hour_ago =
            std::fs::FileTimes::new().set_modified(SystemClock.wall() - Duration::from_secs(3600));
        std::fs::File::open(directory.path()).unwrap().set_times(an_hour_ago).unwrap();
        let first = read();
        assert!(Arc::ptr_eq(&first, &read()));
        create(MIN_NAMES);
        assert_eq!(read().len(), first.len() + 1);
    }
}
