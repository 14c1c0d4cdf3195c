//! The namespace in a store that belongs to one run.

use std::{path::Path, time::Duration};

use leasehold_coordination::Wait;
use leasehold_core::{Environment, Result, Store};
use leasehold_fs::Fs;
use tempfile::TempDir;

use crate::failed;

/// The time for which the deletion of one key is retried.
const MAX_OUTAGE: Duration = Duration::from_secs(10);

/// The data of a run.
#[derive(Debug)]
pub(crate) struct Workspace {
    pub(crate) namespace: String,
    /// The store, limited to the namespace.
    pub(crate) store: Store,
    /// The temporary directory of the store, if the run created one.
    pub(crate) directory: Option<TempDir>,
}

impl Workspace {
    /// Creates a new namespace in `store`, or in a temporary directory if there is no store.
    pub(crate) async fn create(store: Option<Store>) -> Result<Self> {
        let namespace = format!("demo-{}", &Environment::default().random_id()[..16]);
        let (store, directory) = match store {
            Some(store) => (store, None),
            None => {
                let directory = tempfile::Builder::new().prefix("leasehold-demo-").tempdir();
                let directory = directory.map_err(|error| failed(format!("{error}; set TMPDIR")))?;
                (open_directory(directory.path()).await?, Some(directory))
            }
        };
        Ok(Self { store: store.namespace(&namespace)?, namespace, directory })
    }

    /// Deletes all data of the run.
    pub(crate) async fn remove(self) -> Result<()> {
        if let Some(directory) = self.directory {
            return directory.close().map_err(failed);
        }
        for entry in self.store.list("").await? {
            // All nodes have ended, so a delete with an unknown outcome can be repeated.
            Wait::For(MAX_OUTAGE).until_available(|| self.store.delete(&entry.key)).await?;
        }
        Ok(())
    }

    /// Keeps the data and returns its location.
    pub(crate) fn keep(self) -> String {
        self.directory.map_or(self.store.to_string(), |directory| directory.keep().display().to_string())
    }
}

/// Opens the temporary directory of a run. It is deleted with the run, so writes need not be
/// durable.
pub(crate) async fn open_directory(path: &Path) -> Result<Store> {
    Ok(Store::new(Fs::open(path).create(true).durable(false).await?))
}
