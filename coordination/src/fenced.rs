//! Fenced writes: they are rejected once a newer holder has used the key.
//!
//! `store` contains the type and its read and write loops, `commit` the single conditional write,
//! `queue` the order of writers, and `header` the stored format. `cell` keeps values in memory. The
//! other files add methods to [`FencedStore`].

mod adopt;
mod cell;
mod commit;
mod header;
mod list;
mod put;
mod read_limit;
mod record;
mod restore;
mod store;
mod transaction;
mod update;

pub use cell::Cell;
pub(crate) use cell::{CellCache, DEFAULT_MAX_CELL_BYTES, OwnedCells};
pub use list::FencedList;
pub use put::FencedPut;
pub(crate) use read_limit::ReadLimit;
pub use record::FencedRecord;
pub use store::FencedStore;
pub(crate) use store::VersionCache;

#[cfg(test)]
mod tests;
