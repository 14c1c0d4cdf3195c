//! The store's root directory. Every path is resolved below it, and no symbolic link is followed.

use std::{
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use leasehold_core::{Error, ErrorKind, Result, is_memory_filesystem};
use rustix::{
    fs::{self, AtFlags, CWD, Mode, OFlags},
    io::Errno,
};

use crate::{
    attributes,
    error::{from_errno, store_removed},
    open_flags::{OPEN_DIR, open_subdir},
    permissions::{self, Permissions},
    system,
};

pub(crate) use crate::system::OPEN_FOR_STAT;

/// The number of attempts while other processes remove the directory or change the value.
pub(crate) const MAX_ATTEMPTS: usize = 1000;

/// Returns the error of an operation that failed [`MAX_ATTEMPTS`] times.
pub(crate) fn attempts_exhausted() -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "other writers changed or removed its directory too often during the write; try again",
    )
}

/// An open root directory.
#[derive(Debug)]
pub(crate) struct Root {
    directory: OwnedFd,
    /// The inode of the directory. A copy that consists of hard links has another one.
    pub(crate) inode: u64,
    /// Set if the filesystem is in memory, so that no read or write waits for a device.
    pub(crate) in_memory: bool,
    /// Set if the filesystem can store a value's attributes.
    pub(crate) supports_attributes: bool,
    /// Becomes `false` when the kernel turns out not to have `openat2`.
    has_openat2: AtomicBool,
    /// Becomes `false` when the filesystem turns out not to support `RWF_NOWAIT`.
    has_nowait: AtomicBool,
    /// Set when the root's own directory entry is durable.
    entry_synced: AtomicBool,
}

/// Waits until a file or a directory survives a power loss.
pub(crate) fn sync(file: impl AsFd) -> Result<(), Errno> {
    // There, `fsync` leaves the data in the cache of the device.
    #[cfg(target_vendor = "apple")]
    match fs::fcntl_fullfsync(&file) {
        Err(Errno::NOTSUP | Errno::NOTTY | Errno::INVAL) => {}
        result => return result,
    }
    fs::fsync(file)
}

impl Root {
    /// Opens the directory at `path`. Creates it first if `create` is set and its parent exists.
    pub(crate) fn open(path: &Path, create: bool) -> Result<Self> {
        let open = || fs::openat(CWD, path, OPEN_DIR, Mode::empty());
        let mut directory = open();
        let existed = directory.is_ok();
        if create && matches!(directory, Err(Errno::NOENT)) {
            match fs::mkdirat(CWD, path, permissions::mode_of_new_root(path)) {
                // If the directory is still missing, the error below names its parent.
                Ok(()) | Err(Errno::EXIST | Errno::ACCESS) => {}
                Err(Errno::NOENT) => {
                    return Err(Error::invalid_input(
                        "its parent directory does not exist; create that first",
                    ));
                }
                Err(errno) => return Err(from_errno(errno)),
            }
            directory = open();
        }
        let directory = directory.map_err(|errno| match errno {
            Errno::NOENT if create => {
                let message = "there is no such directory, and it cannot be created; check the mode of its \
                               parent, and the symbolic links in its path";
                Error::new(ErrorKind::PermissionDenied, message)
            }
            Errno::NOENT => {
                let message = "there is no such directory; check the path, or create a store";
                Error::new(ErrorKind::StoreNotFound, message)
            }
            Errno::NOTDIR => Error::invalid_input("the path is a file; a store needs a directory"),
            errno => from_errno(errno),
        })?;
        permissions::check_owner(directory.as_fd())?;
        if create && existed {
            permissions::make_private_if_empty(directory.as_fd());
        }
        let in_memory = is_memory_filesystem(directory.as_fd());
        Ok(Self {
            supports_attributes: attributes::are_supported(directory.as_fd()),
            inode: fs::fstat(&directory).map_err(from_errno)?.st_ino,
            directory,
            in_memory,
            has_openat2: true.into(),
            has_nowait: (!in_memory).into(),
            entry_synced: false.into(),
        })
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.directory.as_fd()
    }

    /// Opens `path`, which is relative to the root.
    pub(crate) fn open_beneath(&self, path: &str, flags: OFlags) -> Result<OwnedFd, Errno> {
        if self.has_openat2.load(Ordering::Relaxed) {
            match system::open_beneath(self.fd(), path, flags, false) {
                // Seccomp filters that are older than `openat2` return EPERM.
                Err(Errno::NOSYS | Errno::PERM) => self.has_openat2.store(false, Ordering::Relaxed),
                // The kernel returns this when a rename elsewhere in the tree interfered.
                Err(Errno::AGAIN) => {}
                result => return result,
            }
        }
        self.open_by_component(path, flags)
    }

    /// Returns the metadata of the file at `path`, which is relative to the root.
    pub(crate) fn stat_beneath(&self, path: &str) -> Result<fs::Stat, Errno> {
        self.open_beneath(path, OPEN_FOR_STAT).and_then(fs::fstat)
    }

    /// Opens one path component after the other, for kernels without `openat2`.
    fn open_by_component(&self, path: &str, flags: OFlags) -> Result<OwnedFd, Errno> {
        let (directories, file) = path.rsplit_once('/').unwrap_or(("", path));
        let mut directory: Option<OwnedFd> = None;
        for name in directories.split('/').filter(|name| !name.is_empty()) {
            let next = fs::openat(
                directory.as_ref().map_or(self.fd(), AsFd::as_fd),
                name,
                OPEN_DIR | OFlags::NOFOLLOW,
                Mode::empty(),
            )?;
            directory = Some(next);
        }
        let directory = directory.as_ref().map_or(self.fd(), AsFd::as_fd);
        fs::openat(directory, file, flags | OFlags::NOFOLLOW, Mode::empty())
    }

    /// Opens `path` without waiting for the device.
    ///
    /// Returns `None` if the kernel has a part of the path not in memory.
    pub(crate) fn open_cached(&self, path: &str, flags: OFlags) -> Option<Result<OwnedFd, Errno>> {
        if !self.has_openat2.load(Ordering::Relaxed) {
            return None;
        }
        match system::open_beneath(self.fd(), path, flags, true) {
            Err(Errno::AGAIN | Errno::NOSYS | Errno::PERM | Errno::INVAL) => None,
            result => Some(result),
        }
    }

    /// Reads `size` bytes at `offset` without waiting for the device.
    ///
    /// Returns `None` if a part of them is not in memory.
    pub(crate) fn read_cached(&self, file: BorrowedFd<'_>, offset: u64, size: usize) -> Option<Vec<u8>> {
        if self.in_memory {
            return read_at(file, offset, size).ok().filter(|bytes| bytes.len() == size);
        }
        if !self.has_nowait.load(Ordering::Relaxed) {
            return None;
        }
        let mut bytes = vec![0; size];
        match system::read_cached(file, &mut bytes, offset) {
            Ok(read) if read == size => Some(bytes),
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                self.has_nowait.store(false, Ordering::Relaxed);
                None
            }
            _ => None,
        }
    }

    /// Makes the root's own directory entry durable, because this or another process may just have
    /// created it.
    ///
    /// Only the first successful call does something.
    pub(crate) fn sync_entry(&self) -> Result<(), Errno> {
        if self.entry_synced.load(Ordering::Relaxed) {
            return Ok(());
        }
        match fs::openat(self.fd(), "..", OPEN_DIR, Mode::empty()).and_then(sync) {
            // A process without access to the parent directory did not create the root in it.
            Ok(()) | Err(Errno::ACCESS | Errno::PERM | Errno::ROFS | Errno::INVAL) => {}
            Err(errno) => return Err(errno),
        }
        self.entry_synced.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Returns an error if the root was removed. Called when a path is missing, to find out why.
    pub(crate) fn check_exists(&self) -> Result<()> {
        match fs::fstat(self.fd()) {
            Ok(stat) if stat.st_nlink == 0 => Err(store_removed()),
            Ok(_) => Ok(()),
            Err(errno) => Err(from_errno(errno)),
        }
    }

    /// Opens the directory at `path`. Creates it and its parents if they are missing.
    pub(crate) fn create_dir_all(&self, path: &str) -> Result<OwnedFd> {
        for _ in 0..MAX_ATTEMPTS {
            match self.try_create_dir_all(path) {
                // Another process removed one of the directories while it was still empty.
                Err(Errno::NOENT) => self.check_exists()?,
                result => return result.map_err(from_errno),
            }
        }
        Err(attempts_exhausted())
    }

    fn try_create_dir_all(&self, path: &str) -> Result<OwnedFd, Errno> {
        let mut directory =
            self.directory.try_clone().map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))?;
        for name in path.split('/').filter(|name| !name.is_empty()) {
            directory = match open_subdir(&directory, name) {
                Err(Errno::NOENT) => Permissions::of(&directory)?.create_dir(&directory, name)?,
                result => result?,
            };
        }
        Ok(directory)
    }

    /// Removes the directory at `path` if it is empty, then its parents as long as they are empty.
    pub(crate) fn remove_empty_dirs(&self, mut path: &str) {
        while !path.is_empty() {
            let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
            let removed = if parent.is_empty() {
                fs::unlinkat(self.fd(), name, AtFlags::REMOVEDIR)
            } else {
                self.open_beneath(parent, OPEN_DIR)
                    .and_then(|directory| fs::unlinkat(directory, name, AtFlags::REMOVEDIR))
            };
            if removed.is_err() {
                return;
            }
            path = parent;
        }
    }
}

/// Reads up to `size` bytes at `offset`. Returns fewer only at the end of the file.
pub(crate) fn read_at(file: BorrowedFd<'_>, offset: u64, size: usize) -> Result<Vec<u8>, Errno> {
    read_into(Vec::new(), file, offset, size)
}

/// Reads like [`read_at`], into the memory of `bytes`.
pub(crate) fn read_into(
    mut bytes: Vec<u8>,
    file: BorrowedFd<'_>,
    offset: u64,
    size: usize,
) -> Result<Vec<u8>, Errno> {
    bytes.clear();
    bytes.reserve_exact(size);
    while bytes.len() < size {
        let position = offset + bytes.len() as u64;
        match rustix::io::pread(file, rustix::buffer::spare_capacity(&mut bytes), position) {
            Ok(0) => break,
            Ok(_) | Err(Errno::INTR) => {}
            Err(errno) => return Err(errno),
        }
    }
    bytes.truncate(size);
    Ok(bytes)
}

/// Returns an error if `stat` is not that of a regular file.
pub(crate) fn check_is_file(stat: &fs::Stat) -> Result<()> {
    match fs::FileType::from_raw_mode(stat.st_mode) {
        fs::FileType::RegularFile => Ok(()),
        fs::FileType::Directory => Err(from_errno(Errno::ISDIR)),
        fs::FileType::Symlink => Err(from_errno(Errno::LOOP)),
        _ => Err(Error::new(
            ErrorKind::Corrupt,
            "found a device or a pipe where a value should be; move it away",
        )),
    }
}
