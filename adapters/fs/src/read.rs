//! Reads of one value. A value's file is never changed in place, so an open file is a snapshot of
//! the value.
//!
//! [`get_cached`] and [`head_cached`] run on the caller's thread. They return `None` if a system
//! call would have to wait for the device, and then the caller runs [`get`] or [`head`] on the
//! blocking thread pool. The kernel cannot say whether reading attributes would wait, so a value
//! with attributes is always read there, except on an in-memory filesystem. The test for attributes
//! runs on the caller's thread: for most files without any, the inode in memory has the result.

use std::{
    ops::Range,
    os::fd::{AsFd, OwnedFd},
};

use leasehold_core::{
    Attributes, Body, Bytes, ErrorKind, GetOptions, GetResult, MAX_COUNTER_BYTES, Metadata, Object, Result,
};
use rustix::{
    fs::{self, Stat},
    io::Errno,
};

use crate::{
    attributes,
    chunk_reader::{ChunkReader, read_exact_at},
    error::from_errno,
    open_flags::OPEN_VALUE,
    root::{OPEN_FOR_STAT, Root, check_is_file, read_at},
    version::{FileVersion, metadata},
};

/// The largest range that is read on the caller's thread.
const MAX_INLINE_BYTES: u64 = 64 << 10;
/// The largest range that is read at once. It is more than 1 MiB, because layers add checksums to
/// values: a value of 1 MiB would otherwise need a second read for a few bytes.
const MAX_WHOLE_BYTES: u64 = (1 << 20) + (64 << 10);

/// Reads a value without waiting for the device. Returns `None` if that is not possible.
pub(crate) fn get_cached(root: &Root, path: &str, options: &GetOptions) -> Option<Result<GetResult>> {
    let file = match root.open_cached(path, OPEN_VALUE)? {
        Ok(file) => file,
        Err(errno) => return Some(not_found(root, errno).map(|()| GetResult::NotFound)),
    };
    let mut value = match OpenValue::new(file, options) {
        Ok(Some(value)) => value,
        Ok(None) => return Some(Ok(GetResult::NotModified)),
        Err(error) => return Some(Err(error)),
    };
    if attributes::may_exist(value.file.as_fd(), &value.stat) {
        if !root.in_memory {
            return None;
        }
        if let Err(error) = value.read_attributes() {
            return Some(Err(error));
        }
    }
    let size = value.range.end - value.range.start;
    if size > MAX_INLINE_BYTES {
        return None;
    }
    let bytes = if size == 0 {
        Vec::new()
    } else {
        root.read_cached(value.file.as_fd(), value.range.start, size as usize)?
    };
    Some(Ok(value.into_result(bytes)))
}

/// Reads a value and waits for the device if needed. The body of a large value is a stream.
pub(crate) fn get(root: &Root, path: &str, options: &GetOptions) -> Result<GetResult> {
    let file = match root.open_beneath(path, OPEN_VALUE) {
        Ok(file) => file,
        Err(errno) => return not_found(root, errno).map(|()| GetResult::NotFound),
    };
    let Some(mut value) = OpenValue::new(file, options)? else { return Ok(GetResult::NotModified) };
    value.read_attributes()?;
    let size = value.range.end - value.range.start;
    if size > MAX_WHOLE_BYTES {
        return Ok(value.into_streamed_result());
    }
    let bytes = read_exact_at(Vec::new(), &value.file, value.range.start, size)?;
    Ok(value.into_result(bytes))
}

/// Reads the metadata of a value without waiting for the device. Returns `None` if that is not
/// possible.
pub(crate) fn head_cached(root: &Root, path: &str) -> Option<Result<Option<Metadata>>> {
    let file = match root.open_cached(path, OPEN_VALUE)? {
        Ok(file) => file,
        Err(Errno::NOENT) => return Some(root.check_exists().map(|()| None)),
        Err(_) => return None,
    };
    let stat = fs::fstat(&file).ok().filter(|stat| check_is_file(stat).is_ok())?;
    match attributes::may_exist(file.as_fd(), &stat) {
        true => root.in_memory.then(|| head_with_attributes(root, path)),
        false => Some(Ok(Some(metadata(&stat)))),
    }
}

/// Reads the metadata of a value. Returns `None` if the value does not exist.
pub(crate) fn head(root: &Root, path: &str) -> Result<Option<Metadata>> {
    let Some(stat) = stat(root, path)? else { return Ok(None) };
    match head_with_attributes(root, path) {
        // The size and the version need no permission to read the value.
        Err(error) if error.kind() == ErrorKind::PermissionDenied && !attributes::are_marked(&stat) => {
            Ok(Some(metadata(&stat)))
        }
        result => result,
    }
}

/// Returns the metadata of a value's file. Returns `None` if the value does not exist.
pub(crate) fn stat(root: &Root, path: &str) -> Result<Option<Stat>> {
    let file = match root.open_beneath(path, OPEN_FOR_STAT) {
        Ok(file) => file,
        Err(errno) => return not_found(root, errno).map(|()| None),
    };
    let stat = fs::fstat(&file).map_err(from_errno)?;
    check_is_file(&stat)?;
    Ok(Some(stat))
}

/// The value of a counter.
pub(crate) struct Counter {
    pub(crate) text: Vec<u8>,
    pub(crate) attributes: Attributes,
    pub(crate) version: FileVersion,
}

/// Reads the value of a counter. Returns `None` if the value does not exist.
pub(crate) fn counter(root: &Root, path: &str) -> Result<Option<Counter>> {
    let file = match root.open_beneath(path, OPEN_VALUE) {
        Ok(file) => file,
        Err(errno) => return not_found(root, errno).map(|()| None),
    };
    let stat = fs::fstat(&file).map_err(from_errno)?;
    check_is_file(&stat)?;
    Ok(Some(Counter {
        // One byte more than the longest counter is enough to detect a longer value.
        text: read_at(file.as_fd(), 0, MAX_COUNTER_BYTES + 1).map_err(from_errno)?,
        attributes: attributes::read(file.as_fd(), &stat)?,
        version: FileVersion::from_stat(&stat),
    }))
}

/// Reads the metadata of a value, including its attributes.
///
/// A file that was opened with `O_PATH` does not return its attributes, so this opens the file
/// again for reading. It may be a newer one, so the other metadata is read again as well.
fn head_with_attributes(root: &Root, path: &str) -> Result<Option<Metadata>> {
    let file = match root.open_beneath(path, OPEN_VALUE) {
        Ok(file) => file,
        Err(errno) => return not_found(root, errno).map(|()| None),
    };
    let stat = fs::fstat(&file).map_err(from_errno)?;
    check_is_file(&stat)?;
    Ok(Some(metadata(&stat).attributes(attributes::read(file.as_fd(), &stat)?)))
}

/// Succeeds if `errno` means that the value does not exist. Returns an error for every other
/// `errno`.
fn not_found(root: &Root, errno: Errno) -> Result<()> {
    match errno {
        Errno::NOENT => root.check_exists(),
        errno => Err(from_errno(errno)),
    }
}

/// The open file of a value and the range to read from it.
struct OpenValue {
    file: OwnedFd,
    stat: Stat,
    metadata: Metadata,
    range: Range<u64>,
}

impl OpenValue {
    /// Returns `None` if the value has the version in `options.if_none_match`.
    fn new(file: OwnedFd, options: &GetOptions) -> Result<Option<Self>> {
        let stat = fs::fstat(&file).map_err(from_errno)?;
        check_is_file(&stat)?;
        let metadata = metadata(&stat);
        if options.if_none_match.as_ref() == Some(&metadata.version) {
            return Ok(None);
        }
        let range = options.range.resolve(metadata.size)?;
        Ok(Some(Self { file, stat, metadata, range }))
    }

    fn read_attributes(&mut self) -> Result<()> {
        self.metadata.attributes = attributes::read(self.file.as_fd(), &self.stat)?;
        Ok(())
    }

    fn into_result(self, bytes: Vec<u8>) -> GetResult {
        GetResult::Found(Object::new(self.metadata, self.range, Body::from_bytes(Bytes::from(bytes))))
    }

    /// Returns a result whose body reads the next chunk when it is polled.
    fn into_streamed_result(self) -> GetResult {
        let Self { file, metadata, range, .. } = self;
        let body = ChunkReader::new(file, range.clone()).into_body();
        GetResult::Found(Object::new(metadata, range, body))
    }
}
