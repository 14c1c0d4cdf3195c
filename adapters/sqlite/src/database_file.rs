//! The file of a database: creates it, and checks its owner and its filesystem.
//!
//! Nothing here opens an existing database file. If a process closes any descriptor of a file, the
//! kernel releases all its POSIX locks on the file, and SQLite would lose them.

use std::{
    fs::{self, File, Metadata, OpenOptions},
    io::{self, ErrorKind::NotFound},
    os::{
        fd::AsFd,
        unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown},
    },
    path::{Path, PathBuf},
    time::SystemTime,
};

use leasehold_core::{Error, ErrorKind, Result, check_local_filesystem, is_memory_filesystem};
use parking_lot::Mutex;
use rustix::{fs::Access, process::geteuid};

/// Locked while a file is created and closed again, and while a thread looks for it.
///
/// Otherwise SQLite could lock the new file in another thread before it is closed.
static CREATION: Mutex<()> = Mutex::new(());

/// The magic number of the filesystem `fakeowner`.
#[cfg(target_os = "linux")]
const DOCKER_DESKTOP_MOUNT: u32 = 0x6a65_6a63;

const STICKY: u32 = 0o1000;
const SETGID: u32 = 0o2000;

/// The file of an open database.
#[derive(Debug)]
pub(crate) struct DatabaseFile {
    /// The path without symbolic links.
    pub(crate) path: PathBuf,
    /// The device and the inode.
    id: (u64, u64),
    /// The birth time, if the filesystem reports it.
    pub(crate) born: Option<SystemTime>,
    /// Set if the filesystem is in memory, so that no write survives a power failure.
    pub(crate) in_memory: bool,
    /// The time of the last write, if the file is read without SQLite's locks.
    ///
    /// They need a file beside the database, which cannot be created in a read-only directory.
    unlocked_since: Option<SystemTime>,
}

impl DatabaseFile {
    /// Finds the file at `path`. Creates an empty one first if `create` is set and its parent
    /// exists.
    pub(crate) fn find(path: &Path, create: bool, single_host: bool) -> Result<Self> {
        let creation = CREATION.lock();
        if create {
            create_file(path)?;
        }
        let path = fs::canonicalize(path).map_err(|error| match error.kind() {
            NotFound if create => {
                Error::invalid_input("the path is a symbolic link to a missing file; remove it")
            }
            NotFound => Error::new(
                ErrorKind::StoreNotFound,
                "there is no such file; check the path, or create a store",
            ),
            _ => from_io(error),
        })?;
        drop(creation);
        let stat = fs::metadata(&path).map_err(from_io)?;
        if !stat.is_file() {
            return Err(Error::invalid_input("the path is not a file; a store needs one"));
        }
        if stat.nlink() > 1 {
            return Err(Error::invalid_input(
                "the file has several hard links, and SQLite would damage it; remove all but one",
            ));
        }
        if is_mount_point(&path) {
            return Err(Error::invalid_input(
                "the file is mounted without its directory, so processes would not share its locks and its last \
                 writes; mount the directory instead, and keep a file that ends with -wal beside the database",
            ));
        }
        check_owner(&path, &stat)?;
        rustix::fs::access(&path, Access::READ_OK).map_err(|errno| from_io(errno.into()))?;
        let directory = File::open(parent(&path)).map_err(from_io)?;
        // SQLite locks its shared memory through the descriptor that has created that file.
        #[cfg(target_os = "linux")]
        if rustix::fs::fstatfs(&directory).is_ok_and(|stat| stat.f_type as u32 == DOCKER_DESKTOP_MOUNT) {
            tracing::warn!(
                ?path,
                "SQLite's locks fail on a bind mount of Docker Desktop; use a named volume"
            );
        }
        if !single_host {
            check_local_filesystem(directory.as_fd())?;
        }
        if create {
            // Makes the new name durable. A process without the permission did not create the file.
            let _ = directory.sync_all();
        }
        let needs_no_locks = !is_in_writable_directory(&path) && !log_path(&path).exists();
        Ok(Self {
            id: (stat.dev(), stat.ino()),
            born: stat.created().ok(),
            in_memory: is_memory_filesystem(directory.as_fd()),
            unlocked_since: stat.modified().ok().filter(|_| needs_no_locks),
            path,
        })
    }

    /// Returns the inode. Unlike the number of the device, it stays the same after a reboot.
    pub(crate) fn inode(&self) -> u64 {
        self.id.1
    }

    /// Returns the URI with which SQLite reads the file without locks, or `None` if it has them.
    pub(crate) fn immutable_uri(&self) -> Option<String> {
        self.unlocked_since?;
        let escape = |byte: &u8| if *byte == b'/' { "/".to_owned() } else { format!("%{byte:02x}") };
        let path: String = self.path.as_os_str().as_encoded_bytes().iter().map(escape).collect();
        Some(format!("file:{path}?immutable=1"))
    }

    /// Returns an error if a read without locks may have missed a write of another user.
    pub(crate) fn check_unchanged(&self) -> Result<()> {
        let Some(since) = self.unlocked_since else { return Ok(()) };
        // A checkpoint changes the file before it removes the log.
        if self.log_bytes() == 0 && fs::metadata(&self.path).and_then(|it| it.modified()).ok() == Some(since)
        {
            return Ok(());
        }
        let message = "the database has changed, and this process cannot lock it; open it again, or allow \
                       writes in its directory";
        Err(Error::new(ErrorKind::Unavailable, message).retryable(false))
    }

    /// Replaces the error of opening the database if the reason is the directory.
    pub(crate) fn explain(&self, error: Error) -> Error {
        if error.kind() != ErrorKind::Unavailable || is_in_writable_directory(&self.path) {
            return error;
        }
        let message =
            "SQLite must write in the directory of the database, also to read; check its owner and mode";
        Error::new(ErrorKind::PermissionDenied, message).with_source(error)
    }

    /// Returns the size of the write-ahead log in bytes.
    pub(crate) fn log_bytes(&self) -> u64 {
        fs::metadata(log_path(&self.path)).map_or(0, |stat| stat.len())
    }

    /// Returns an error if the file was removed or replaced. SQLite would use the old one.
    pub(crate) fn check_exists(&self) -> Result<()> {
        match fs::metadata(&self.path) {
            Ok(stat) if (stat.dev(), stat.ino()) == self.id => Ok(()),
            Err(error) if error.kind() != NotFound => Err(from_io(error)),
            _ => Err(Error::new(
                ErrorKind::Unavailable,
                "the database was removed or replaced while it was open; open it again",
            )
            .retryable(false)),
        }
    }
}

/// Creates an empty file at `path`, unless there is one.
///
/// SQLite gives the files beside it the same owner and mode.
fn create_file(path: &Path) -> Result<()> {
    let directory = fs::metadata(parent(path)).map_err(|error| match error.kind() {
        NotFound => Error::invalid_input("its parent directory does not exist; create that first"),
        _ => from_io(error),
    })?;
    // The group gets access only if it shares the directory.
    let is_shared = directory.mode() & (SETGID | 0o020) == SETGID | 0o020;
    let mode = if is_shared { 0o660 } else { 0o600 };
    let file = match OpenOptions::new().write(true).create_new(true).mode(mode).open(path) {
        Ok(file) => file,
        // SQLite reports whether this process can use an existing file.
        Err(_) if path.symlink_metadata().is_ok() => return Ok(()),
        Err(error) => return Err(from_io(error)),
    };
    if geteuid().is_root() {
        // The superuser can write in every directory. Its file should not exclude the owner. In a
        // container, it may lack the right to change that.
        let _ = fchown(&file, Some(directory.uid()), None);
    }
    // The umask may have removed the access of the group.
    file.set_permissions(fs::Permissions::from_mode(mode)).map_err(from_io)
}

fn log_path(path: &Path) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push("-wal");
    path.into()
}

fn is_in_writable_directory(path: &Path) -> bool {
    rustix::fs::access(parent(path), Access::WRITE_OK).is_ok()
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns whether something is mounted at `path`, which has no symbolic links.
///
/// The device does not show this: a bind mount can have that of its directory. Returns `false` on
/// other systems than Linux.
fn is_mount_point(path: &Path) -> bool {
    let mut escaped = Vec::new();
    for &byte in path.as_os_str().as_encoded_bytes() {
        match byte {
            b' ' | b'\t' | b'\n' | b'\\' => escaped.extend(format!("\\{byte:03o}").bytes()),
            _ => escaped.push(byte),
        }
    }
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let is_at_path = |mount: &[u8]| mount.split(|byte| *byte == b' ').nth(4) == Some(&escaped[..]);
    mounts.split(|byte| *byte == b'\n').any(is_at_path)
}

/// Returns an error if another user may have prepared the file to get the data of this user.
///
/// In a directory with the sticky bit, such as `/tmp`, every user can create a file before the
/// program that needs it.
fn check_owner(path: &Path, stat: &Metadata) -> Result<()> {
    let user = geteuid().as_raw();
    let mut owner = stat.uid();
    for parent in path.ancestors().skip(1) {
        let Ok(stat) = fs::metadata(parent) else { break };
        if stat.mode() & STICKY != 0 && ![user, stat.uid()].contains(&owner) {
            return Err(Error::new(
                ErrorKind::PermissionDenied,
                format!(
                    "the file or its directory belongs to another user (id {owner}) and may have been created \
                     to read your values; in a shared place such as /tmp, use a directory of your own"
                ),
            ));
        }
        owner = stat.uid();
    }
    Ok(())
}

fn from_io(error: io::Error) -> Error {
    let (kind, message) = match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => (
            ErrorKind::PermissionDenied,
            "permission denied; check the owner and mode of the file and its directory",
        ),
        io::ErrorKind::StorageFull => (ErrorKind::StorageFull, "no space is left on the device; free some"),
        io::ErrorKind::NotADirectory => (ErrorKind::InvalidInput, "a part of the path is a file"),
        _ => (ErrorKind::Unavailable, "the filesystem failed"),
    };
    Error::new(kind, format!("{message} ({error})")).with_source(error)
}
