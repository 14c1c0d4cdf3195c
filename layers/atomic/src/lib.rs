//! Atomic batches, and so transactions, for stores that only have conditional writes of one key.
//!
//! [`Atomic`] is the layer. The rest of this page is for contributors.
//!
//! # Algorithm
//!
//! A batch writes an *intent* to each of its keys: the old value, the new value, and the *commit
//! record* that chooses between them. One conditional write of that record then commits the batch.
//! Another process can abort the batch with a conditional write of the same record, so exactly one
//! of the two succeeds. Afterwards, the intents are replaced with the chosen values.
//!
//! | module | job |
//! |---|---|
//! | `header`, `record`, `marker` | the stored formats |
//! | `storage` | the requests to the store below the layer |
//! | `read`, `list` | find the committed value of a key |
//! | `write`, `blockers` | read the keys of a batch, abort other batches, and retry |
//! | `attempt` | writes the intents, commits, and replaces the intents |
//! | `recovery` | frees the keys of a write that was dropped |
//! | `contention`, `key_locks`, `tombstones` | save requests; no invariant depends on them |
//!
//! # Invariants
//!
//! - **T1:** A batch is applied completely and once, or not at all.
//! - **T2:** At the commit, everything that the batch has read is still current.
//! - **T3:** A read returns values that were current at one moment of the call.
//! - **T4:** A reported outcome is true. An unknown one is reported as unknown.
//! - **T5:** A commit record is replaced only after the intents of its committed batch are gone.

mod adapter;
mod attempt;
mod batch;
mod blockers;
mod contention;
mod header;
mod id;
mod key_locks;
mod keys;
mod layer;
mod list;
mod marker;
#[cfg(test)]
mod model;
mod read;
mod record;
mod record_pool;
mod recovery;
mod storage;
mod tasks;
mod tombstones;
mod write;

pub use layer::Atomic;
