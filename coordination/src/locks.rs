//! Locks: exclusive and shared locks, semaphores, several locks at once, and barriers.
//!
//! - `client` is the entry point, `request` and `multi_request` are the requests, and `lock` is the
//!   acquired [`Lock`].
//! - `acquisition` waits for a lock, and `release` releases it. `break_lock` ends its holders.
//! - `first_read` starts a request while the store is not checked yet.
//! - `dropped_claims` withdraws the requests that a caller has dropped.
//! - `pace` decides how often a waiting request reads.
//! - `state` is the algorithm without input or output: the holders and the queue of one lock.
//! - `record` finds that state, which can be in a `table`. `table_scan` reads whole tables.
//! - `session` keeps all locks of a process alive, and detects processes that have stopped.
//! - `owner`, `wait_for_graph` and `deadlock_detection` find deadlocks.

mod acquisition;
mod barrier;
mod barrier_state;
mod break_lock;
pub(crate) mod client;
mod deadlock;
mod deadlock_detection;
mod dropped_claims;
mod first_read;
mod inner;
mod lock;
mod mode;
mod multi_request;
mod owner;
mod pace;
mod record;
mod release;
mod request;
pub(crate) mod session;
mod session_checks;
pub(crate) mod state;
pub(crate) mod table;
mod table_scan;
mod view;
mod wait_for_graph;

pub use barrier::BarrierRequest;
pub use client::{Connect, Locks};
pub use deadlock::{Deadlock, WaitEdge};
pub use lock::Lock;
pub use multi_request::MultiLockRequest;
pub use request::LockRequest;
pub use view::{LockView, Participant, SessionView};
