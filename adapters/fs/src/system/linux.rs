//! System calls that only Linux has.

use std::{
    io::IoSliceMut,
    os::fd::{BorrowedFd, OwnedFd},
};

use leasehold_core::Result;
use rustix::{
    fs::{self, AtFlags, FileType, Mode, OFlags, ResolveFlags, StatxFlags},
    io::{Errno, ReadWriteFlags},
};

use crate::{dir_sync::DirId, error::from_errno};

pub(crate) use crate::watch::Watches;

/// `true` if stores can be watched.
pub(crate) const SUPPORTS_WATCH: bool = true;

/// `true` if a sync mark can be valid. Setting it must not change the result of [`dir_id`].
pub(crate) const SUPPORTS_SYNC_MARKS: bool = true;

/// Opens a value only for `fstat`.
pub(crate) const OPEN_FOR_STAT: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// The size of the buffer for directory entries.
const DIR_BUFFER_BYTES: usize = 64 << 10;

/// Opens `path` below `root` without following symbolic links.
///
/// With `only_cached`, returns [`Errno::AGAIN`] if the kernel has a part of the path not in memory.
pub(crate) fn open_beneath(
    root: BorrowedFd<'_>,
    path: &str,
    flags: OFlags,
    only_cached: bool,
) -> Result<OwnedFd, Errno> {
    let mut resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    resolve.set(ResolveFlags::CACHED, only_cached);
    fs::openat2(root, path, flags, Mode::empty(), resolve)
}

/// Reads at `offset` without waiting for the device. Returns the number of bytes that were in
/// memory.
pub(crate) fn read_cached(file: BorrowedFd<'_>, bytes: &mut [u8], offset: u64) -> Result<usize, Errno> {
    rustix::io::preadv2(file, &mut [IoSliceMut::new(bytes)], offset, ReadWriteFlags::NOWAIT)
}

/// Returns the identity of a directory: its inode and its time of birth.
///
/// Without a time of birth, the time of the last change takes its place. It changes more often, so
/// parents are synced more often than needed.
pub(crate) fn dir_id(directory: BorrowedFd<'_>) -> Result<DirId, Errno> {
    let fields = StatxFlags::INO | StatxFlags::BTIME | StatxFlags::CTIME;
    let stat = fs::statx(directory, "", AtFlags::EMPTY_PATH, fields)?;
    let has_birth_time = StatxFlags::from_bits_retain(stat.stx_mask).contains(StatxFlags::BTIME);
    let time = if has_birth_time { stat.stx_btime } else { stat.stx_ctime };
    Ok((stat.stx_ino, (time.tv_sec as u64).wrapping_mul(1_000_000_000).wrapping_add(u64::from(time.tv_nsec))))
}

/// Calls `visit` with the name and the type of each entry in `directory`. Returns the number of
/// names that it has skipped, because they are not UTF-8.
///
/// This reads the directory without an allocation for each name.
pub(crate) fn for_each_name(
    directory: &OwnedFd,
    visit: &mut dyn FnMut(&str, FileType) -> Result<()>,
) -> Result<u64> {
    let (mut buffer, mut skipped) = (Vec::with_capacity(DIR_BUFFER_BYTES), 0);
    let mut entries = fs::RawDir::new(directory, buffer.spare_capacity_mut());
    while let Some(entry) = entries.next() {
        let entry = match entry {
            Ok(entry) => entry,
            // The directory was removed while it was open, so it is empty.
            Err(Errno::NOENT) => break,
            Err(errno) => return Err(from_errno(errno)),
        };
        match entry.file_name().to_str() {
            Ok(name) => visit(name, entry.file_type())?,
            Err(_) => skipped += 1,
        }
    }
    Ok(skipped)
}
