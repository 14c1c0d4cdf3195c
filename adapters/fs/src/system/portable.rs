//! The functions of `linux.rs` for other systems. Some only report that a call is missing, and the
//! caller does without it.

use std::{
    os::fd::{BorrowedFd, OwnedFd},
    sync::Arc,
};

use leasehold_core::{ChangeStream, Result, WatchScope};
use rustix::{
    fs::{self, FileType, OFlags},
    io::Errno,
};

use crate::{dir_sync::DirId, error::from_errno, open_flags::OPEN_VALUE, path::PathEncoding, root::Root};

pub(crate) const SUPPORTS_WATCH: bool = false;

pub(crate) const SUPPORTS_SYNC_MARKS: bool = false;

pub(crate) const OPEN_FOR_STAT: OFlags = OPEN_VALUE;

pub(crate) fn open_beneath(
    _root: BorrowedFd<'_>,
    _path: &str,
    _flags: OFlags,
    _only_cached: bool,
) -> Result<OwnedFd, Errno> {
    Err(Errno::NOSYS)
}

pub(crate) fn read_cached(_file: BorrowedFd<'_>, _bytes: &mut [u8], _offset: u64) -> Result<usize, Errno> {
    Err(Errno::NOSYS)
}

/// Returns the identity of a directory: its inode and the time of its last change.
pub(crate) fn dir_id(directory: BorrowedFd<'_>) -> Result<DirId, Errno> {
    let stat = fs::fstat(directory)?;
    Ok((
        stat.st_ino,
        (stat.st_ctime as u64).wrapping_mul(1_000_000_000).wrapping_add(stat.st_ctime_nsec as u64),
    ))
}

pub(crate) fn for_each_name(
    directory: &OwnedFd,
    visit: &mut dyn FnMut(&str, FileType) -> Result<()>,
) -> Result<u64> {
    let mut skipped = 0;
    for entry in fs::Dir::read_from(directory).map_err(from_errno)? {
        let entry = entry.map_err(from_errno)?;
        match entry.file_name().to_str() {
            Ok(name) => visit(name, entry.file_type())?,
            Err(_) => skipped += 1,
        }
    }
    Ok(skipped)
}

/// The watches of an open store. There are none, and callers poll.
#[derive(Debug, Default)]
pub(crate) struct Watches;

impl Watches {
    pub(crate) async fn watch(
        &self,
        _root: &Arc<Root>,
        _encoding: PathEncoding,
        _scope: &WatchScope,
    ) -> Option<ChangeStream> {
        None
    }
}
