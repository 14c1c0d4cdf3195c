//! Checks where the directories and SQLite files of stores are.

use std::path::{Path, PathBuf};

use leasehold_core::{Error, Result, store_url::StoreUrl};
use leasehold_stack::Stack;

/// Checks that each path of a new stack has a parent, and that no directory contains other files.
pub(crate) fn check_new_paths(stack: &Stack) -> Result<()> {
    let lacks_parent =
        |path: &&Path| resolve(path).parent().is_some_and(|it| matches!(it.try_exists(), Ok(false)));
    if let Some(path) = stack.directories().into_iter().chain(databases(stack)).find(lacks_parent) {
        return Err(Error::invalid_input(format!(
            "{path:?} cannot become a store, because its parent directory does not exist; check the path"
        )));
    }
    // The directories of underlying stores that exist already are stores.
    for path in stack.directories().into_iter().filter(|path| !is_store(path)) {
        let mut names =
            std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.file_name());
        // An interrupted creation leaves `.leasehold` without the format file.
        if let Some(name) = names.find(|name| name != "lost+found" && name != ".leasehold") {
            return Err(Error::invalid_input(format!(
                "{path:?} is not a store, and contains other files, such as {name:?}; use another directory, or run \
                 `leasehold init` to make its files values"
            )));
        }
    }
    Ok(())
}

/// Returns the directory of the store that is at `path` or contains it.
pub fn enclosing_store(path: &Path) -> Option<PathBuf> {
    resolve(path).ancestors().find(|path| is_store(path)).map(Path::to_owned)
}

/// Returns a directory or a file of `inner` in a directory of `outer`. They may not exist yet.
pub fn directory_inside(outer: &Stack, inner: &Stack) -> Option<PathBuf> {
    let outer = Vec::from_iter(outer.directories().into_iter().map(resolve));
    let mut inner = inner.directories().into_iter().chain(databases(inner)).map(resolve);
    inner.find(|inner| outer.iter().any(|outer| inner.starts_with(outer)))
}

/// Refuses an SQLite file of `inner` in a directory of `outer`, which takes it for a value.
pub(crate) fn refuse_database_inside(outer: &Stack, inner: &Stack) -> Result<()> {
    let Some(path) = directory_inside(outer, inner).filter(|path| path.is_file()) else { return Ok(()) };
    Err(Error::invalid_input(format!(
        "{path:?} is inside of the store, which can move or replace it as a value; move it to another directory"
    )))
}

/// Returns the files of all SQLite stores of `stack`.
pub fn databases(stack: &Stack) -> impl Iterator<Item = &Path> {
    let urls = stack.stores().into_iter().map(StoreUrl);
    urls.filter(|url| url.scheme() == Some("sqlite")).map(|url| Path::new(url.file_path()))
}

/// Returns `true` if `directory` is a store.
pub fn is_store(directory: &Path) -> bool {
    directory.join(".leasehold/format").exists()
}

/// Returns the absolute path without symbolic links, also if its end does not exist.
pub fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = |start: &Path| Some(start.canonicalize().ok()?.join(path.strip_prefix(start).ok()?));
    // Joining an empty rest adds a slash, with which a path names no file.
    path.ancestors().find_map(resolved).unwrap_or(path).components().collect()
}

/// Returns whether `path` is the internal directory of a store, also of one that has lost its
/// format.
pub fn has_lock_files(path: &Path) -> bool {
    path.ends_with(".leasehold") && path.join("locks").is_dir()
}
