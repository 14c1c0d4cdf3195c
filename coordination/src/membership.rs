//! Cluster membership: which nodes take part, what they report about themselves, and which are
//! dead.
//!
//! A node [joins](Members::join) and then sends heartbeats: it writes a few bytes under
//! `_cluster/members/heartbeats/` at least three times in its time to live. Its metadata is stored
//! under `_cluster/members/nodes/` and written only when it changes. Any process can
//! [list](Members::list) the members with one list request; only changed metadata is read.
//!
//! Each observer measures with its own clock. It treats a node as dead if it saw no heartbeat for
//! the node's time to live, plus an allowance for different clock rates. This takes nothing from
//! the node: leases protect what it owns. Membership is for choosing nodes for new work, and for
//! display.
//!
//! # Cost
//! With a time to live `t`, a node sends four heartbeats in `t` on average. Each costs one put and
//! one read without content. An observer that waits for changes sends as many list requests, and
//! one more for each change if the store reports changes.
//!
//! With the default of 30 s, each node sends 480 puts and 480 reads an hour, and each observer 480
//! list requests. Each key has one writer, which writes every 5 to 10 s. This respects stores that
//! accept only one write per second for a key.

mod client;
mod failure_detector;
mod member;
mod metadata;
pub(crate) mod record;
mod removal;
mod roster;
mod view;

pub use client::Members;
pub use failure_detector::FailureDetector;
pub use member::{Join, LeaveReason, Member};
pub use metadata::{NodeMetadata, Role};
pub(crate) use record::read_heartbeat;
pub(crate) use removal::{Removal, Remover};
pub use view::{MemberState, MemberView, Membership, MembershipView};
