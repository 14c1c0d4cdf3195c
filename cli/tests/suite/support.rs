//! The fixtures that the tests of several commands share.

#[cfg(feature = "raft")]
pub(crate) mod admin;
pub(crate) mod browser;
pub(crate) mod bucket;
#[cfg(target_os = "linux")]
pub(crate) mod faketime;
pub(crate) mod log_faults;
#[cfg(all(feature = "raft", target_os = "linux"))]
pub(crate) mod network;
mod process;
#[cfg(feature = "raft")]
pub(crate) mod site;
pub(crate) mod ui;
pub(crate) mod workspace;

pub(crate) use process::*;
