//! Distributed coordination on any store with compare-and-swap: leases, locks, elections and more.
//!
//! It needs no server and no synchronised clocks. All state is kept in records of the
//! [`Store`](leasehold_core::Store), which are only changed by conditional writes.
//!
//! # Which type to use
//!
//! | Task | Type |
//! |---|---|
//! | Let one process at a time do a job | [`Leases`] |
//! | Use exclusive and shared locks, semaphores, several locks at once | [`Locks`] |
//! | Elect a leader and publish its address | [`Elections`] |
//! | Write data that only the current holder may change | [`FencedStore`] |
//! | Keep such data in memory, and let many updates share one put | [`Cell`] |
//! | Find out which nodes are running | [`membership`] |
//! | Distribute shards over the nodes, and route requests to them | [`shards`] |
//! | Generate unique numbers | [`IdAllocator`] for ranges, [`Counter`] for single numbers |
//! | Wait for a number of events | [`Latch`] |
//! | Wait until a number of processes are ready | [`Locks::barrier`] |
//! | Be notified when a key or prefix changes | [`Watch`] |
//! | Find out whether a bucket is safe for compare-and-swap | [`test_conditional_writes`] |
//! | Test a takeover without waiting for it | [`TokioClock`] |
//!
//! [`Leases`] and [`Locks`] both provide mutual exclusion. A lease is renewed on its own and costs
//! one write for each third of its time to live. All locks of a process share one renewed session,
//! so use [`Locks`] for more than a few names.
//!
//! # Guarantees
//!
//! - **L1:** The [`Token`] increases with each new holder and never restarts.
//! - **L2:** Each fencing token belongs to one run of one node. After a restart, a node gets a new
//!   token.
//! - **L3:** A record is only changed by a conditional write over the version that was read.
//! - **L4:** Two holders are never valid at the same time, if the rates of all clocks are within
//!   1 % of real time. A wrong wall clock on the store, or on the nodes, does not matter. Only
//!   errors on both sides that agree with each other can end a lease early.
//! - **L5:** After a new holder has read or written a key through its [`FencedStore`], no fenced
//!   write with an older fencing token changes that key. This does not depend on clocks. Reading a
//!   [`Cell`] does not count.
//!
//! L4 prevents wasted work. It does not protect data: a process can be paused between checking its
//! lease and writing. L5 protects data, so write through a [`FencedStore`].

mod age;
mod call;
mod cas_record;
mod conditional_write;
pub mod election;
mod fenced;
mod history;
mod latch;
mod lease;
mod live_holder;
pub mod locks;
pub mod membership;
mod name;
mod node;
mod outage;
mod outdated;
mod periodic_run;
mod preflight;
#[doc(hidden)]
pub mod records;
mod request_limit;
mod sequences;
pub mod shards;
mod task;
#[cfg(test)]
mod testing;
mod token;
mod tokio_clock;
mod ttl;
mod wait;
mod watch;

pub use election::{Elections, Leadership};
pub use fenced::{Cell, CellList, FencedList, FencedPut, FencedRecord, FencedStore};
pub use latch::Latch;
#[doc(hidden)]
pub use lease::renewal::spawn_background;
pub use lease::{Acquire, EndReason, Lease, LeaseState, LeaseView, Leases};
pub use locks::{Deadlock, Lock, Locks};
pub use name::NodeName;
pub use node::Node;
pub use preflight::test_conditional_writes;
pub use sequences::{Counter, IdAllocator, IdRange, IdSkip, SequenceRecord};
pub use token::Token;
pub use tokio_clock::TokioClock;
pub use ttl::Ttl;
pub use wait::Wait;
pub use watch::{KeyWatch, PrefixChanges, PrefixWatch, Watch};
