//! Finds out which staging directories are in use, and removes the others.

use std::os::fd::OwnedFd;

use leasehold_core::{Environment, Result};
use rustix::{
    fs::{self, AtFlags, FlockOperation, Mode, OFlags},
    io::Errno,
};

use crate::{
    error::from_errno,
    internal_files::{STAGE_DIR, open_internal_dir},
    open_flags::open_subdir,
    root::Root,
};

/// The number of staging directories in use after which a search for abandoned ones ends.
///
/// Each process searches once. Without a limit, a thousand of them would check half a million
/// lock files.
const MAX_KEPT: usize = 32;

/// Returns the name of the lock file of a staging directory.
pub(super) fn lock_name(directory: &str) -> String {
    format!("{directory}.lock")
}

/// Returns whether a process has the store open and has written to it.
pub(crate) fn has_running_writer(root: &Root) -> Result<bool> {
    let parent = open_internal_dir(root, STAGE_DIR)?;
    for entry in fs::Dir::read_from(&parent).map_err(from_errno)? {
        let entry = entry.map_err(from_errno)?;
        if !entry.file_name().to_bytes().ends_with(b".lock") {
            continue;
        }
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let lock = fs::openat(&parent, entry.file_name(), flags, Mode::empty());
        match lock.and_then(|lock| fs::flock(&lock, FlockOperation::NonBlockingLockShared)) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(Errno::WOULDBLOCK) => return Ok(true),
            Err(errno) => return Err(from_errno(errno)),
        }
    }
    Ok(false)
}

/// Removes staging directories whose process is dead. Returns the number of those in use that it
/// has found.
///
/// `claim` first receives the name and the locked file of each. It returns the file, or keeps the
/// file and the directory.
///
/// The search starts at a random directory and ends after [`MAX_KEPT`] that are in use. Errors are
/// ignored: the next store tries again.
pub(super) fn remove_abandoned(
    parent: &OwnedFd,
    environment: &Environment,
    mut claim: impl FnMut(&str, OwnedFd) -> Option<OwnedFd>,
) -> usize {
    let Ok(entries) = fs::Dir::read_from(parent) else { return 0 };
    let name = |entry: fs::DirEntry| Some(entry.file_name().to_str().ok()?.strip_suffix(".lock")?.to_owned());
    let mut names: Vec<String> = entries.flatten().filter_map(name).collect();
    if names.len() > MAX_KEPT {
        let first = environment.random.next_u64() % names.len() as u64;
        names.rotate_left(first as usize);
    }
    let mut kept = 0;
    for name in &names {
        let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        if let Ok(lock) = fs::openat(parent, lock_name(name), flags, Mode::empty())
            && fs::flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok()
        {
            if let Some(_lock) = claim(name, lock) {
                tracing::debug!(name, "removing the staging directory of a process that ended");
                remove(parent, name);
            }
        } else {
            kept += 1;
        }
        if kept == MAX_KEPT {
            break;
        }
    }
    kept
}

/// Removes the files in a staging directory. Returns whether it is empty.
pub(super) fn clear(directory: &OwnedFd) -> bool {
    let Ok(entries) = fs::Dir::read_from(directory) else { return false };
    let mut is_empty = true;
    for entry in entries {
        is_empty &= entry.is_ok_and(|entry| {
            [c".", c".."].contains(&entry.file_name())
                || fs::unlinkat(directory, entry.file_name(), AtFlags::empty()).is_ok()
        });
    }
    is_empty
}

/// Removes the staging directory `name`, and then its lock file.
///
/// The lock file stays if the directory could not be removed. Without it no other process would try
/// again.
pub(super) fn remove(parent: &OwnedFd, name: &str) {
    if let Ok(directory) = open_subdir(parent, name) {
        clear(&directory);
    }
    match fs::unlinkat(parent, name, AtFlags::REMOVEDIR) {
        Ok(()) | Err(Errno::NOENT) => {
            let _ = fs::unlinkat(parent, lock_name(name).as_str(), AtFlags::empty());
        }
        Err(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use std::{fs::File, path::Path};

    use leasehold_testkit::CapturedLog;

    use super::*;
    use crate::staging::StagingDir;

    #[test]
    fn staging_directory_of_dead_process_is_removed_and_logged() {
        let directory = tempfile::tempdir().unwrap();
        let stage = directory.path().join(".leasehold/stage");
        std::fs::create_dir_all(stage.join("dead")).unwrap();
        std::fs::write(stage.join("dead.lock"), "").unwrap();
        std::fs::write(stage.join("dead/0"), "half a value").unwrap();

        let log = CapturedLog::start(tracing::Level::DEBUG);
        let root = Root::open(Path::new(directory.path()), false).unwrap();
        let _staging_dir = StagingDir::create(&root, &Environment::default()).unwrap();
        assert!(!stage.join("dead").exists() && !stage.join("dead.lock").exists());
        let log = log.text();
        assert!(log.contains("staging directory") && log.contains("dead"), "{log}");
    }

    #[test]
    fn search_among_many_writers_checks_few_and_finds_the_dead() {
        let directory = tempfile::tempdir().unwrap();
        let lock_file = |name: &str| File::create(directory.path().join(lock_name(name))).unwrap();
        let running: Vec<File> = (0..4 * MAX_KEPT).map(|number| lock_file(&number.to_string())).collect();
        running.iter().for_each(|file| file.lock().unwrap());
        let parent = File::open(directory.path()).unwrap().into();
        let environment = Environment::default();
        assert_eq!(remove_abandoned(&parent, &environment, |_, lock| Some(lock)), MAX_KEPT);

        // A search finds each of them with a probability of a quarter.
        for number in 0..20 {
            lock_file(&format!("dead-{number}"));
        }
        for _ in 0..200 {
            remove_abandoned(&parent, &environment, |_, lock| Some(lock));
        }
        assert_eq!(directory.path().read_dir().unwrap().count(), running.len());
    }
}
