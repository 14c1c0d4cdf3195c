//! Deterministic simulation of the complete coordinators, with simulated time, network and
//! machines.
//!
//! The seed determines a run: there is one thread, a virtual clock and one random generator.
//!
//! - `executor` runs the tasks of several machines. Each machine has its own clocks, which can be
//!   fast or slow.
//! - `network` is a store whose connections delay, lose and repeat requests.
//! - `scenario` crashes, pauses and disconnects machines, then repairs everything and checks that
//!   all processes finish.
//! - `invariants` checks each applied write, which `records` parses. `exclusion` checks the
//!   holders.
//! - The other modules are workloads.
//!
//! A failure prints its seed. `LEASEHOLD_SEED=17 cargo test -p leasehold-coordination
//! simulation::locks` repeats that run. `LEASEHOLD_SEEDS=10000` runs more seeds, and
//! `LEASEHOLD_EFFORT=full` runs ten times the default.

mod alarms;
mod barriers;
mod cells;
mod elections;
mod exclusion;
mod executor;
mod fenced;
mod invariants;
mod leases;
mod locks;
mod network;
mod next_in_queue;
mod program;
mod records;
mod regressions;
mod routers;
mod scenario;
mod sequences;
mod shards;
mod simulated_store;
mod takeover_latency;

pub(crate) use executor::{adopt, adopt_user_task};
