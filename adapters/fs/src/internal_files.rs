//! The store's internal files, in the directory `.leasehold` at its root.

use std::os::fd::{AsFd, OwnedFd};

use leasehold_core::{Error, ErrorKind, Result};
use rustix::{
    fs::{self, FileType, Mode, OFlags, Stat},
    io::Errno,
};

use crate::{
    error::{from_errno, store_removed},
    open_flags::{OPEN_DIR, OPEN_VALUE, open_subdir},
    permissions::Permissions,
    root::Root,
};

/// The directory of the internal files, relative to the root.
pub(crate) const INTERNAL_DIR: &str = ".leasehold";
/// The directory of the lock files, in [`INTERNAL_DIR`].
pub(crate) const LOCKS_DIR: &str = "locks";
/// The directory of the files of running processes, in [`INTERNAL_DIR`].
pub(crate) const PROCESSES_DIR: &str = "processes";
/// The directory of the reserved disk space, in [`INTERNAL_DIR`].
pub(crate) const RESERVE_DIR: &str = "reserve";
/// The directory of all staging directories, in [`INTERNAL_DIR`].
pub(crate) const STAGE_DIR: &str = "stage";

/// Opens the internal directory `name`. Creates it if it is missing.
///
/// Only users that may write in the root directory have access to it.
pub(crate) fn open_internal_dir(root: &Root, name: &str) -> Result<OwnedFd> {
    if let Ok(directory) = root.open_beneath(&format!("{INTERNAL_DIR}/{name}"), OPEN_DIR) {
        return Ok(directory);
    }
    let parent = root.create_dir_all(INTERNAL_DIR)?;
    let open = || match open_subdir(&parent, name) {
        Err(Errno::NOENT) => Permissions::of(root.fd())?.only_for_writers().create_dir(&parent, name),
        result => result,
    };
    open().map_err(internal_file_error)
}

/// Opens the internal file `name` in `directory` for reading and writing. Creates it if it is
/// missing.
pub(crate) fn open_internal_file(directory: impl AsFd, name: &str) -> Result<OwnedFd> {
    const OPEN: OFlags = OFlags::RDWR.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
    let open = || match fs::openat(&directory, name, OPEN, Mode::empty()) {
        Err(Errno::NOENT) => match create_internal_file(&directory, name, OPEN) {
            // Another process has created it since the first attempt.
            Err(Errno::EXIST) => fs::openat(&directory, name, OPEN, Mode::empty()),
            result => result,
        },
        result => result,
    };
    open().map_err(internal_file_error)
}

/// Creates the internal file `name` in `directory` and opens it with `flags`.
pub(crate) fn create_internal_file(
    directory: impl AsFd,
    name: &str,
    flags: OFlags,
) -> Result<OwnedFd, Errno> {
    let created = Permissions::of(&directory)?.create_file(&directory, name, flags, Mode::empty())?;
    // On a bind mount of Docker Desktop, a lock through the descriptor that has created its file is
    // invisible to other processes. See <https://github.com/docker/for-mac/issues/7004>.
    match fs::openat(directory, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
        // Another process has removed it as abandoned. The caller finds that out.
        Err(Errno::NOENT) => Ok(created),
        reopened => reopened,
    }
}

fn internal_file_error(errno: Errno) -> Error {
    match errno {
        Errno::NOENT => store_removed(),
        Errno::ACCESS | Errno::PERM => Error::new(
            ErrorKind::PermissionDenied,
            "this user may not write to the store; give it write permission for the store's directory \
             and all directories in it",
        )
        .with_source(std::io::Error::from(errno)),
        errno => from_errno(errno),
    }
}

/// Corrects the permissions of the internal files.
///
/// They are wrong if the permissions of the root directory have changed. Only their owner can
/// correct them.
pub(crate) fn repair_permissions(root: &Root) {
    let Ok(permissions) = Permissions::of(root.fd()) else { return };
    repair_dir(root, INTERNAL_DIR, permissions);
    for name in [LOCKS_DIR, PROCESSES_DIR, RESERVE_DIR, STAGE_DIR] {
        repair_dir(root, &format!("{INTERNAL_DIR}/{name}"), permissions.only_for_writers());
    }
}

/// Corrects the permissions of a directory and the files in it.
fn repair_dir(root: &Root, path: &str, permissions: Permissions) {
    if !root.stat_beneath(path).is_ok_and(|stat| permissions.can_repair(&stat)) {
        return;
    }
    let Ok(directory) = root.open_beneath(path, OPEN_DIR) else { return };
    let Ok(entries) = fs::Dir::read_from(&directory) else { return };
    for entry in entries.flatten() {
        let flags = OPEN_VALUE | OFlags::NOFOLLOW;
        let Ok(file) = fs::openat(&directory, entry.file_name(), flags, Mode::empty()) else { continue };
        // A file with several links may be a private file of this user, which another writer of the
        // store linked into the directory to get access to it.
        let is_internal =
            |stat: Stat| FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile && stat.st_nlink == 1;
        if fs::fstat(&file).is_ok_and(is_internal) {
            permissions.apply(file.as_fd());
        }
    }
    permissions.apply(directory.as_fd());
}
