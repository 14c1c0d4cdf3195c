//! The record of the restore of a mirror.

use serde::{Deserialize, Serialize};

/// The start of the record of a multi-primary key, in any format.
pub const MULTI_PRIMARY_MAGIC: &str = "leasehold-geo/";

/// The record that allows a restore to continue although the new primary has keys.
///
/// It exists until the replicas follow that store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Started {
    /// The version of the record.
    pub format: u32,
    /// The ID of the combined store.
    pub composite: String,
    /// The fingerprints that the replicas had before the first value was restored. Format 1 has
    /// none.
    #[serde(rename = "copies", default)]
    pub replicas: Vec<u64>,
    /// Whether a read-only restore has ended. Programs may have used the store since.
    #[serde(default)]
    pub is_filled: bool,
}

impl Started {
    /// The name of the record in the folder of Leasehold's records.
    pub const NAME: &str = "restore";
}
