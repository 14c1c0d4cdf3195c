//! The permissions of the files and directories of a store.
//!
//! A store takes them from its root directory. They distinguish three classes of users: the owner,
//! the group, and all others.
//!
//! - A class that may write in the root directory has full access to everything in the store. The
//!   umask does not matter, because a writer with a strict one would exclude the others.
//! - A class that may only read can read values, unless the umask of the writer forbids it.
//! - That class has no access to lock files. A process can lock every file that it can read, so it
//!   could stop all writes.

use std::{
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::Path,
};

use leasehold_core::{Error, ErrorKind, Result};
use rustix::{
    fs::{self, AtFlags, FileType, Gid, Mode, OFlags, Stat, Uid},
    io::Errno,
    process::geteuid,
};

use crate::{error::from_errno, open_flags::open_subdir};

/// All permissions of all classes.
const ALL: Mode = Mode::from_raw_mode(0o777);
const EXECUTE: Mode = Mode::from_raw_mode(0o111);

/// The permissions of a directory, which new files and directories get.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Permissions {
    mode: Mode,
    /// The classes that may write in the directory, with all their permissions.
    writers: Mode,
    /// The owner of new files, if it is not the user of this process.
    owner: Option<Uid>,
    /// The group of new files, if it matters.
    group: Option<Gid>,
}

impl Permissions {
    /// Returns the permissions of `directory`.
    pub(crate) fn of(directory: impl AsFd) -> Result<Self, Errno> {
        let stat = fs::fstat(directory)?;
        let mode = mode(&stat) & ALL;
        let mut writers = Mode::RWXU;
        for (write, all) in [(Mode::WGRP, Mode::RWXG), (Mode::WOTH, Mode::RWXO)] {
            if mode.contains(write) {
                writers |= all;
            }
        }
        // The superuser can write in every directory. Its files must not exclude the owner.
        let owner = (geteuid().is_root() && stat.st_uid != 0).then(|| Uid::from_raw(stat.st_uid));
        let is_for_group = writers == Mode::RWXU | Mode::RWXG || owner.is_some();
        Ok(Self {
            mode: mode | Mode::RWXU,
            writers,
            owner,
            group: is_for_group.then(|| Gid::from_raw(stat.st_gid)),
        })
    }

    /// Removes all permissions of the classes that may not write in the directory.
    pub(crate) fn only_for_writers(self) -> Self {
        Self { mode: self.writers, ..self }
    }

    /// Creates the file `name` in `directory` and opens it with `flags`. The mode also gets the
    /// bits of `extra_mode`.
    pub(crate) fn create_file(
        self,
        directory: impl AsFd,
        name: &str,
        flags: OFlags,
        extra_mode: Mode,
    ) -> Result<OwnedFd, Errno> {
        let flags = flags | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mode = self.mode.difference(EXECUTE) | extra_mode;
        fs::openat(directory, name, flags, mode).inspect(|file| self.share(file.as_fd()))
    }

    /// Creates and opens the directory `name` in `parent`. An existing one is only opened.
    ///
    /// If the umask is strict, the other writers are denied access for a moment.
    pub(crate) fn create_dir(self, parent: impl AsFd, name: &str) -> Result<OwnedFd, Errno> {
        match fs::mkdirat(&parent, name, self.mode) {
            Err(Errno::EXIST) => open_subdir(parent, name),
            result => {
                result?;
                open_subdir(parent, name).inspect(|directory| self.share(directory.as_fd()))
            }
        }
    }

    /// Gives the writers of the store access to a new file or directory. The umask may have removed
    /// it.
    fn share(self, file: BorrowedFd<'_>) {
        if self.writers != Mode::RWXU || self.owner.is_some() {
            self.change(file, |mode| mode | self.writers);
        }
    }

    /// Gives an internal file or directory exactly these permissions.
    pub(crate) fn apply(self, file: BorrowedFd<'_>) {
        self.change(file, |mode| mode.difference(ALL) | self.mode);
    }

    /// Returns whether this process can and should [`apply`](Self::apply) these permissions to the
    /// directory with the metadata `stat`.
    pub(crate) fn can_repair(self, stat: &Stat) -> bool {
        let user = geteuid();
        (user.is_root() || user.as_raw() == stat.st_uid) && mode(stat) & ALL != self.mode
    }

    /// Returns whether the directory with the metadata `stat` has the owner, the group and the mode
    /// that this process would give a new one.
    pub(crate) fn matches(self, stat: &Stat) -> bool {
        stat.st_uid == self.owner.unwrap_or_else(geteuid).as_raw()
            && self.group.is_none_or(|group| group.as_raw() == stat.st_gid)
            && mode(stat) & ALL == self.mode
    }

    /// Changes the mode, the owner and the group of a file or directory.
    ///
    /// Errors are ignored, because a filesystem without permissions needs none.
    fn change(self, file: BorrowedFd<'_>, new_mode: impl Fn(Mode) -> Mode) {
        let Ok(stat) = fs::fstat(file) else { return };
        if self.owner.is_some() || self.group.is_some_and(|group| group.as_raw() != stat.st_gid) {
            let _ = fs::fchown(file, self.owner, self.group);
        }
        let current = mode(&stat);
        let mut new = new_mode(current);
        if FileType::from_raw_mode(stat.st_mode) != FileType::Directory {
            new -= EXECUTE;
        } else if self.group.is_some() {
            // New files in a directory with this bit get its group.
            new |= Mode::SGID;
        }
        if new != current && fs::fchmod(file, new).is_err() {
            // A service manager can forbid the bit. This process has set the group already.
            let _ = fs::fchmod(file, new - Mode::SGID);
        }
    }
}

/// Returns the mode for creating the root directory of a store at `path`.
///
/// The group gets access only if the parent directory is one that a group shares: it has the setgid
/// bit, and the group may write in it. The umask of this process can remove that access.
pub(crate) fn mode_of_new_root(path: &Path) -> Mode {
    const SHARED: Mode = Mode::SGID.union(Mode::WGRP);
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let is_shared = fs::stat(parent).is_ok_and(|stat| mode(&stat).contains(SHARED));
    if is_shared { Mode::RWXU | Mode::RWXG } else { Mode::RWXU }
}

/// Makes an empty `directory` private if all users may access it, unless its group may write in it.
///
/// Errors are ignored, because a filesystem without permissions needs none.
pub(crate) fn make_private_if_empty(directory: BorrowedFd<'_>) {
    let Ok(current) = fs::fstat(directory).map(|stat| mode(&stat)) else { return };
    // A new disk has the directory `lost+found`.
    let is_no_content = |entry: fs::DirEntry| [c".", c"..", c"lost+found"].contains(&entry.file_name());
    if current.intersects(Mode::RWXO)
        && !current.contains(Mode::WGRP)
        && fs::Dir::read_from(directory).is_ok_and(|mut names| names.all(|it| it.is_ok_and(is_no_content)))
    {
        let _ = fs::fchmod(directory, current & (Mode::RWXU | Mode::SGID));
    }
}

/// Returns an error if another user may have prepared `directory` to get the data of this user.
///
/// In a directory with the sticky bit, such as `/tmp`, every user can create a directory before the
/// program that needs it. Its owner can read and replace everything in it.
pub(crate) fn check_owner(directory: BorrowedFd<'_>) -> Result<()> {
    let user = geteuid().as_raw();
    let mut child = fs::fstat(directory).map_err(from_errno)?;
    let mut path = "..".to_owned();
    // The search ends at the root of the filesystem, or at a directory that this user may not
    // enter.
    while let Ok(parent) = fs::statat(directory, path.as_str(), AtFlags::empty()) {
        if (parent.st_dev, parent.st_ino) == (child.st_dev, child.st_ino) {
            break;
        }
        let is_trusted = [user, parent.st_uid].contains(&child.st_uid);
        if mode(&parent).contains(Mode::SVTX) && !is_trusted {
            return Err(Error::new(
                ErrorKind::PermissionDenied,
                format!(
                    "the directory belongs to another user (id {}) and may have been created to read \
                     your values; in a shared place such as /tmp, use a directory of your own",
                    child.st_uid
                ),
            ));
        }
        child = parent;
        path.push_str("/..");
    }
    Ok(())
}

fn mode(stat: &Stat) -> Mode {
    Mode::from_raw_mode(stat.st_mode)
}
