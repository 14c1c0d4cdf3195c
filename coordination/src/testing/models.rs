//! Exhaustive model checking of the coordinators' state machines with
//! [`stateright`](https://docs.rs/stateright). The modelled store loses responses, and delays and
//! repeats writes.
//!
//! Every participant can be paused at any point, for any time. Each model is explored completely.
//! Its test limits the numbers of lost responses, expired sessions, crashes and cancelled requests.
//!
//! Each model tests the shipped state machines. It replaces the code around them, which sends
//! requests:
//!
//! - `lease`: `AcquireMachine`, `RenewMachine` and the record of a lease. 189,000 states with a
//!   lost response, 201,000 with a crash and a release. With a fast clock, there are 65,000.
//! - `fenced`: the history of a fenced record. 91,000 states with three holders.
//! - `locks`: `LockState`. 78,000, 76,000, 21,000 and 68,000 states.
//! - `lock_table`: `TableState`, with two names and four clients.
//! - `ids`: `Pool`, `IdRange` and the state of each range. 98,000 and 72,000 states.
//! - `map`: `ShardMap` and `plan`. All maps of three nodes and three shards, which are 27,000
//!   states, twice.
//! - `shards`: `ShardMap` and `plan` with several leaders. 100,000, 280,000 and 31,000 states.
//!
//! With `LEASEHOLD_EFFORT=full`, all of them take about 45 s of processor time. `scripts/mutations`
//! checks that they detect faults.

mod fenced;
mod ids;
mod lease;
mod lock_table;
mod locks;
mod lossy_record;
mod map;
mod shards;

use std::{
    fmt::{self, Debug, Write},
    hash::{DefaultHasher, Hash, Hasher},
};

use leasehold_core::Version;
use leasehold_testkit::effort::is_full;
use stateright::{Checker, Expectation, HasDiscoveries, Model};

/// Maximum number of states that are explored without full effort.
const MAX_STATES_LIGHT: usize = 10_000;

/// Explores all states and checks the properties of the model.
///
/// Without full effort, explores only the states with the shortest paths, and only looks for
/// counterexamples.
fn explore<M>(model: M)
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static,
    M::Action: Clone + Debug + PartialEq + Send + Sync + 'static,
{
    let checker = model.checker().threads(2).finish_when(HasDiscoveries::AnyFailures);
    if is_full() {
        return checker.spawn_bfs().join().assert_properties();
    }
    let result = checker.target_state_count(MAX_STATES_LIGHT).spawn_bfs().join();
    for property in result.model().properties() {
        if property.expectation != Expectation::Sometimes
            && let Some(path) = result.discovery(property.name)
        {
            panic!("{:?} does not hold: {path}", property.name);
        }
    }
}

/// Hashes the debug output of a value. For types that contain an error and cannot implement
/// [`Hash`].
fn debug_hash(value: &impl Debug) -> u64 {
    struct HashWriter(DefaultHasher);

    impl Write for HashWriter {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.write(text.as_bytes());
            Ok(())
        }
    }

    let mut writer = HashWriter(DefaultHasher::new());
    write!(writer, "{value:?}").expect("the writer never fails");
    writer.0.finish()
}

/// Returns a version that depends on the content only, like an ETag of S3.
fn content_version(content: &impl Hash) -> Version {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    Version::new(format!("{:016x}", hasher.finish()))
}
