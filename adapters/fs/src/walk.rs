//! Walks the directory tree in the order of keys. Only the names of one directory at each depth are
//! in memory.

use std::{ops::Range, os::fd::OwnedFd, sync::Arc};

use leasehold_core::{Entry, Error, Key, ListOptions, Result};
use rustix::{
    fs::{self, AtFlags, FileType},
    io::Errno,
};

use crate::{
    dir_names::{DirName, DirNames},
    error::from_errno,
    open_flags::OPEN_DIR,
    path::join,
    root::Root,
    store::Inner,
    version::metadata,
};

/// The maximum number of open directories. Those above are opened again when the walk returns to
/// them.
const MAX_OPEN_DIRS: usize = 16;

/// A walk over the entries of a list. It can pause after each page.
#[derive(Debug)]
pub(crate) struct Walk {
    options: ListOptions,
    /// The directories from the start of the walk to the current one.
    levels: Vec<Level>,
}

/// A directory of the current path and its remaining names.
#[derive(Debug)]
struct Level {
    /// The path of the directory, relative to the root.
    path: String,
    /// The common start of all keys in the directory: empty, or with a slash at its end.
    key_prefix: String,
    /// `key_prefix` and the last segment. Reused, so that not every key needs two allocations.
    key: String,
    /// `None` if the directory was closed because of [`MAX_OPEN_DIRS`].
    directory: Option<OwnedFd>,
    names: Arc<DirNames>,
    /// The indexes of the names that the walk has not reached.
    remaining: Range<usize>,
}

impl Walk {
    pub(crate) fn new(inner: &Inner, options: ListOptions) -> Result<Self> {
        inner.check_location()?;
        // All keys with the prefix are below the directory of the prefix up to its last slash.
        let prefix = options.prefix.as_str();
        let key_prefix = prefix.rfind('/').map_or("", |slash| &prefix[..=slash]).to_owned();
        let path = inner.layout.path_encoding.directory_path(&key_prefix);
        let mut walk = Self { options, levels: Vec::new() };
        walk.enter(inner, path, key_prefix)?;
        // A removed root looks like an empty one.
        inner.root.check_exists()?;
        Ok(walk)
    }

    /// Returns the next entries, at most `max_entries`. Returns none at the end.
    pub(crate) fn next_page(&mut self, inner: &Inner, max_entries: usize) -> Result<Vec<Entry>> {
        let remaining = self.levels.last().map_or(0, |level| level.remaining.len());
        let mut page = Vec::with_capacity(max_entries.min(remaining));
        while page.len() < max_entries {
            let Some(level) = self.levels.last_mut() else { break };
            let Some(index) = level.remaining.next() else {
                self.levels.pop();
                continue;
            };
            let names = level.names.clone();
            let name = names.get(index);
            if name.is_directory {
                let path = join(&level.path, name.name);
                let key_prefix = format!("{}{}/", level.key_prefix, name.segment);
                if self.levels.len() >= MAX_OPEN_DIRS
                    && let Some(level) = self.levels.last_mut()
                {
                    level.directory = None;
                }
                self.enter(inner, path, key_prefix)?;
            } else if let Some(entry) = level.entry(&inner.root, &name)? {
                page.push(entry);
            }
        }
        Ok(page)
    }

    /// Reads the directory at `path` and continues the walk in it. Skips a directory that does not
    /// exist any more.
    fn enter(&mut self, inner: &Inner, path: String, key_prefix: String) -> Result<()> {
        let root = &inner.root;
        let opened = match path.as_str() {
            "" => fs::openat(root.fd(), ".", OPEN_DIR, fs::Mode::empty()),
            path => root.open_beneath(path, OPEN_DIR),
        };
        let directory = match opened {
            Ok(directory) => directory,
            Err(Errno::NOENT) => return Ok(()),
            Err(errno) => {
                let error = from_errno(errno);
                return Err(Error::new(error.kind(), format!("directory {path:?}: {}", error.message()))
                    .with_source(error));
            }
        };
        let encoding = inner.layout.path_encoding;
        let names = inner.name_cache.read(root, encoding, &directory, &*inner.environment.clock)?;
        self.options.report_omitted(names.omitted);
        let remaining = self.remaining(&names, &key_prefix);
        let (key, directory) = (key_prefix.clone(), Some(directory));
        self.levels.push(Level { path, key_prefix, key, directory, names, remaining });
        Ok(())
    }

    /// Returns the names in a directory that are keys of this list, or can contain some.
    fn remaining(&self, names: &DirNames, key_prefix: &str) -> Range<usize> {
        // `key_prefix` and the prefix are equal up to the end of the shorter one, so only the rest
        // is compared.
        let prefix = self.options.prefix.as_str().get(key_prefix.len()..).unwrap_or_default();
        match self.options.start_after.as_deref() {
            Some(start_after) if start_after.starts_with(key_prefix) => {
                names.range(prefix, Some(&start_after[key_prefix.len()..]))
            }
            Some(start_after) if start_after > key_prefix => 0..0,
            _ => names.range(prefix, None),
        }
    }
}

impl Level {
    /// Returns the entry of a value. Returns `None` if it was deleted or is not a value.
    fn entry(&mut self, root: &Root, name: &DirName<'_>) -> Result<Option<Entry>> {
        if self.directory.is_none() {
            match root.open_beneath(&self.path, OPEN_DIR) {
                Ok(directory) => self.directory = Some(directory),
                Err(Errno::NOENT) => return Ok(None),
                Err(errno) => return Err(from_errno(errno)),
            }
        }
        let stat = match &self.directory {
            // The name of a long segment is a path. Only the root resolves a path without following
            // symbolic links.
            _ if name.name.contains('/') => root.stat_beneath(&join(&self.path, name.name)),
            Some(directory) => fs::statat(directory, name.name, AtFlags::SYMLINK_NOFOLLOW),
            None => return Ok(None),
        };
        let stat = match stat {
            Ok(stat) => stat,
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(None),
            Err(errno) => return Err(from_errno(errno)),
        };
        if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
            return Ok(None);
        }
        self.key.truncate(self.key_prefix.len());
        self.key.push_str(name.segment);
        // The path of a foreign file can be longer than that of any key.
        let Ok(key) = Key::from_stored(self.key.as_str()) else { return Ok(None) };
        Ok(Some(Entry::new(key, metadata(&stat))))
    }
}
