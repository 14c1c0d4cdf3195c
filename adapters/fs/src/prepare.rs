//! Prepares a write: the new value is staged and gets its version before it is published.

use std::sync::Arc;

use leasehold_core::{Attributes, Error, ErrorKind, Key, Precondition, PutOptions, Result};

use crate::{
    read,
    staging::{StagedFile, StagingDir},
    store::Inner,
    version::{FileVersion, check_precondition, unix_nanos},
};

/// A staged file that is complete. Next it is synced and published.
#[derive(Debug)]
pub(crate) struct PreparedFile {
    pub(crate) staged: StagedFile,
    /// Publishing the file replaces this version if it is not higher than all earlier ones.
    pub(crate) version: FileVersion,
}

impl Inner {
    /// Creates an empty staged file with `attributes`.
    pub(crate) fn stage(&self, attributes: &Attributes) -> Result<StagedFile> {
        let staging_dir = self.staging_dir()?;
        let staged = StagedFile::create(&staging_dir, attributes);
        if staged.is_ok() || !staging_dir.is_removed() {
            return staged;
        }
        // Programs that remove old temporary files also remove an empty directory.
        self.staging_dir.lock().take_if(|current| Arc::ptr_eq(current, &staging_dir));
        StagedFile::create(&self.staging_dir()?, attributes)
    }

    /// Creates a staged file with `bytes` and `attributes`.
    pub(crate) fn stage_bytes(&self, bytes: &[u8], attributes: &Attributes) -> Result<StagedFile> {
        let mut staged = self.stage(attributes)?;
        staged.write(bytes)?;
        Ok(staged)
    }

    /// Stages and prepares a value that is in memory.
    ///
    /// Returns an error before anything is written if the precondition does not hold.
    pub(crate) fn prepare_bytes(
        &self,
        key: &Key,
        bytes: &[u8],
        options: &PutOptions,
    ) -> Result<PreparedFile> {
        self.check_unlocked(key, &options.precondition)?;
        self.prepare(key, self.stage_bytes(bytes, &options.attributes)?, &options.precondition)
    }

    /// Gives a complete staged file the version that it will probably be published with.
    pub(crate) fn prepare(
        &self,
        key: &Key,
        staged: StagedFile,
        precondition: &Precondition,
    ) -> Result<PreparedFile> {
        if !self.is_durable() && *precondition != Precondition::Absent {
            // Without a sync, the version is set only once, when the file is published.
            return Ok(PreparedFile { staged, version: FileVersion { mtime: 0, inode: 0 } });
        }
        // For a create, this check must come after staging and before `max_deleted_mtime`. The
        // staged file has its inode now. An earlier value of the key with the same inode was
        // deleted before, so `max_deleted_mtime` covers its modification time, and the new version
        // differs from its version.
        self.check_unlocked(key, precondition)?;
        let min = match precondition {
            Precondition::Matches(version) => FileVersion::parse(version).map_or(0, |version| version.mtime),
            Precondition::Absent => self.locks.max_deleted_mtime(key)?,
            Precondition::None => 0,
        };
        let version = self.set_version_above(&staged, min)?;
        Ok(PreparedFile { staged, version })
    }

    /// Gives `staged` a version with a later modification time than `mtime`.
    pub(crate) fn set_version_above(&self, staged: &StagedFile, mtime: u64) -> Result<FileVersion> {
        let now = unix_nanos(self.environment.clock.wall());
        let version = staged.set_mtime(now.max(mtime.saturating_add(1)))?;
        // The filesystem stores a time after its range as the last time in it.
        if version.mtime <= mtime {
            return Err(Error::new(
                ErrorKind::Corrupt,
                "the value's modification time is the last that this filesystem can store, \
                 so no version can follow; set it to the present (touch)",
            ));
        }
        Ok(version)
    }

    /// Makes the content, the attributes and the version durable.
    pub(crate) fn sync_file(&self, prepared: &PreparedFile) -> Result<()> {
        if self.is_durable() { prepared.staged.sync() } else { Ok(()) }
    }

    /// Checks `precondition` without a lock, so that a write that must fail costs little.
    ///
    /// The value can change after this check, so publishing the file checks again.
    fn check_unlocked(&self, key: &Key, precondition: &Precondition) -> Result<()> {
        if *precondition == Precondition::None {
            return Ok(());
        }
        let stat = read::stat(&self.root, self.layout.path_encoding.key_path(key).as_str())?;
        check_precondition(precondition, stat.as_ref().map(FileVersion::from_stat))
    }

    /// Returns the staging directory of this store. Creates it first if this is the first write.
    fn staging_dir(&self) -> Result<Arc<StagingDir>> {
        let mut staging_dir = self.staging_dir.lock();
        if let Some(existing) = &*staging_dir {
            return Ok(existing.clone());
        }
        let created = StagingDir::reuse_or_create(&self.root, &self.environment)?;
        Ok(staging_dir.insert(created).clone())
    }
}
