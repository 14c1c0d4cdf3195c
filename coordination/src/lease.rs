//! Leases: one holder at a time, renewed in the background.
//!
//! - `leases` and `acquire` are the entry points, `handle` is the acquired [`Lease`].
//! - `renewal` renews a lease, on the thread in `renewal/thread`.
//! - `machine` is the algorithm. `driver` performs its commands on the store.
//! - `monitor` finds out when a lease is free, without acquiring it.
//! - `record` is the stored format.

mod acquire;
mod acquire_task;
mod cache;
pub(crate) mod driver;
mod handle;
mod holder_process;
mod inner;
mod leases;
pub(crate) mod machine;
mod monitor;
pub(crate) mod observation;
pub(crate) mod record;
pub(crate) mod renewal;
pub(crate) mod validity;

pub use acquire::Acquire;
pub(crate) use acquire_task::CountDeletion;
pub use handle::Lease;
pub use leases::{LeaseView, Leases};
pub(crate) use monitor::Availability;
pub use record::LeaseState;
pub use validity::EndReason;

/// The key prefix of lease and lock records.
pub(crate) const PREFIX: &str = "_locks";
