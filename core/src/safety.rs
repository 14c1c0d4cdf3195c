//! The rules that keep background work from destroying the last copy of a value.
//!
//! Combined stores, snapshots and the command share this code. Applications do not need it, and it
//! is outside of the promise of compatibility. The records that it stores are inside.
//!
//! - [`StoreId`] identifies a store. A URL cannot, because it may name another store tomorrow.
//! - [`Gate`] performs all deletions and overwrites that no caller has asked for.
//! - [`InternalFolder`] defines the keys in which Leasehold stores its own state.

mod gate;
mod generation;
mod grace;
mod internal_folder;
mod store_id;

pub use gate::{DEFAULT_GRACE, Evidence, Gate, GateOptions};
pub use grace::{Deferred, Kept, KeptValues};
pub use internal_folder::InternalFolder;
pub use store_id::StoreId;

/// The first bytes of each value that a fenced store has written.
pub const FENCED_PREFIX: &str = "leasehold-fenced/";
