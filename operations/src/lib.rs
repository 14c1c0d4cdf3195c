//! The operations of the command `leasehold`: maintenance, checks, backup and recovery.
//!
//! An [`Operation`] checks its stores and returns a [`Plan`]. Executing the plan yields typed
//! [reports](Report). Nothing here prints: messages and progress go to the [`Observer`] of a
//! [`Context`]. The fields of an operation have the names of the flags that set them.
//!
//! Applications use [`service`] as `leasehold::maintenance`. All other items can change in any
//! release.

#![cfg(unix)]

pub mod adopt;
pub mod check;
mod contested;
mod context;
pub mod detach;
mod error;
pub mod health;
pub mod ids;
pub mod logs;
pub mod maintain;
pub mod migrate;
pub mod mirror;
pub mod node_name;
mod operation;
pub mod partitions;
mod recovery;
pub mod rekey;
pub mod routes;
pub mod service;
pub mod snapshot;
pub mod stores;
mod summary;
pub mod text;
pub mod tier;

pub use context::{Context, Handle, Meter, Mode, Observer, Progress};
pub use error::explain;
pub use operation::{Emit, Operation, Plan, Report};
pub use summary::{Severity, Status, Summary};
