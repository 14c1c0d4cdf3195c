//! Tests of groups whose members run in this process.

#![expect(clippy::unwrap_used, reason = "a failed assumption fails the test")]

mod capacity;
mod cluster;
mod conformance;
mod failover;
mod lost_responses;
mod membership;
