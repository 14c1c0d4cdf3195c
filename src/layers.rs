//! Layers: adapters that add behaviour to another adapter.

#[cfg(feature = "atomic")]
pub use leasehold_atomic::Atomic;
#[cfg(feature = "composites")]
pub use leasehold_composites::{
    CopiesPlan, CopyStats, CopyStatus, Deferred, Geo, GeoConflict, GeoPatternChange, GeoValue, KeptCopy,
    MigratingStore, Migration, MigrationPlan, Mirror, MirrorCheck, MirrorOptions, MirrorStats, MirrorStore,
    MoveOptions, MoveStats, PartitionRange, Partitioned, PartitionedStore, PlannedMove, Release,
    RemainingValues, RestorePlan, RestoreStats, Route, RouteChange, RoutePlan, RouteStats, TierChange,
    TierChangeReport, TierPass, TierPassOptions, TierUsage, Tiered, TieredStore, TieringStats, Verification,
    check_detach, detach, is_member,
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

// A released program may enable a feature only on `leasehold-layers`, which `cfg` cannot detect.
#[cfg(not(all(feature = "compress", feature = "encrypt", feature = "verify")))]
#[doc(hidden)]
#[allow(unused_imports, unreachable_pub, reason = "it adds nothing unless such a feature is set")]
pub use leasehold_layers::*;
