//! Layers: adapters that add behaviour to another adapter.

#[cfg(feature = "atomic")]
pub use leasehold_atomic::Atomic;
#[cfg(feature = "composites")]
pub use leasehold_composites::{
    Deferred, Geo, Migration, Mirror, Partitioned, Route, Tiered, check_clone_ids, check_detach,
    check_layers, detach, is_member, renew_clone_id,
};
#[cfg(feature = "verify")]
pub use leasehold_layers::Verify;
pub use leasehold_layers::{
    Batch, Cache, CacheStats, Fault, FaultInjection, Gate, InjectedFaults, Limit, Metrics, MetricsSnapshot,
    Namespace, OperationKind, ReadOnly, Retry, Timeout, Trace,
};
#[cfg(feature = "compress")]
pub use leasehold_layers::{Codec, Compress};
#[cfg(feature = "encrypt")]
pub use leasehold_layers::{Encrypt, KeyRing};

/// Types for [`Geo`]: siblings of multi-primary keys, and changes of their patterns.
#[cfg(feature = "composites")]
pub mod geo {
    pub use leasehold_composites::{GeoConflict, GeoPatternChange, GeoValue};
}

/// Types for [`Migration`]: its store, plans and results.
#[cfg(feature = "composites")]
pub mod migration {
    pub use leasehold_composites::{
        CopyStats, MigratingStore, MigrationPlan, Release, RemainingValues, Verification,
    };
}

/// Types for [`Mirror`]: its store, the state of replicas, and restores.
#[cfg(feature = "composites")]
pub mod mirror {
    pub use leasehold_composites::{
        CopiesPlan, CopyStatus, KeptCopy, MirrorCheck, MirrorOptions, MirrorStats, MirrorStore, RestorePlan,
        RestoreStats,
    };
}

/// Types for [`Partitioned`]: its store, and moves of partitions.
#[cfg(feature = "composites")]
pub mod partitioned {
    pub use leasehold_composites::{MoveOptions, MoveStats, PartitionRange, PartitionedStore, PlannedMove};
}

/// Types for [`Route`]: changes of routes.
#[cfg(feature = "composites")]
pub mod route {
    pub use leasehold_composites::{RouteChange, RoutePlan, RouteStats};
}

/// Types for [`Tiered`]: its store, runs, and changes of its stores.
#[cfg(feature = "composites")]
pub mod tiered {
    pub use leasehold_composites::{
        TierChange, TierChangeReport, TierPass, TierPassOptions, TierUsage, TieredStore, TieringStats,
    };
}
