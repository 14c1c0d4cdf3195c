//! The temporary files of `export` and `get --output`, and those that a killed command has left.

use std::{
    fs::{self, DirEntry, File, Metadata, Permissions},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt, fchown},
    path::Path,
};

use tempfile::NamedTempFile;

/// The permissions of a new file. The umask removes some of them.
const NEW_FILE_MODE: u32 = 0o666;

const PREFIX: &str = ".leasehold-";
const RANDOM_CHARACTERS: usize = 6;
const SUFFIX: &str = ".partial";

/// Creates a file in `directory` that is locked while it is open.
///
/// It has the permissions of the file that it will replace, and its owner and group if this user
/// may set them.
pub(super) fn create(directory: &Path, replaced: Option<&Metadata>) -> io::Result<NamedTempFile> {
    let file = tempfile::Builder::new()
        .prefix(PREFIX)
        .rand_bytes(RANDOM_CHARACTERS)
        .suffix(SUFFIX)
        .permissions(Permissions::from_mode(NEW_FILE_MODE))
        .tempfile_in(directory)?;
    // On a file system without locks, no leftover is removed either.
    let _ = file.as_file().try_lock();
    if let Some(replaced) = replaced {
        // Only root can set the owner. Others can set a group to which they belong.
        if fchown(file.as_file(), Some(replaced.uid()), Some(replaced.gid())).is_err() {
            let _ = fchown(file.as_file(), None, Some(replaced.gid()));
        }
        file.as_file().set_permissions(replaced.permissions())?;
    }
    Ok(file)
}

/// Returns whether a file with this name is a temporary one.
pub(super) fn is_partial(name: &str) -> bool {
    let random = name.strip_prefix(PREFIX).and_then(|rest| rest.strip_suffix(SUFFIX));
    random.is_some_and(|it| {
        it.len() == RANDOM_CHARACTERS && it.bytes().all(|byte| byte.is_ascii_alphanumeric())
    })
}

/// Removes the temporary files in `directory` that no process writes. Errors leave a file in place.
pub(super) fn remove_leftovers(directory: &Path) {
    let is_own = |entry: &DirEntry| {
        entry.file_name().to_str().is_some_and(is_partial)
            && entry.file_type().is_ok_and(|kind| kind.is_file())
    };
    for entry in fs::read_dir(directory).into_iter().flatten().flatten().filter(is_own) {
        if File::open(entry.path()).is_ok_and(|file| file.try_lock_shared().is_ok()) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_a_leftover_only_after_it_is_closed() {
        let directory = tempfile::tempdir().unwrap();
        let (file, path) = create(directory.path(), None).unwrap().keep().unwrap();
        remove_leftovers(directory.path());
        assert!(path.exists());
        // A child process of another test can have inherited the file, so closing it is not enough.
        file.unlock().unwrap();
        remove_leftovers(directory.path());
        assert!(!path.exists());
    }
}
