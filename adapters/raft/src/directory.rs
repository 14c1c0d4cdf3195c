//! Opens the directory of a member.

use std::{
    fs::{DirBuilder, File},
    os::unix::fs::DirBuilderExt,
};

use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_fs::Fs;

use crate::{
    NodeBuilder,
    engine::{Log, SnapshotFiles, cannot_open},
    log_end::LogEnd,
};

/// The log and the snapshots of a member. No other process can open them while the log is in use.
pub(crate) struct Files {
    pub(crate) log: Log,
    pub(crate) snapshots: SnapshotFiles,
}

impl NodeBuilder {
    /// Adds the next steps to an error about damaged files.
    pub(crate) fn with_cure(&self, error: Error) -> Error {
        if error.kind() != ErrorKind::Corrupt {
            return error;
        }
        // Omit the original next step, which does not apply to the files of a member.
        let fact = error.fact();
        Error::new(ErrorKind::Corrupt, format!("{:?} is damaged: {fact}; {}", self.directory, self.cure()))
    }

    /// Returns the steps that replace this member. The cluster refuses each one that is too early.
    pub(crate) fn cure(&self) -> String {
        format!(
            "keep this directory, start the other members, run `leasehold node remove FILE {}` with the \
             file of one of them, then start this member with a new `directory` and their addresses in \
             `peers`; if the others are no majority, use `leasehold node recover` with an intact one, or \
             restore a backup into a new cluster",
            shlex::try_quote(&self.name).unwrap_or("NAME".into())
        )
    }

    /// Returns the store with all files except the log. Creates the directory if it is missing.
    pub(crate) async fn open_state(&self) -> Result<Store> {
        // Other users of the machine must not read the values.
        match DirBuilder::new().mode(0o700).create(&self.directory) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => {
                let message = format!("{:?} cannot be created: {error}; create its parent", self.directory);
                return Err(Error::invalid_input(message));
            }
            _ => {}
        }
        Ok(Store::new(Fs::open(self.directory.join("state")).create(true).await?))
    }

    /// Opens and checks the log and the snapshots. Unless `has_log` is set, the log can be new.
    pub(crate) async fn open_files(&self, state: &Store, has_log: bool) -> Result<Files> {
        // A log has at least one record.
        let min_end = LogEnd::read(state).await?.max(has_log.into());
        let directory = self.directory.clone();
        let open = move || {
            let log = directory.join("log");
            DirBuilder::new().mode(0o700).recursive(true).create(&log).map_err(cannot_open)?;
            File::open(directory).and_then(|directory| directory.sync_all()).map_err(cannot_open)?;
            Log::open(&log, min_end)
        };
        let log = tokio::task::spawn_blocking(open).await.map_err(|error| cannot_open(error.into()))??;
        let snapshots = SnapshotFiles::open(state.namespace("snapshots")?, log.purged()).await?;
        Ok(Files { log, snapshots })
    }
}
