//! The keys and records that the command and other crates of Leasehold use directly.
//!
//! This module is outside of the promise of compatibility. Keys are relative to a namespace.

use crate::{election, lease, locks::session, membership, preflight};
pub use crate::{
    live_holder::live_holder,
    locks::client::{read_table_record, table_records},
    membership::record::heartbeat_key,
    periodic_run::{PeriodicRun, RunStart},
    sequences::floor::STORE_FLOOR,
    shards::counts::{SHARD_COUNTS, restore_shard_counts},
};

/// The folder of the records that name the host of each shard's data.
pub const SHARD_DATA: &str = "_cluster/shard-data/";

/// Returns the folders of locks, elections and members, each with a final slash.
pub fn folders() -> [String; 3] {
    [lease::PREFIX, election::keys::PREFIX, membership::record::PREFIX].map(|prefix| format!("{prefix}/"))
}

/// Returns the folder with the metadata of each member, with a final slash.
pub fn nodes_folder() -> String {
    format!("{}/nodes/", membership::record::PREFIX)
}

/// Returns the key of the lock or lease `name`.
pub fn lock_key(name: &str) -> String {
    format!("{}/{name}", lease::PREFIX)
}

/// Returns the folder of the tables of locks.
pub fn tables_folder() -> String {
    lock_key(crate::locks::state::TABLES)
}

/// Returns the key of the session `id`, or the folder of all sessions if `id` is empty.
pub fn session_key(id: &str) -> String {
    lock_key(&session::name(id))
}

/// Returns the key of the leader's lease in the election `name`.
pub fn leader_key(name: &str) -> String {
    format!("{}/{name}/{}", election::keys::PREFIX, election::keys::LEADER)
}

/// Returns `true` if the test of a store's conditional writes uses `key`.
pub fn is_preflight(key: &str) -> bool {
    key.strip_prefix(preflight::races::PREFIX).is_some_and(|rest| rest.starts_with('/'))
}
