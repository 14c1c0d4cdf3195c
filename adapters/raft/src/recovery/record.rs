//! [`RecoveryRecord`]: the file that says that a directory was recovered, or replaced.

use leasehold_core::{Error, ErrorKind, Result, Store};
use serde::{Deserialize, Serialize};

const KEY: &str = "recovery";

/// The content of the file, as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RecoveryRecord {
    /// The ids of the clusters to which the directory has belonged.
    pub(crate) former_groups: Vec<u64>,
    /// Whether a recovery has changed only some of the files.
    pub(crate) is_incomplete: bool,
    /// Whether the recovery of another directory has replaced the cluster of this one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_replaced: bool,
}

impl RecoveryRecord {
    /// Returns an empty record if the directory was never recovered.
    pub(crate) async fn read(state: &Store) -> Result<Self> {
        let Some(file) = state.get(KEY).await? else { return Ok(Self::default()) };
        serde_json::from_slice(&file.bytes().await?)
            .map_err(|_| Error::new(ErrorKind::Corrupt, "state/recovery has invalid content"))
    }

    /// Prevents all further starts with this directory, unless it is recovered itself.
    pub(crate) async fn set_replaced(state: &Store) -> Result<()> {
        Self { is_replaced: true, ..Self::read(state).await? }.write(state).await
    }

    pub(super) async fn write(&self, state: &Store) -> Result<()> {
        state.put(KEY, serde_json::to_vec(self).expect("numbers are valid JSON")).await.map(drop)
    }
}
