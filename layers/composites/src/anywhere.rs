//! The keys of a [`Geo`](crate::Geo) store that every region writes.
//!
//! Each region has a record of such a key, and changes it only by conditional writes. Records can
//! be merged in any order and any number of times, so late and repeated messages do no harm.

mod adapter;
mod conflict;
mod format;
mod record;
mod region;
mod regions;
mod replicas;
mod replication;
mod sync;
#[cfg(test)]
mod tests;

pub(crate) use adapter::{AnywhereAdapter, MissingReads};
pub use conflict::{GeoConflict, GeoValue};
pub(crate) use regions::Regions;
pub(crate) use replicas::Replicas;
pub(crate) use replication::Replication;
