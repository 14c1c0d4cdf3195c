//! Leader election. An election is a lease whose fencing token is the term.

mod campaign;
mod elections;
pub(crate) mod keys;
mod leadership;

pub use campaign::Campaign;
pub use elections::{Elections, LeaderView};
pub use leadership::Leadership;
