//! Tests that the command behaves as the manual describes.

mod documents;
#[cfg(feature = "raft")]
mod drills;
mod help;
#[cfg(feature = "raft")]
mod monitoring;
#[cfg(feature = "raft")]
mod outage_table;
