//! Staging: a value is written completely to a temporary file before a rename publishes it.
//!
//! Every open store has its own directory below `.leasehold/stage`. Beside it is a lock file, which
//! the store keeps locked. When a process ends, the kernel releases the lock, and another store
//! reuses or [removes](cleanup) the directory.

mod cleanup;

#[cfg(target_os = "linux")]
use std::{num::NonZeroU64, os::fd::BorrowedFd};
use std::{
    os::fd::{AsFd, OwnedFd},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use leasehold_core::{Attributes, Capability, Environment, Error, ErrorKind, Result};
use rustix::{
    fs::{self, AtFlags, FlockOperation, OFlags},
    io::Errno,
};

pub(crate) use self::cleanup::has_running_writer;
use self::cleanup::{clear, lock_name, remove, remove_abandoned};
use crate::{
    attributes,
    error::{from_errno, store_removed},
    internal_files::{STAGE_DIR, open_internal_dir, open_internal_file},
    open_flags::open_subdir,
    permissions::Permissions,
    root::{Root, sync},
    version::{FileVersion, mtime_only},
};

/// The maximum number of names that are tried for a new staging directory.
///
/// A name is lost only if another process cleans up at the same moment and takes the new lock file
/// for an old one.
const MAX_NAMES: usize = 100;

/// The maximum number of staging directories that stay for later processes.
///
/// To create and remove a directory takes as long as a durable write.
const MAX_REUSABLE: usize = 8;

/// The staging directory of one open store. Dropping it removes the directory, unless it is
/// reusable.
#[derive(Debug)]
pub(crate) struct StagingDir {
    /// The directory that contains all staging directories and their lock files.
    parent: OwnedFd,
    name: String,
    directory: OwnedFd,
    /// Locked as long as this value exists.
    _lock: OwnedFd,
    is_reusable: bool,
    next_file: AtomicU64,
    /// The permissions of the store's root, for the values.
    permissions: Permissions,
}

impl StagingDir {
    /// Creates a staging directory for one use, and removes those of ended processes.
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported) if the filesystem cannot store a version.
    pub(crate) fn create(root: &Root, environment: &Environment) -> Result<Arc<Self>> {
        Self::open(root, environment, false)
    }

    /// Works like [`create`](Self::create), but prefers the directory of an ended process, and
    /// leaves its own for a later one.
    pub(crate) fn reuse_or_create(root: &Root, environment: &Environment) -> Result<Arc<Self>> {
        Self::open(root, environment, true)
    }

    fn open(root: &Root, environment: &Environment, reuses: bool) -> Result<Arc<Self>> {
        let parent = open_internal_dir(root, STAGE_DIR)?;
        let permissions = Permissions::of(root.fd()).map_err(from_errno)?;
        let mut reused = None;
        let others = remove_abandoned(&parent, environment, |name, lock| {
            if reuses
                && reused.is_none()
                && let Some(directory) = prepare_reuse(&parent, name, &lock, permissions)
            {
                reused = Some((name.to_owned(), lock, directory));
                return None;
            }
            Some(lock)
        });
        let (name, lock, directory) = match reused {
            Some(reused) => reused,
            None => {
                let (name, lock) = create_lock(&parent, environment)?;
                let directory =
                    permissions.only_for_writers().create_dir(&parent, &name).map_err(from_errno)?;
                (name, lock, directory)
            }
        };
        let next_file = AtomicU64::new(0);
        let mut opened =
            Self { parent, name, directory, _lock: lock, is_reusable: false, next_file, permissions };
        opened.check_mtime_precision()?;
        opened.is_reusable = reuses && others < MAX_REUSABLE;
        Ok(Arc::new(opened))
    }

    /// Returns whether another program removed the directory.
    pub(crate) fn is_removed(&self) -> bool {
        fs::fstat(&self.directory).is_ok_and(|stat| stat.st_nlink == 0)
    }

    /// Returns whether the filesystem takes different names for the same one: with capital letters,
    /// or with another Unicode normalisation.
    pub(crate) fn folds_names(&self) -> Result<bool> {
        let exists =
            |directory: &OwnedFd, name: &str| fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW).is_ok();
        if exists(&self.parent, &lock_name(&self.name).to_ascii_uppercase()) {
            return Ok(true);
        }
        let (composed, decomposed) = ("\u{e9}", "e\u{301}");
        // If the filesystem refuses the name, there are no such values.
        let Ok(_file) = open_internal_file(&self.directory, composed) else { return Ok(false) };
        let is_equal = exists(&self.directory, decomposed);
        fs::unlinkat(&self.directory, composed, AtFlags::empty()).map_err(from_errno)?;
        Ok(is_equal)
    }

    /// Returns an error if the filesystem rounds modification times, because versions need every
    /// nanosecond.
    fn check_mtime_precision(&self) -> Result<()> {
        const ODD_MTIME: u64 = 1_700_000_000_123_456_789;
        fs::futimens(&self.directory, &mtime_only(ODD_MTIME)).map_err(from_errno)?;
        if FileVersion::from_stat(&fs::fstat(&self.directory).map_err(from_errno)?).mtime == ODD_MTIME {
            return Ok(());
        }
        Err(Error::unsupported(Capability::UniqueVersions).with_source(
            "this filesystem keeps modification times coarser than a nanosecond, which versions need",
        ))
    }
}

impl Drop for StagingDir {
    fn drop(&mut self) {
        if !self.is_reusable {
            remove(&self.parent, &self.name);
        }
    }
}

/// A temporary file for a value. Dropping it removes the file, unless it was published.
#[derive(Debug)]
pub(crate) struct StagedFile {
    staging_dir: Arc<StagingDir>,
    name: String,
    file: OwnedFd,
    size: u64,
    renamed: bool,
}

impl StagedFile {
    /// Creates an empty file with `attributes`.
    pub(crate) fn create(staging_dir: &Arc<StagingDir>, attributes: &Attributes) -> Result<Self> {
        let name = staging_dir.next_file.fetch_add(1, Ordering::Relaxed).to_string();
        let file = staging_dir
            .permissions
            .create_file(&staging_dir.directory, &name, OFlags::WRONLY, attributes::mode(attributes))
            .map_err(|errno| match errno {
                Errno::NOENT => store_removed(),
                errno => from_errno(errno),
            })?;
        let staged = Self { staging_dir: staging_dir.clone(), name, file, size: 0, renamed: false };
        attributes::write(staged.file.as_fd(), attributes)?;
        Ok(staged)
    }

    /// Appends `bytes` to the file. After an error, the file is empty and must be dropped.
    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            match rustix::io::write(&self.file, bytes) {
                Ok(written) => {
                    bytes = &bytes[written..];
                    self.size += written as u64;
                }
                Err(Errno::INTR) => {}
                Err(errno) => {
                    // Removing the file frees no space while a starting child process has it open.
                    let _ = fs::ftruncate(&self.file, 0);
                    return Err(from_errno(errno));
                }
            }
        }
        Ok(())
    }

    /// Returns how many bytes were written.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Sets the modification time, in nanoseconds since 1970. Returns the version that the file has
    /// now.
    pub(crate) fn set_mtime(&self, mtime: u64) -> Result<FileVersion> {
        fs::futimens(&self.file, &mtime_only(mtime)).map_err(from_errno)?;
        fs::fstat(&self.file).map(|stat| FileVersion::from_stat(&stat)).map_err(from_errno)
    }

    #[cfg(target_os = "linux")]
    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }

    /// Asks the kernel to start writing the first page of the file, and does not wait for it.
    #[cfg(target_os = "linux")]
    pub(crate) fn start_writeback(&self) {
        // For `DONTNEED` Linux starts to write the dirty pages of the range. It drops only pages
        // that are completely in the range, so a range of one byte keeps them all in memory.
        let _ = fs::fadvise(&self.file, 0, NonZeroU64::new(1), fs::Advice::DontNeed);
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn start_writeback(&self) {}

    /// Waits until the content, the attributes and the version survive a power loss.
    pub(crate) fn sync(&self) -> Result<()> {
        sync(&self.file).map_err(from_errno)
    }

    /// Moves the file to `name` in `directory` and replaces the file that has this name.
    pub(crate) fn persist(&mut self, directory: impl AsFd, name: &str) -> Result<(), Errno> {
        fs::renameat(&self.staging_dir.directory, self.name.as_str(), directory, name)?;
        self.renamed = true;
        Ok(())
    }

    /// Moves the file to `name` in `directory`. Returns [`Errno::EXIST`] if a file has this name.
    ///
    /// The filesystem checks this atomically, so no lock is needed.
    pub(crate) fn persist_noclobber(&mut self, directory: impl AsFd, name: &str) -> Result<(), Errno> {
        #[cfg(any(target_os = "linux", target_vendor = "apple"))]
        {
            let directory = directory.as_fd();
            match fs::renameat_with(
                &self.staging_dir.directory,
                self.name.as_str(),
                directory,
                name,
                fs::RenameFlags::NOREPLACE,
            ) {
                // Not every filesystem supports this flag. A hard link never replaces a file
                // either.
                Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {}
                Ok(()) => {
                    self.renamed = true;
                    return Ok(());
                }
                Err(errno) => return Err(errno),
            }
        }
        // Dropping `self` removes the other name of the file.
        fs::linkat(&self.staging_dir.directory, self.name.as_str(), directory, name, AtFlags::empty())
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        if !self.renamed {
            let _ = fs::unlinkat(&self.staging_dir.directory, self.name.as_str(), AtFlags::empty());
        }
    }
}

/// Opens and empties the staging directory `name` of an ended process. The caller has locked `lock`.
///
/// Returns `None` if it differs from a new one.
fn prepare_reuse(parent: &OwnedFd, name: &str, lock: &OwnedFd, permissions: Permissions) -> Option<OwnedFd> {
    // Before it was locked, another process may have removed it.
    fs::fstat(lock).ok().filter(|stat| stat.st_nlink > 0)?;
    let directory = open_subdir(parent, name).ok()?;
    let stat = fs::fstat(&directory).ok()?;
    (permissions.only_for_writers().matches(&stat) && clear(&directory)).then_some(directory)
}

/// Creates and locks the lock file of a new staging directory. Returns the directory's name and the
/// file.
fn create_lock(parent: &OwnedFd, environment: &Environment) -> Result<(String, OwnedFd)> {
    for _ in 0..MAX_NAMES {
        let name = environment.random_id();
        let lock = open_internal_file(parent, &lock_name(&name))?;
        match fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            // Before it was locked, another process may have removed it as abandoned.
            Ok(()) if fs::fstat(&lock).map_err(from_errno)?.st_nlink > 0 => return Ok((name, lock)),
            Ok(()) | Err(Errno::WOULDBLOCK | Errno::INTR) => {}
            Err(errno) => return Err(from_errno(errno)),
        }
    }
    Err(Error::new(
        ErrorKind::Unavailable,
        "no staging directory could be created, because other processes removed it each time; try again",
    ))
}

#[cfg(test)]
mod tests {
    use leasehold_testkit::Mounted;

    use super::*;

    #[test]
    fn failed_write_frees_space_while_the_file_is_open_elsewhere() {
        let Some(mounted) = Mounted::new("tmpfs", "size=1m") else { return };
        let root = Root::open(mounted.path(), false).unwrap();
        let staging_dir = StagingDir::create(&root, &Environment::default()).unwrap();
        let stage = || StagedFile::create(&staging_dir, &Attributes::new()).unwrap();
        let mut staged = stage();
        let _inherited_by_a_child = staged.file.try_clone().unwrap();
        assert_eq!(staged.write(&vec![7; 2 << 20]).unwrap_err().kind(), ErrorKind::StorageFull);
        drop(staged);
        stage().write(b"small").unwrap();
    }
}
