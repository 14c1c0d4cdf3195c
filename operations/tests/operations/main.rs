//! Tests that run the operations in this process, on directories, and assert their typed results.
//!
//! Each operation has a module. The crate `leasehold-cli` tests arguments, output and exit codes.

#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod adopt;
mod check;
mod detach;
mod dry_run;
#[cfg(target_os = "linux")]
mod failed_reads;
mod fixture;
mod geo;
mod log_repair;
mod maintain;
mod migrate;
mod mirror;
mod partitions;
mod read_only;
mod rekey;
mod routes;
mod service;
mod snapshot;
mod tier;
