//! Notices that the files of a running member were removed or replaced.
//!
//! Writes to the open files would still succeed, but the next start would not find them.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

/// The files that the next start needs to find a write.
pub(super) struct RequiredFiles {
    /// The path of each file of the log, and its length after the write.
    pub(super) log: Vec<(String, u64)>,
    pub(super) identity: Arc<OnceLock<FixedFile>>,
}

/// A file that does not change while the member runs.
#[derive(Debug)]
pub(super) struct FixedFile {
    path: PathBuf,
    metadata: Metadata,
    /// While it is open, no other file can have its inode.
    _opened: File,
}

impl RequiredFiles {
    /// Checks the files after the write is synced, and before it is acknowledged.
    pub(super) fn check(&self) -> io::Result<()> {
        // The log is only appended to. So a copy lacks the write, and a file that was overwritten
        // in place lacks earlier ones.
        for (path, length) in &self.log {
            check(path.as_ref(), |found| found.len() >= *length)?;
        }
        let Some(FixedFile { path, metadata, .. }) = self.identity.get() else { return Ok(()) };
        let version = |file: &Metadata| (file.dev(), file.ino(), file.mtime(), file.mtime_nsec());
        check(path, |found| version(found) == version(metadata))
    }
}

impl FixedFile {
    pub(super) fn open(path: PathBuf) -> io::Result<Self> {
        let opened = File::open(&path)?;
        Ok(Self { path, metadata: opened.metadata()?, _opened: opened })
    }
}

fn check(path: &Path, is_expected: impl FnOnce(&Metadata) -> bool) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(found) if is_expected(&found) => Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Err(io::Error::other(format!("{} was removed or replaced", path.display()))),
    }
}
