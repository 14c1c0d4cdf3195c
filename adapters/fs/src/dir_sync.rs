//! Directory syncs: they make a created, replaced or deleted file name survive a power loss.
//!
//! A rename or an unlink returns a [`PendingDirSync`]. The write is acknowledged only after
//! [`DirSyncer::sync`] has synced the directory. Writers that need a sync of the same directory at
//! the same time share one `fsync`.

use std::{
    collections::{HashMap, HashSet},
    os::fd::{BorrowedFd, OwnedFd},
    sync::{Arc, OnceLock},
};

use leasehold_core::{Error, Result};
use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;

use crate::{
    error::from_errno,
    open_flags::OPEN_DIR,
    parent_dir::ParentDir,
    path::{KeyPath, parent},
    root::{Root, sync},
    sync_mark::SyncMarks,
};

pub(crate) use crate::system::dir_id;

/// The maximum number of directories in [`DirSyncer::durable_parents`].
const MAX_REMEMBERED_DIRS: usize = 16_384;

/// The inode of a directory and a time, which distinguish it from a later directory with the same
/// inode.
pub(crate) type DirId = (u64, u64);

/// A directory whose last change is visible but may not be durable yet.
#[derive(Debug)]
pub(crate) struct PendingDirSync {
    pub(crate) directory: ParentDir,
    /// The path of the directory, relative to the root.
    pub(crate) path: String,
    /// Set if a file was removed, so that the directory may be empty and no longer needed.
    pub(crate) may_be_empty: bool,
    /// The file that was replaced or deleted. See [`ParentDir::open_obsolete`].
    pub(crate) obsolete: Option<OwnedFd>,
}

impl PendingDirSync {
    /// Returns the pending sync after a file was moved to `path`, which is in `directory`, and
    /// replaced the file `obsolete`.
    pub(crate) fn after_write(directory: ParentDir, path: &KeyPath, obsolete: Option<OwnedFd>) -> Self {
        Self { directory, path: path.parent().to_owned(), may_be_empty: false, obsolete }
    }
}

/// Syncs the directories of an open store.
#[derive(Debug)]
pub(crate) struct DirSyncer {
    root: Arc<Root>,
    /// If `false`, nothing is synced.
    durable: bool,
    /// The directories that are being synced at the moment.
    running: Mutex<HashMap<DirId, Arc<SharedSync>>>,
    /// Directories whose own entry and all entries above it are durable.
    durable_parents: Mutex<HashSet<DirId>>,
    /// Created by the first sync.
    marks: OnceLock<Option<SyncMarks>>,
}

impl DirSyncer {
    pub(crate) fn new(root: Arc<Root>, durable: bool) -> Self {
        Self {
            root,
            durable,
            running: Mutex::default(),
            durable_parents: Mutex::default(),
            marks: OnceLock::new(),
        }
    }

    /// Waits until the last change in a directory is durable. Then removes the directory if it is
    /// empty.
    ///
    /// Without `durable` only the second part happens.
    pub(crate) fn sync(&self, pending: &PendingDirSync) -> Result<(), Errno> {
        let directory = pending.directory.fd(&self.root);
        if self.durable
            && let Err(errno) =
                self.sync_dir(directory, &pending.path).and_then(|()| check_journal(directory))
        {
            tracing::warn!(
                directory = pending.path,
                error = %errno,
                "a directory could not be synced; its last changes may not survive a power loss"
            );
            return Err(errno);
        }
        if pending.may_be_empty {
            self.root.remove_empty_dirs(&pending.path);
        }
        Ok(())
    }

    /// Returns the sync that makes the absence of the directory at `path` durable.
    ///
    /// Another process may have removed the directory and not have synced its parent yet. That
    /// parent may be missing too, so this is the nearest directory that exists.
    pub(crate) fn pending_for_missing(&self, mut path: &str) -> Result<PendingDirSync> {
        while self.durable && !path.is_empty() {
            match self.root.open_beneath(path, OPEN_DIR) {
                Ok(directory) => {
                    return Ok(PendingDirSync {
                        directory: ParentDir::Below(directory),
                        path: path.to_owned(),
                        may_be_empty: false,
                        obsolete: None,
                    });
                }
                Err(Errno::NOENT) => path = parent(path),
                Err(errno) => return Err(dir_sync_error(errno)),
            }
        }
        Ok(PendingDirSync {
            directory: ParentDir::Root,
            path: String::new(),
            may_be_empty: false,
            obsolete: None,
        })
    }

    /// Syncs the entries in `directory`, and the directory's own entry with all entries above it.
    fn sync_dir(&self, directory: BorrowedFd<'_>, path: &str) -> Result<(), Errno> {
        let id = dir_id(directory)?;
        let shared = self.running.lock().entry(id).or_default().clone();
        let synced = shared.sync(directory);
        let mut running = self.running.lock();
        // One reference is in the map and one here, so no other writer uses it.
        if Arc::strong_count(&shared) == 2 {
            running.remove(&id);
        }
        drop(running);
        synced?;
        self.sync_parents(directory, id, path)
    }

    /// Syncs the directories above `directory`, which is at `path`, unless that is known to have
    /// happened.
    ///
    /// Another process may have created them and not have synced them yet.
    fn sync_parents(&self, directory: BorrowedFd<'_>, id: DirId, mut path: &str) -> Result<(), Errno> {
        if self.has_durable_parents(directory, id) {
            return Ok(());
        }
        let (mut ids, mut all_synced) = (vec![id], true);
        loop {
            if path.is_empty() {
                self.root.sync_entry()?;
                break;
            }
            path = parent(path);
            let above = match path {
                "" => ParentDir::Root,
                _ => match self.root.open_beneath(path, OPEN_DIR) {
                    Ok(above) => ParentDir::Below(above),
                    // Another process deleted the value and then removed the empty directory. Only
                    // the directories above it are left to sync.
                    Err(Errno::NOENT) => {
                        all_synced = false;
                        continue;
                    }
                    Err(errno) => return Err(errno),
                },
            };
            let above = above.fd(&self.root);
            let above_id = dir_id(above)?;
            sync(above)?;
            if self.has_durable_parents(above, above_id) {
                break;
            }
            ids.push(above_id);
        }
        if all_synced {
            self.remember(&ids);
            if let Some(marks) = self.marks() {
                marks.set(directory, id);
            }
        }
        Ok(())
    }

    /// Returns whether this process or another one has synced all directories above `directory`.
    fn has_durable_parents(&self, directory: BorrowedFd<'_>, id: DirId) -> bool {
        if self.durable_parents.lock().contains(&id) {
            return true;
        }
        let is_marked = self.marks().is_some_and(|marks| marks.is_set(directory, id));
        if is_marked {
            self.remember(&[id]);
        }
        is_marked
    }

    fn remember(&self, ids: &[DirId]) {
        let mut durable_parents = self.durable_parents.lock();
        if durable_parents.len() >= MAX_REMEMBERED_DIRS {
            durable_parents.clear();
        }
        durable_parents.extend(ids);
    }

    fn marks(&self) -> Option<SyncMarks> {
        *self.marks.get_or_init(|| SyncMarks::of(&self.root))
    }
}

/// Returns an error if the filesystem has lost changes that it reported as synced.
///
/// If ext4 cannot write its journal, it reports this only once. Another `fsync` of a lost change
/// can then succeed. But from then on every change fails, even the removal of an attribute that
/// does not exist.
#[cfg(target_os = "linux")]
fn check_journal(directory: BorrowedFd<'_>) -> Result<(), Errno> {
    match rustix::fs::fremovexattr(directory, "user.leasehold.none") {
        Err(errno @ (Errno::ROFS | Errno::IO)) => Err(errno),
        _ => Ok(()),
    }
}

#[cfg(not(target_os = "linux"))]
fn check_journal(_directory: BorrowedFd<'_>) -> Result<(), Errno> {
    Ok(())
}

/// Returns the error of a change that is visible but may not survive a power loss.
pub(crate) fn dir_sync_error(errno: Errno) -> Error {
    from_errno(errno).indeterminate().retryable(false)
}

/// The syncs of one directory, shared by all writers that wait for one.
#[derive(Debug, Default)]
struct SharedSync {
    state: Mutex<SyncState>,
    finished: Condvar,
}

#[derive(Debug, Default)]
struct SyncState {
    /// The number of syncs that have started.
    started: u64,
    /// The number of the last sync that has finished.
    finished: u64,
    running: bool,
    /// The number and the error of the last sync that failed.
    failed: Option<(u64, Errno)>,
}

impl SyncState {
    fn finish(&mut self, result: Result<(), Errno>) {
        self.running = false;
        if let Err(errno) = result {
            // The kernel reports an error once, and may have dropped the changes of all writers
            // that wait now. So the sync for which they wait has failed, too.
            self.started += 1;
            self.failed = Some((self.started, errno));
        }
        self.finished = self.started;
    }
}

impl SharedSync {
    /// Waits for a sync that starts after this call. Runs it itself if no other writer does.
    fn sync(&self, directory: BorrowedFd<'_>) -> Result<(), Errno> {
        let mut state = self.state.lock();
        // A sync that is already running may have started before this writer's rename, so only the
        // next one counts.
        let needed = state.started + 1;
        loop {
            match state.failed {
                Some((failed, errno)) if failed >= needed => return Err(errno),
                _ if state.finished >= needed => return Ok(()),
                _ if state.running => self.finished.wait(&mut state),
                _ => {
                    state.running = true;
                    state.started += 1;
                    drop(state);
                    let result = sync(directory);
                    state = self.state.lock();
                    state.finish(result);
                    self.finished.notify_all();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
