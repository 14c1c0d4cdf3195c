//! Opens the data that released versions wrote, reads all of it, and continues to write.
//!
//! The samples are in `tests/samples/`. If one of these tests fails, users could not open their
//! data after an update. So change the code, and never the sample.

#![expect(clippy::unwrap_used, reason = "a failed assumption fails the test")]

mod backends;
mod bridge;
mod composites;
mod content;
mod coordination;
mod fields;
#[cfg(feature = "raft")]
mod group;
mod records;
mod router;
mod s3_endpoint;
mod sample;
mod shards;
mod snapshots;
