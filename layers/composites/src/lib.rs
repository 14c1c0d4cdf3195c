//! Layers that combine several stores into one.
//!
//! The result is a [`Store`](leasehold_core::Store) again, with all promises of the contract. Each
//! key belongs to one of the combined stores, which decides all conditional writes of the key. So
//! any number of processes can use the same stores.
//!
//! - [`Migration`] replaces a store with another one while processes use it.
//! - [`Partitioned`] divides the keys between several stores, and moves them while they are used.
//! - [`Geo`] stores each key in the region where it is used, with replicas in the others. It can
//!   also accept writes of some keys in every region.
//! - [`Mirror`] keeps replicas of a store in other stores.
//! - [`Route`] chooses the store of a key by patterns.
//! - [`Tiered`] moves unused values to a cheaper store.
//!
//! [`Deferred`] stands in for an underlying store that cannot be opened when a process starts.

mod agreement;
mod anywhere;
mod deferred;
mod detach;
mod gates;
mod geo;
mod merge_lists;
mod migration;
mod mirror;
mod overlay;
mod partitioned;
mod phase_record;
mod placeholders;
mod put_copy;
mod reserved_attributes;
mod reserved_keys;
mod route;
mod same_value;
mod scan;
mod size_limits;
#[cfg(test)]
mod store_content;
mod tiered;
mod watch_all;

pub use agreement::{check_clone_ids, check_layers, is_member, renew_clone_id};
pub use anywhere::{GeoConflict, GeoValue};
pub use deferred::Deferred;
pub use detach::{check_detach, detach};
pub use geo::{Geo, GeoPatternChange};
pub use migration::{
    CopyStats, MigratingStore, Migration, MigrationPlan, Release, RemainingValues, Verification,
};
pub use mirror::{
    CopiesPlan, CopyStatus, KeptCopy, Mirror, MirrorCheck, MirrorOptions, MirrorStats, MirrorStore,
    RestorePlan, RestoreStats,
};
pub use partitioned::{MoveOptions, MoveStats, PartitionRange, Partitioned, PartitionedStore, PlannedMove};
pub use route::{Route, RouteChange, RoutePlan, RouteStats};
pub use tiered::{
    TierChange, TierChangeReport, TierPass, TierPassOptions, TierUsage, Tiered, TieredStore, TieringStats,
};
