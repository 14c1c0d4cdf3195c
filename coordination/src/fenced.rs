//! Fenced writes: they are rejected once a newer holder has used the key.
//!
//! `store` contains the type and its read and write loops, `commit` the single conditional write,
//! and `header` the stored format. `cell` keeps values in memory, and `alarm` finds those that are
//! due. The other files add methods to [`FencedStore`].

mod adopt;
pub(crate) mod alarm;
mod cell;
mod commit;
mod header;
mod list;
mod put;
mod record;
mod restore;
mod store;
mod transaction;
mod update;

pub use cell::{Cell, CellList};
pub(crate) use cell::{CellCache, DEFAULT_MAX_CELL_BYTES, OwnedCells};
pub use list::FencedList;
pub use put::FencedPut;
pub use record::FencedRecord;
pub use store::FencedStore;
pub(crate) use store::VersionCache;

#[cfg(test)]
mod tests;
