//! Extended attributes of files. Linux and macOS have them, and other systems report `NOTSUP`.

use std::os::fd::BorrowedFd;

use rustix::io::Errno;

/// The error for an extended attribute that does not exist.
#[cfg(target_vendor = "apple")]
pub(crate) const MISSING: Errno = Errno::NOATTR;
#[cfg(not(target_vendor = "apple"))]
pub(crate) const MISSING: Errno = Errno::NODATA;

/// Sets an extended attribute.
#[cfg(any(target_os = "linux", target_vendor = "apple"))]
pub(crate) fn set(file: BorrowedFd<'_>, name: &str, value: &[u8]) -> Result<(), Errno> {
    rustix::fs::fsetxattr(file, name, value, rustix::fs::XattrFlags::empty())
}

/// Reads an extended attribute of at most `max_bytes`.
#[cfg(any(target_os = "linux", target_vendor = "apple"))]
pub(crate) fn get(file: BorrowedFd<'_>, name: &str, max_bytes: usize) -> Result<Vec<u8>, Errno> {
    let mut bytes = Vec::with_capacity(max_bytes);
    rustix::fs::fgetxattr(file, name, rustix::buffer::spare_capacity(&mut bytes))?;
    Ok(bytes)
}

#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
pub(crate) fn set(_file: BorrowedFd<'_>, _name: &str, _value: &[u8]) -> Result<(), Errno> {
    Err(Errno::NOTSUP)
}

#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
pub(crate) fn get(_file: BorrowedFd<'_>, _name: &str, _max_bytes: usize) -> Result<Vec<u8>, Errno> {
    Err(Errno::NOTSUP)
}
