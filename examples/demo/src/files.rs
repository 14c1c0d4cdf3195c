//! The files that are processed, and the result that a process computes for each of them.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    os::unix::fs::MetadataExt,
    path::Path,
};

use leasehold_core::Error;
use serde::{Deserialize, Serialize};
use walkdir::{DirEntry, WalkDir};

use crate::args::DemoArgs;

/// These directories are large, and change while a build runs.
const SKIPPED: [&str; 3] = [".git", "node_modules", "target"];

/// The result for a file. If one process computes two different summaries, the file has changed in
/// between.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Summary {
    bytes: u64,
    crc32: u32,
    modified: i64,
}

impl Summary {
    /// Reads the file at `path` in chunks.
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let (mut file, mut chunk) = (File::open(path)?, vec![0; 64 << 10]);
        let (modified, mut crc32) = (file.metadata()?.mtime(), crc32fast::Hasher::new());
        let mut bytes = 0;
        while let count @ 1.. = file.read(&mut chunk)? {
            bytes += count as u64;
            crc32.update(&chunk[..count]);
        }
        Ok(Self { bytes, crc32: crc32.finalize(), modified })
    }
}

/// The files that are processed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    /// Each path below the input directory, with the summary from before the run.
    pub(crate) files: Vec<(String, Summary)>,
    pub(crate) bytes: u64,
    /// The number of skipped entries, by reason.
    pub(crate) skipped: BTreeMap<&'static str, usize>,
}

impl Files {
    /// Reads the files of the input directory in the order of their names, up to both limits.
    ///
    /// Does not follow symbolic links or enter other file systems.
    pub(crate) fn read(args: &DemoArgs) -> Result<Self, Error> {
        let root = &args.input;
        if !root.is_dir() {
            return Err(Error::invalid_input(format!("{root:?} is not a directory; use --input DIR")));
        }
        let mut files = Self::default();
        let mut entries =
            WalkDir::new(root).min_depth(1).same_file_system(true).sort_by_file_name().into_iter();
        while let Some(entry) = entries.next() {
            let added = match entry {
                Ok(entry) if !entry.file_type().is_dir() => files.add(&entry, args),
                Ok(entry) if args.all || !SKIPPED.iter().any(|name| entry.file_name() == *name) => continue,
                Ok(_) => {
                    entries.skip_current_dir();
                    Err(".git, node_modules or target; --all includes them")
                }
                Err(_) => Err("unreadable directories"),
            };
            if let Err(reason) = added {
                *files.skipped.entry(reason).or_default() += 1;
            }
        }
        if files.files.is_empty() {
            return Err(Error::invalid_input(format!("{root:?} has no readable files; use --input DIR")));
        }
        Ok(files)
    }

    /// Adds a file, or returns why it is skipped.
    fn add(&mut self, entry: &DirEntry, args: &DemoArgs) -> Result<(), &'static str> {
        let unreadable = "unreadable files or names";
        let size = entry.metadata().map_err(|_| unreadable)?.len();
        // Opening a pipe would block until another process writes to it.
        if !entry.file_type().is_file() {
            return Err("symbolic links or special files");
        }
        if self.files.len() as u64 >= args.max_files || self.bytes.saturating_add(size) > args.max_bytes {
            return Err("files beyond --max-files or --max-bytes");
        }
        let name = entry.path().strip_prefix(&args.input).ok().and_then(Path::to_str).ok_or(unreadable)?;
        let summary = Summary::read(entry.path()).map_err(|_| unreadable)?;
        self.bytes += summary.bytes;
        self.files.push((name.to_owned(), summary));
        Ok(())
    }
}
