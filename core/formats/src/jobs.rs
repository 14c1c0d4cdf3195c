//! The names of the records that only jobs write below `_leasehold/`, or the starts of these names.

/// The notes that start a grace period.
pub const DEFERRED: &str = "deferred/";
/// The trash.
pub const TRASH: &str = "kept/";
/// The name of the hot store, in its cold store.
pub const HOT_STORE: &str = "hot-store";
/// The result of the last tier run.
pub const LAST_TIER_RUN: &str = "last-pass";
/// The copies of the records of a combined store around the tiers.
pub const OUTER_RECORDS: &str = "outer/";
/// The filters of the keys that were read from the tiers.
pub const READS: &str = "reads/";
/// The index of a replica.
pub const INDEX_OF: &str = "index-of-";
/// The result of the last sync of a replica.
pub const SYNC_OF: &str = "pass-of-";

/// All of these, and the record of a restore from a replica.
///
/// Ids, roles and origins are missing, because programs write them too.
pub(crate) const ALL: [&str; 9] = [
    DEFERRED,
    TRASH,
    HOT_STORE,
    LAST_TIER_RUN,
    OUTER_RECORDS,
    READS,
    INDEX_OF,
    SYNC_OF,
    crate::mirror::Started::NAME,
];
