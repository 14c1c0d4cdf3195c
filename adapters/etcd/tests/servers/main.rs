//! Tests on real etcd servers, which each test starts for itself.
//!
//! The program `etcd` is the one in the variable `LEASEHOLD_TEST_ETCD`, or the one on the `PATH`.
//! Without it, the tests are skipped.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod access;
mod conditions;
mod conformance;
mod failover;
mod full;
mod hangs;
mod lost_responses;
mod names;
mod released;
mod slow_lists;
mod watch;
