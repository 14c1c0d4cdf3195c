//! Tests of the `leasehold` command. Each one runs the real binary.
//!
//! Each command has a module, and `data` has those that read and write values. `compatibility`,
//! `manual`, `mistakes`, `outages`, `stack` and `stores` cover several commands. Fixtures that
//! several of these modules use are in `support`.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod adopt;
mod cert;
mod check;
mod cluster;
mod compatibility;
mod conformance;
mod data;
mod demo;
mod detach;
mod elect;
mod error_texts;
mod geo;
mod ids;
mod init;
mod lock;
mod locks;
mod log;
mod maintain;
mod manual;
mod migrate;
mod mirror;
#[cfg(target_os = "linux")]
mod mistakes;
#[cfg(feature = "raft")]
mod node;
mod outages;
mod partitions;
mod rekey;
mod routes;
mod serve;
mod snapshot;
mod stack;
mod stores;
mod support;
mod tier;
mod transact;
mod ui;
mod update;
mod upgrade;
