//! Large transfers over a network that is slow, distant or breaks. The adapters share this code.

mod abort;
mod download;
mod link;
mod shared_step;
mod sts;
mod upload;

pub use abort::{PendingAbort, aborts_sent};
pub use link::{Link, Outage, Upload};
pub use shared_step::SharedStep;
pub use sts::STS_OUTAGE_CODES;
pub use upload::{MAX_PARTS, PartSizes, send_parts};
