//! Tests of groups whose members run in this process.

#![expect(clippy::unwrap_used, reason = "a failed assumption fails the test")]

mod access;
mod batches;
mod capacity;
mod conformance;
mod copies;
mod damage;
mod failover;
mod formats;
mod local_reads;
mod lost_responses;
mod membership;
mod other_groups;
mod recovery;
mod sessions;
