//! Tools that the tests of several crates share.
//!
//! A tool that needs another part of Leasehold than `core` is a feature, so that the tests of a
//! crate compile only what they use.

#![expect(clippy::unwrap_used, reason = "a tool fails its test by panicking")]

pub mod callers;
#[cfg(feature = "captured-log")]
mod captured_log;
mod clock;
#[cfg(feature = "coordinators")]
pub mod coordinators;
pub mod effort;
#[cfg(feature = "etcd")]
pub mod etcd;
mod file_modes;
mod fixed_age;
#[cfg(target_os = "linux")]
pub mod fuse;
mod hooks;
pub mod listing;
#[cfg(feature = "minio")]
pub mod minio;
mod mounted;
#[cfg(feature = "poor-network")]
pub mod poor_network;
#[cfg(all(unix, feature = "postgres"))]
pub mod postgres;
#[cfg(feature = "processes")]
pub mod processes;
#[cfg(all(unix, feature = "raft"))]
pub mod raft;
mod random;
#[cfg(feature = "relayed")]
pub mod relayed;
mod skip;
mod stop;
mod text;
mod wait;

#[cfg(feature = "captured-log")]
pub use captured_log::CapturedLog;
pub use clock::{TestClock, with_wall_time};
pub use file_modes::obey_file_modes;
pub use fixed_age::FixedAge;
pub use hooks::{Hooked, Hooks};
pub use mounted::Mounted;
pub use random::{SameNumber, SeededRandom};
pub use skip::skip;
pub use stop::{Moment, Stop};
pub use text::text;
pub use wait::{wait_for, wait_for_at_most, wait_until};
