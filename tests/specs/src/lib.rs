//! Models of the protocols of combined stores, which the model checker `stateright` explores.
//!
//! They check designs, and use no code of the product. Each one also removes the rules of its
//! protocol one at a time, to show that all of them are needed. Change the model before you change
//! a protocol in `layers/composites`, and run
//! `cargo test --manifest-path tests/specs/Cargo.toml`.

#![cfg(test)]

mod migration;
mod mirror;
mod mirror_rollback;
mod partitions;
mod tiering;
mod tiering_rollback;
