//! Unique numbers: `counter` returns single ones, `ids` allocates ranges.
//!
//! `pool` contains the free IDs, and `range` is an allocated range. `restore` skips the numbers
//! that a backup does not know, `skip` says how far, and `floor` remembers it.

mod counter;
pub(crate) mod floor;
pub(crate) mod ids;
pub(crate) mod pool;
pub(crate) mod range;
mod restore;
mod skip;

pub use counter::Counter;
pub use ids::IdAllocator;
pub use range::IdRange;
pub use restore::SequenceRecord;
pub use skip::IdSkip;
